//! Translates escape sequences.

use super::{Dialect, NOTHING, PatternError, Result, Translator, char_text, invalid};

/// The meaning of an escape sequence.
pub(super) enum Escaped {
    Char(u32),
    /// A character class that is valid both alone and inside another class.
    Set(String),
    /// An anchor or boundary.
    Place(&'static str),
}

const DIGITS: &str = "0-9";
const WORDS: &str = "0-9A-Z_a-z";
const RE2J_BLANKS: &str = r"\t\n\f\r ";
const JAVA_BLANKS: &str = r"\t-\r ";
const HORIZONTAL: &str = r" \t\x{A0}\x{1680}\x{180E}\x{2000}-\x{200A}\x{202F}\x{205F}\x{3000}";
const VERTICAL: &str = r"\n-\r\x{85}\x{2028}\x{2029}";

/// Classes of ASCII characters by their POSIX names.
pub(super) fn posix(name: &str) -> Option<&'static str> {
    Some(match name {
        "alnum" => "0-9A-Za-z",
        "alpha" => "A-Za-z",
        "ascii" => r"\x{0}-\x{7F}",
        "blank" => r"\t ",
        "cntrl" => r"\x{0}-\x{1F}\x{7F}",
        "digit" => DIGITS,
        "graph" => r"\x{21}-\x{7E}",
        "lower" => "a-z",
        "print" => r"\x{20}-\x{7E}",
        "punct" => r"\x{21}-\x{2F}\x{3A}-\x{40}\x{5B}-\x{60}\x{7B}-\x{7E}",
        "space" => JAVA_BLANKS,
        "upper" => "A-Z",
        "word" => WORDS,
        "xdigit" => "0-9A-Fa-f",
        _ => return None,
    })
}

/// The general categories of Unicode that both libraries know.
const CATEGORIES: &str =
    "Lu Ll Lt Lm Lo Mn Me Mc Nd Nl No Zs Zl Zp Cc Cf Co Cs Pd Ps Pe Pc Po Sm Sc Sk So Pi Pf P S C Z L M N";

/// The scripts that RE2/J 1.8 knows, in its spelling.
const SCRIPTS: &str = "Common Inherited Bamum Arabic Lisu Armenian Bengali Old_South_Arabian Bopomofo Cherokee Coptic \
    Cyrillic Deseret Devanagari Ethiopic Georgian Gothic Greek Gujarati Gurmukhi Han Hangul Hebrew Hiragana Kannada \
    Katakana Khmer Lao Latin Malayalam Mongolian Myanmar Ogham Old_Italic Oriya Runic Sinhala Syriac Tamil Telugu Thaana \
    Thai Tibetan Canadian_Aboriginal Yi Tagalog Hanunoo Buhid Tagbanwa Braille Cypriot Limbu Linear_B Osmanya Shavian \
    Tai_Le Ugaritic Buginese Glagolitic Kharoshthi Syloti_Nagri New_Tai_Lue Tifinagh Old_Persian Balinese Batak Brahmi \
    Cham Egyptian_Hieroglyphs Javanese Kayah_Li Lepcha Mandaic Nko Old_Turkic Phags_Pa Phoenician Vai Cuneiform Carian \
    Tai_Tham Lycian Lydian Ol_Chiki Rejang Saurashtra Sundanese Meetei_Mayek Imperial_Aramaic Avestan Kaithi \
    Inscriptional_Pahlavi Inscriptional_Parthian Samaritan Tai_Viet";

fn is_among(names: &str, name: &str) -> bool {
    names.split_ascii_whitespace().any(|known| known == name)
}

pub(super) fn set(inside: &str, is_negated: bool) -> String {
    format!("[{}{inside}]", if is_negated { "^" } else { "" })
}

impl Translator {
    /// Translates the text after a backslash outside a class.
    pub(super) fn escaped(&mut self) -> Result<()> {
        if self.eat("Q") {
            self.quoted().into_iter().for_each(|c| self.literal(u32::from(c)));
            return Ok(());
        }
        if self.dialect == Dialect::Java && matches!(self.peek(), Some('1'..='9' | 'k')) {
            return self.backreference();
        }
        match self.escape()? {
            Escaped::Char(code) => self.literal(code),
            Escaped::Place(place) => self.put(place),
            Escaped::Set(set) if self.flags.ignore_case && !self.folds_ascii_alone() => {
                self.put(&format!("(?i:{set})"));
            }
            Escaped::Set(set) => self.put(&set),
        }
        Ok(())
    }

    /// `\1` or `\k<name>`. A further digit belongs to the number if there are that many groups.
    fn backreference(&mut self) -> Result<()> {
        self.need_backtracking("a backreference")?;
        let mut number = 0;
        if self.eat("k<") {
            let name = self.up_to(">").unwrap_or_default();
            number = self.numbers_by_name.get(&name).copied().unwrap_or(0);
        } else {
            while let Some(digit) = self.peek().and_then(|c| c.to_digit(10))
                && (number == 0 || number * 10 + digit as usize <= self.captures)
            {
                number = number * 10 + digit as usize;
                self.at += 1;
            }
        }
        if number == 0 {
            return invalid("\\k must be followed by the name of an earlier group");
        }
        if number > self.captures {
            return Err(PatternError::Unsupported("a backreference to a later group"));
        }
        self.put(&format!(r"(?{}:\{number})", if self.flags.ignore_case { "i" } else { "" }));
        Ok(())
    }

    /// The text between `\Q` and `\E`, or up to the end.
    pub(super) fn quoted(&mut self) -> Vec<char> {
        let begin = self.at;
        while self.at < self.pattern.len() && !self.is_at("\\E") {
            self.at += 1;
        }
        let text = self.pattern[begin..self.at].to_vec();
        self.eat("\\E");
        text
    }

    /// Parses the text after a backslash, inside or outside a class.
    pub(super) fn escape(&mut self) -> Result<Escaped> {
        let Some(c) = self.next() else { return invalid("the expression ends with a backslash") };
        let escaped = match c {
            'd' | 'D' => Escaped::Set(set(DIGITS, c == 'D')),
            'w' | 'W' => Escaped::Set(set(WORDS, c == 'W')),
            's' | 'S' if self.dialect == Dialect::Re2j => Escaped::Set(set(RE2J_BLANKS, c == 'S')),
            's' | 'S' => Escaped::Set(set(JAVA_BLANKS, c == 'S')),
            'p' | 'P' => Escaped::Set(self.property(c == 'P')?),
            'A' => Escaped::Place(r"\A"),
            'z' => Escaped::Place(r"\z"),
            'b' if self.backtracks => Escaped::Place(r"\b"),
            'B' if self.backtracks => Escaped::Place(r"\B"),
            'b' => Escaped::Place(r"(?-u:\b)"),
            'B' => Escaped::Place(r"(?-u:\B)"),
            'a' => Escaped::Char(7),
            'f' => Escaped::Char(12),
            'n' => Escaped::Char(10),
            'r' => Escaped::Char(13),
            't' => Escaped::Char(9),
            'x' => Escaped::Char(self.hexadecimal()?),
            _ if self.dialect == Dialect::Java => return self.java_escape(c),
            'v' => Escaped::Char(11),
            // A single non-zero digit would be a backreference.
            '0' => Escaped::Char(self.octal(2, 0)),
            '1'..='7' if self.peek().is_some_and(|next| next.is_digit(8)) => {
                Escaped::Char(self.octal(2, u32::from(c) - u32::from('0')))
            }
            c if c.is_ascii_alphanumeric() => return invalid(format!("invalid escape sequence \\{c}")),
            c => Escaped::Char(u32::from(c)),
        };
        Ok(escaped)
    }

    /// Parses the escape sequences that only Java supports.
    fn java_escape(&mut self, c: char) -> Result<Escaped> {
        Ok(match c {
            'h' | 'H' => Escaped::Set(set(HORIZONTAL, c == 'H')),
            'v' | 'V' => Escaped::Set(set(VERTICAL, c == 'V')),
            'R' => Escaped::Place(r"(?:\r\n|[\n-\r\x{85}\x{2028}\x{2029}])"),
            'Z' => Escaped::Place(r"\z"),
            'G' => Escaped::Place(r"\A"),
            'e' => Escaped::Char(27),
            'c' => match self.next() {
                Some(control) => Escaped::Char(u32::from(control) ^ 64),
                None => return invalid("\\c must be followed by a character"),
            },
            'u' => Escaped::Char(self.utf16()?),
            '0' if self.peek().is_some_and(|next| next.is_digit(8)) => {
                // Three digits, if the number fits into a byte.
                let digits = if self.peek().is_some_and(|next| next <= '3') { 3 } else { 2 };
                Escaped::Char(self.octal(digits, 0))
            }
            'N' | 'X' => return Err(PatternError::Unsupported("a named character or a grapheme cluster")),
            c if c.is_ascii_alphanumeric() => return invalid(format!("invalid escape sequence \\{c}")),
            c => Escaped::Char(u32::from(c)),
        })
    }

    /// Reads up to `digits` further octal digits.
    fn octal(&mut self, digits: usize, mut code: u32) -> u32 {
        for _ in 0..digits {
            let Some(digit) = self.peek().and_then(|c| c.to_digit(8)) else { break };
            code = code * 8 + digit;
            self.at += 1;
        }
        code
    }

    fn hexadecimal(&mut self) -> Result<u32> {
        let (digits, is_long_enough) = if self.eat("{") {
            (self.up_to("}").unwrap_or_default(), true)
        } else {
            let two: String = std::iter::from_fn(|| self.next()).take(2).collect();
            let are_two = two.len() == 2;
            (two, are_two)
        };
        let is_number = is_long_enough && digits.chars().all(|c| c.is_ascii_hexdigit());
        match u32::from_str_radix(&digits, 16) {
            Ok(code) if is_number && code <= u32::from(char::MAX) => Ok(code),
            _ => invalid(format!("\\x must be followed by a hexadecimal character code, not {digits:?}")),
        }
    }

    /// `\uD83D\uDE00` is one character.
    fn utf16(&mut self) -> Result<u32> {
        let unit = |this: &mut Translator| {
            let digits: String = std::iter::from_fn(|| this.next()).take(4).collect();
            let is_unit = digits.len() == 4 && digits.chars().all(|c| c.is_ascii_hexdigit());
            is_unit.then(|| u32::from_str_radix(&digits, 16).expect("hexadecimal digits were checked"))
        };
        let Some(high) = unit(self) else { return invalid("\\u is not followed by four hexadecimal digits") };
        let begin = self.at;
        if (0xD800..0xDC00).contains(&high)
            && self.eat("\\u")
            && let Some(low @ 0xDC00..0xE000) = unit(self)
        {
            return Ok(0x10000 + ((high - 0xD800) << 10) + (low - 0xDC00));
        }
        self.at = begin;
        Ok(high)
    }

    /// `\p{Greek}`, `\pL`, and for RE2/J `\p{^Greek}`.
    fn property(&mut self, is_negated: bool) -> Result<String> {
        let name = if self.eat("{") { self.up_to("}") } else { self.next().map(String::from) };
        let Some(name) = name else { return invalid("\\p must be followed by a name") };
        let (name, is_negated) = match name.strip_prefix('^').filter(|_| self.dialect == Dialect::Re2j) {
            Some(rest) => (rest, !is_negated),
            None => (name.as_str(), is_negated),
        };
        let found = match self.dialect {
            Dialect::Re2j if name == "Any" => Some(r"\x{0}-\x{10FFFF}".to_owned()),
            Dialect::Re2j => (is_among(SCRIPTS, name) || is_among(CATEGORIES, name)).then(|| unicode(name)),
            Dialect::Java if name.starts_with("In") || name.starts_with("blk=") => {
                return Err(PatternError::Unsupported("a Unicode block"));
            }
            Dialect::Java => self.java_property(name),
        };
        match found {
            Some(inside) => Ok(set(&inside, is_negated)),
            None => invalid(format!("unknown character property \\p{{{name}}}")),
        }
    }

    fn java_property(&self, name: &str) -> Option<String> {
        let ignores_case = self.flags.ignore_case;
        if let Some(letter) = name.chars().next()
            && letter.is_ascii_uppercase()
            && let Some(ascii) = posix(&name.to_ascii_lowercase())
            && (name == "ASCII" || name == "XDigit" || name[1..].chars().all(|c| c.is_ascii_lowercase()))
            && name != "Word"
        {
            let is_cased = ignores_case && matches!(name, "Lower" | "Upper");
            return Some(if is_cased { "A-Za-z" } else { ascii }.to_owned());
        }
        if ignores_case && matches!(name.trim_start_matches("Is"), "Lu" | "Ll" | "Lt") {
            return Some(r"\p{Lu}\p{Ll}\p{Lt}".to_owned());
        }
        let (kind, value) = name.split_once('=').unwrap_or(("", name));
        let value = match kind.to_ascii_lowercase().as_str() {
            "" if is_among(CATEGORIES, name) || name == "Cn" => name,
            // Scripts, categories and properties.
            "" => name.strip_prefix("Is")?,
            "sc" | "script" | "gc" | "general_category" => value,
            _ => return None,
        };
        let is_name = !value.is_empty() && value.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
        is_name.then(|| unicode(value))
    }
}

fn unicode(name: &str) -> String {
    // Text has no surrogates.
    if name == "Cs" { NOTHING.to_owned() } else { format!("\\p{{{name}}}") }
}

/// A range of characters without the surrogates among them. None if nothing is left.
pub(super) fn range_text(low: u32, high: u32) -> Option<String> {
    let low = if (0xD800..0xE000).contains(&low) { 0xE000 } else { low };
    let high = if (0xD800..0xE000).contains(&high) { 0xD7FF } else { high };
    (low <= high)
        .then(|| if low == high { char_text(low) } else { format!("{}-{}", char_text(low), char_text(high)) })
}
