//! Finds the values that release 0.2 rejects in settings that it knows.

use crate::configs::Values;

const FUNCTIONS: &str = "capture flatten_keys fromdateiso8601 gmtime gsub localtime match mktime now scan splits \
    strflocaltime strptime sub test todateiso8601 tomillis walk";
const KNOWN_CONVERSIONS: [char; 8] = ['Y', 'm', 'd', 'H', 'M', 'S', 'F', 'T'];

/// It does not parse the expression, so it misses a call inside a string.
pub(super) fn is_new_jq(text: &str) -> bool {
    let code = text.split('"').step_by(2);
    let mut words = code.flat_map(|it| it.split(|c: char| !c.is_alphanumeric() && !"_.$:".contains(c)));
    let formats = text.split("strftime(\"").skip(1).filter_map(|rest| rest.split('"').next());
    let mut conversions = formats.flat_map(|it| it.split("%%")).flat_map(|it| it.split('%').skip(1));
    words.any(|word| FUNCTIONS.split(' ').any(|name| word.rsplit(':').next() == Some(name)))
        || conversions.any(|it| !it.starts_with(KNOWN_CONVERSIONS))
}

pub(super) fn has_new_compression(values: &Values) -> bool {
    let is = |name: &str, word: &str| values.get(name).is_some_and(|it| it.trim().eq_ignore_ascii_case(word));
    let of_other_format = if is("format", "parquet") { "gzip" } else { "snappy" };
    ["zip", "hadoop-snappy", of_other_format].iter().any(|word| is("compression", word))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_calls_and_conversions_are_new() {
        assert!(["{a:now}", r#".a|gsub("a";"b")"#, r#"strftime("%Y%j")"#].into_iter().all(is_new_jq));
        assert!(!is_new_jq(r#"{test: .now, b: "sub", c: strftime("%Y%%j")}"#));
    }
}
