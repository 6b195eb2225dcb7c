//! Trims invisible characters from names that were pasted from a web page or a table. The cluster would treat the
//! untrimmed text as a different name that matches nothing.

/// Trims white space, control characters and zero-width characters.
pub fn name(text: &str) -> &str {
    text.trim_matches(|sign: char| {
        sign.is_whitespace()
            || sign.is_control()
            || matches!(sign, '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}')
    })
}

/// The name to delete. Prefers the untrimmed name if it exists, so that entries with white space can be deleted.
pub fn existing(text: &str, exists: impl FnOnce(&str) -> bool) -> &str {
    if exists(text) { text } else { name(text) }
}

pub fn trim(names: &mut [String]) {
    for text in names {
        *text = name(text).to_owned();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blanks_around_a_name_are_not_part_of_it() {
        for pasted in ["ann", "ann ", "\tann\r\n", "\u{a0}ann", "\u{feff}ann\u{200b}"] {
            assert_eq!(name(pasted), "ann", "{pasted:?}");
        }
        assert_eq!((name(" a b "), name(" ")), ("a b", ""));
        assert_eq!(existing("ann ", |known| known == "ann "), "ann ");
        assert_eq!(existing("ann ", |known| known == "ann"), "ann");
    }
}
