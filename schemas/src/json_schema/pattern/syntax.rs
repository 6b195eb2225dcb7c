//! Translates a pattern of ECMA-262 into the syntax of the `regex` crate.

pub(super) const SPACE: &str = r"\t-\r\p{Zs}\x{2028}\x{2029}\x{feff}";

/// What a capturing group of the translated text stands for. `regex` has no syntax for the last two.
#[derive(Clone, Copy)]
pub(super) enum Group<'a> {
    Capture {
        name: Option<&'a str>,
    },
    LookAround {
        is_behind: bool,
        is_negated: bool,
    },
    /// The number or the name of a capture. The content of the group has no meaning.
    Backreference(&'a str),
}

/// Rewrites the syntax whose meaning differs. For example, `\d` is only ASCII in ECMA-262.
///
/// With `groups`, it marks the parts that need backtracking as capturing groups, and lists them in their order.
pub(super) fn translate<'a>(source: &'a str, mut groups: Option<&mut Vec<Group<'a>>>) -> String {
    let mut out = String::new();
    let mut rest = source;
    while let Some(character) = take(&mut rest) {
        if let Some(groups) = &mut groups
            && let Some((group, after)) = marked_group(character, rest)
        {
            out.push_str(if matches!(group, Group::Backreference(_)) { "(x)" } else { "(" });
            groups.push(group);
            rest = after;
            continue;
        }
        match character {
            '\\' => escape(&mut rest, false, &mut out),
            '(' => group(&mut rest, &mut out),
            '[' => class(&mut rest, &mut out),
            '.' if !source.starts_with("(?s)") => out.push_str(r"[^\n\r\x{2028}\x{2029}]"),
            '{' if !starts_with_count(rest) => out.push_str(r"\{"),
            _ => out.push(character),
        }
    }
    out
}

/// The group that starts with `first`, and the text after its opening.
fn marked_group(first: char, rest: &str) -> Option<(Group<'_>, &str)> {
    match first {
        '(' if !rest.starts_with('?') => Some((Group::Capture { name: None }, rest)),
        '(' => match ["?=", "?!", "?<=", "?<!"].into_iter().find(|sign| rest.starts_with(sign)) {
            Some(sign) => {
                let group =
                    Group::LookAround { is_behind: sign.contains('<'), is_negated: sign.contains('!') };
                Some((group, &rest[sign.len()..]))
            }
            None => group_name(rest).map(|(name, after)| (Group::Capture { name: Some(name) }, after)),
        },
        '\\' if rest.starts_with(|digit: char| matches!(digit, '1'..='9')) => {
            let after = rest.trim_start_matches(|digit: char| digit.is_ascii_digit());
            Some((Group::Backreference(&rest[..rest.len() - after.len()]), after))
        }
        '\\' => split_name(rest.strip_prefix("k<")?).map(|(name, after)| (Group::Backreference(name), after)),
        _ => None,
    }
}

fn group_name(rest: &str) -> Option<(&str, &str)> {
    split_name(rest.strip_prefix("?<").or_else(|| rest.strip_prefix("?P<"))?)
}

/// The name in front of `>`, and the text after that sign.
fn split_name(text: &str) -> Option<(&str, &str)> {
    let (name, after) = text.split_at(text.find(|next: char| !next.is_alphanumeric() && next != '_')?);
    Some((name, after.strip_prefix('>')?))
}

fn take(rest: &mut &str) -> Option<char> {
    let character = rest.chars().next()?;
    *rest = &rest[character.len_utf8()..];
    Some(character)
}

fn starts_with_count(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_digit())
        && text.trim_start_matches(|next: char| next.is_ascii_digit() || next == ',').starts_with('}')
}

fn starts_with_set(text: &str) -> bool {
    matches!(text.as_bytes(), [b'\\', b'd' | b'D' | b'w' | b'W' | b's' | b'S' | b'p' | b'P', ..])
}

/// Translates what follows `(`. No group captures, because a search needs memory for each capture in each state.
fn group(rest: &mut &str, out: &mut String) {
    let after_name = group_name(rest).map(|(_, after)| after);
    out.push_str(if after_name.is_some() || !rest.starts_with('?') { "(?:" } else { "(" });
    *rest = after_name.unwrap_or(rest);
}

/// Translates what follows `[`. In ECMA-262, classes do not nest and have no operators.
fn class(rest: &mut &str, out: &mut String) {
    for (empty, translated) in [("]", r"[^\x00-\x{10ffff}]"), ("^]", r"[\x00-\x{10ffff}]")] {
        if let Some(after) = rest.strip_prefix(empty) {
            *rest = after;
            return out.push_str(translated);
        }
    }
    out.push('[');
    if rest.starts_with('^') {
        out.extend(take(rest));
    }
    let mut can_start_range = false;
    let mut ends_range = false;
    loop {
        let is_set = starts_with_set(rest);
        match take(rest) {
            None => return,
            Some(']') => return out.push(']'),
            Some('-') if can_start_range && !rest.starts_with(']') && !starts_with_set(rest) => {
                out.push('-');
                can_start_range = false;
                ends_range = true;
                continue;
            }
            Some('\\') => escape(rest, true, out),
            Some(special @ ('-' | '[' | '&' | '~' | '^')) => out.extend(['\\', special]),
            Some(character) => out.push(character),
        }
        can_start_range = !is_set && !ends_range;
        ends_range = false;
    }
}

/// Translates what follows a backslash.
fn escape(rest: &mut &str, in_class: bool, out: &mut String) {
    let literal = |code: u32| format!(r"\x{{{code:x}}}");
    let translated = match take(rest) {
        None => r"\".to_owned(),
        Some('d') => "[0-9]".to_owned(),
        Some('D') => "[^0-9]".to_owned(),
        Some('w') => "[0-9A-Za-z_]".to_owned(),
        Some('W') => "[^0-9A-Za-z_]".to_owned(),
        Some('s') => format!("[{SPACE}]"),
        Some('S') => format!("[^{SPACE}]"),
        Some('b') if in_class => literal(8),
        Some(boundary @ ('b' | 'B')) => format!(r"(?-u:\{boundary})"),
        Some('0') => literal(0),
        Some('c') if rest.starts_with(|letter: char| letter.is_ascii_alphabetic()) => {
            literal(take(rest).map_or(0, u32::from) % 32)
        }
        Some(letter @ ('p' | 'P' | 'u' | 'x')) if rest.starts_with('{') => {
            let (argument, after) = rest.split_at(rest.find('}').map_or(rest.len(), |end| end + 1));
            *rest = after;
            format!(r"\{letter}{argument}")
        }
        Some(letter) if letter.is_ascii_alphanumeric() => format!(r"\{letter}"),
        Some(other) => literal(other.into()),
    };
    out.push_str(&translated);
}
