//! A pattern in which `*` stands for any text. The operators for prefixes, suffixes and equal texts are such patterns too.

/// The texts before, between and after the stars.
pub(super) struct Wildcard(pub(super) Vec<String>);

impl Wildcard {
    /// As on AWS, `**` is invalid, and a backslash must precede a star or a backslash.
    pub(super) fn parse(pattern: &str) -> Option<Wildcard> {
        let mut parts = vec![String::new()];
        let mut chars = pattern.chars();
        while let Some(next) = chars.next() {
            match next {
                '*' if chars.as_str().starts_with('*') => return None,
                '*' => parts.push(String::new()),
                '\\' => parts.last_mut()?.push(chars.next().filter(|it| ['*', '\\'].contains(it))?),
                other => parts.last_mut()?.push(other),
            }
        }
        Some(Wildcard(parts))
    }

    pub(super) fn matches(&self, text: &str) -> bool {
        let [first, middle @ .., last] = &self.0[..] else { return self.0[0] == text };
        text.strip_prefix(first.as_str())
            .and_then(|rest| rest.strip_suffix(last.as_str()))
            .and_then(|rest| {
                middle.iter().try_fold(rest, |rest, part| Some(rest.split_once(part.as_str())?.1))
            })
            .is_some()
    }
}
