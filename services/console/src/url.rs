//! Links within the console. They include the base path and encode every name.

use std::fmt;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');

/// Decoded names and values, in their order. A name can repeat.
pub(crate) type Pairs = Vec<(String, String)>;

/// Decodes a query or a form.
pub(crate) fn pairs(encoded: &[u8]) -> Pairs {
    form_urlencoded::parse(encoded).into_owned().collect()
}

/// The first value of `name`, or an empty text.
pub(crate) fn value<'a>(pairs: &'a Pairs, name: &str) -> &'a str {
    pairs.iter().find(|(other, _)| other == name).map_or("", |(_, value)| value)
}

pub(crate) fn encoded(text: &str) -> impl fmt::Display {
    utf8_percent_encode(text, RESERVED)
}

/// A path with a query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Url {
    /// Already encoded.
    pub(crate) path: String,
    pub(crate) query: Pairs,
}

impl Url {
    pub(crate) fn new(path: String) -> Url {
        Url { path, query: Pairs::new() }
    }

    /// Appends a path segment. Browsers remove the segments `.` and `..`, so names that can be any text belong in the
    /// query.
    pub(crate) fn segment(mut self, segment: impl fmt::Display) -> Url {
        self.path = format!("{}/{}", self.path.trim_end_matches('/'), encoded(&segment.to_string()));
        self
    }

    /// Sets a query parameter, replacing its previous values.
    pub(crate) fn with(self, name: &str, value: impl fmt::Display) -> Url {
        let mut url = self.without(name);
        url.query.push((name.to_owned(), value.to_string()));
        url
    }

    pub(crate) fn without(mut self, name: &str) -> Url {
        self.query.retain(|(other, _)| other != name);
        self
    }
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.path)?;
        for (at, (name, value)) in self.query.iter().enumerate() {
            let separator = if at == 0 && !self.path.contains('?') { '?' } else { '&' };
            write!(f, "{separator}{}={}", encoded(name), encoded(value))?;
        }
        Ok(())
    }
}

impl maud::Render for Url {
    fn render_to(&self, buffer: &mut String) {
        self.to_string().render_to(buffer);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_cannot_change_the_structure_of_a_link() {
        let url = Url::new("/weir/".to_owned()).segment("a/b?").with("id", 1).with("id", "é&x=#");
        assert_eq!(url.to_string(), "/weir/a%2Fb%3F?id=%C3%A9%26x%3D%23");
    }
}
