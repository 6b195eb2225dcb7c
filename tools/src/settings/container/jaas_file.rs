//! Turns the login modules of a Java JAAS file into the `sasl.jaas.config` settings of the listeners.
//!
//! ```text
//!   KafkaServer { PlainLoginModule required user_a="..."; };      for all listeners
//!   internal.KafkaServer { ... };                                 for the listener INTERNAL instead
//! ```

use std::collections::BTreeMap;
use std::path::PathBuf;

use super::setup::{Listener, Setup, exists, read_text};

const OPTION: &str = "-Djava.security.auth.login.config=";
const BITNAMI_FILES: [&str; 2] =
    ["/bitnami/kafka/config/kafka_jaas.conf", "/opt/bitnami/kafka/config/kafka_jaas.conf"];

/// The login modules of each section, as text that ends with a semicolon.
type Sections = BTreeMap<String, Vec<String>>;

pub(super) fn translate(setup: &mut Setup<'_>) -> Result<(), String> {
    let listeners: Vec<Listener> = setup.listeners().into_iter().filter(Listener::has_sasl).collect();
    let lacks_login =
        |it: &Listener| setup.mechanisms(it).iter().any(|mechanism| !setup.has_login(it, mechanism));
    if !listeners.iter().any(lacks_login) {
        return Ok(());
    }
    let Some((path, origin)) = find(setup) else { return Ok(()) };
    let read = read_text(&path, origin);
    let sections =
        read.and_then(|text| parse(&text).map_err(|why| format!("{origin}: {}: {why}", path.display())));
    let sections = match sections {
        Ok(sections) => sections,
        // A listener that needs the file fails its own validation.
        Err(why) if setup.settings.first_start.is_none() => {
            setup.note(format!("the JAAS file is ignored: {why}"));
            return Ok(());
        }
        Err(why) => return Err(why),
    };
    for listener in &listeners {
        let modules = sections.get(&format!("{}.KafkaServer", listener.name)).or(sections.get("KafkaServer"));
        for mechanism in setup.mechanisms(listener) {
            if let Some(module) = modules.into_iter().flatten().find(|module| is_for(module, &mechanism)) {
                setup.fill_in_login(listener, &mechanism, module, &path.display().to_string());
            }
        }
    }
    Ok(())
}

/// The file, and what names it.
fn find(setup: &Setup<'_>) -> Option<(PathBuf, &'static str)> {
    let named = ["KAFKA_OPTS", "EXTRA_ARGS", "JAVA_TOOL_OPTIONS"].into_iter().find_map(|variable| {
        let options = setup.variable(variable)?.split_whitespace().rev();
        let path =
            options.map(|option| option.trim_matches(['"', '\''])).find_map(|it| it.strip_prefix(OPTION))?;
        let path = path.trim_start_matches(['=', '"', '\'']);
        Some((setup.path(path.strip_prefix("file:").unwrap_or(path)), variable))
    });
    let mounted = || BITNAMI_FILES.into_iter().map(|file| setup.path(file)).find(|path| exists(path));
    named.or_else(|| Some((mounted()?, "the mounted JAAS file")))
}

fn is_for(module: &str, mechanism: &str) -> bool {
    let class = match mechanism {
        "PLAIN" => "PlainLoginModule",
        "SCRAM-SHA-256" | "SCRAM-SHA-512" => "ScramLoginModule",
        "OAUTHBEARER" => "OAuthBearerLoginModule",
        _ => return false,
    };
    module.split_whitespace().next().is_some_and(|name| name.ends_with(class))
}

/// An error never quotes the text, which contains passwords.
fn parse(mut text: &str) -> Result<Sections, &'static str> {
    let (mut sections, mut section, mut pending) = (Sections::new(), None, String::new());
    while let Some(first) = text.chars().next() {
        let length = match first {
            '"' | '\'' => quoted_length(text, first).ok_or("a quote is not closed")?,
            '/' if text.starts_with("//") => text.find('\n').unwrap_or(text.len()),
            '/' if text.starts_with("/*") => text[2..].find("*/").ok_or("a comment is not closed")? + 4,
            _ => first.len_utf8(),
        };
        let token;
        (token, text) = text.split_at(length);
        match (token, section.clone()) {
            ("{", None) => section = Some(std::mem::take(&mut pending).trim().to_owned()),
            (";", Some(name)) => {
                sections.entry(name).or_default().push(format!("{};", std::mem::take(&mut pending).trim()));
            }
            (";", None) if pending.trim().is_empty() => {}
            ("}", Some(_)) if pending.trim().is_empty() => section = None,
            ("}", Some(_)) => return Err("a login module must end with a semicolon"),
            ("{" | "}" | ";", _) => return Err("a section must have the form Name { ... };"),
            _ if first.is_whitespace() || first == '/' && length > 1 => pending.push(' '),
            _ => pending.push_str(token),
        }
    }
    if section.is_none() && pending.trim().is_empty() { Ok(sections) } else { Err("a section is not closed") }
}

/// The length of the quoted string at the start of `text`, with its quotes.
fn quoted_length(text: &str, quote: char) -> Option<usize> {
    let mut chars = text.char_indices().skip(1);
    loop {
        match chars.next()? {
            (_, '\\') => drop(chars.next()),
            (at, c) if c == quote => return Some(at + 1),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comments_are_removed_and_quoted_text_is_kept() {
        let text = "// one\nA {\n m required /* two; */p=\"};\\\"//\";\n n optional;\n};\nB { o required; };";
        let sections = parse(text).expect("it is valid");
        assert_eq!(sections["A"], ["m required  p=\"};\\\"//\";", "n optional;"]);
        assert_eq!(sections["B"], ["o required;"]);
        for bad in ["A { m required }", "A { m required p=\"x; };", "m required;", "A { m required;", "/*/"] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }
}
