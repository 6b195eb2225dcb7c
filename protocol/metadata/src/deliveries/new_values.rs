//! Finds the values that release 0.2 rejects in settings that it knows.

use crate::configs::Values;

/// A bracket marks those with arguments. Without it, such a word is a field, as in `{index}`.
const FUNCTIONS: &str = "@csv @html @tsv @uri capture( explode flatten_keys( fromdateiso8601 gmtime gsub( implode index( \
    indices( localtime match( mktime now rindex( scan( splits( strflocaltime( strptime( sub( test( toboolean \
    todateiso8601 tomillis trunc walk( zero";
const KNOWN_CONVERSIONS: [char; 8] = ['Y', 'm', 'd', 'H', 'M', 'S', 'F', 'T'];

/// It does not parse the expression, so it misses a call inside a string.
pub(super) fn is_new_jq(text: &str) -> bool {
    let spaced = text.split('(').map(str::trim_end).collect::<Vec<_>>().join("( ");
    let code = spaced.split('"').step_by(2);
    let mut words = code.flat_map(|it| it.split(|c: char| !c.is_alphanumeric() && !"_.$:@(".contains(c)));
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

/// The operators `cidr` and `wildcard`, or a name such as `value.status`. A pattern may be a string inside of JSON.
pub(super) fn is_new_filter(filter: &str) -> bool {
    let text = filter.replace("\\n", "").replace(|c: char| c == '\\' || c.is_whitespace(), "");
    let operators = [r#""cidr":""#, r#""wildcard":""#, r#""anything-but":{"wildcard""#];
    let is_path = |name: &str| ["value.", "key.", "data."].iter().any(|start| name.starts_with(start));
    operators.iter().any(|operator| text.contains(operator))
        || text.rsplit("\":").skip(1).filter_map(|before| before.rsplit('"').next()).any(is_path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_is_new_by_its_operators_and_paths() {
        assert!(is_new_filter(r#"{"Pattern": "{\"value\": [{\"cidr\": \"10.0.0.0/8\"}]}"}"#));
        assert!(is_new_filter(r#"{"value.status": [1]}"#));
        assert!(!is_new_filter(r#"{"value": {"cidr": ["data.created"], "a.b": [1]}}"#));
    }

    #[test]
    fn only_calls_and_conversions_are_new() {
        assert!(["{a:now}", r#".a|gsub("a";"b")"#, r#"strftime("%Y%j")"#].into_iter().all(is_new_jq));
        assert!(["map(trunc)", "{a:@uri}", "(index (1))"].into_iter().all(is_new_jq));
        assert!(!is_new_jq("{index, uri, test}"));
        assert!(!is_new_jq(r#"{test: .now, b: "sub", c: strftime("%Y%%j")}"#));
    }
}
