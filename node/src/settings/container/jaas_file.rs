//! Turns the login modules of a Java JAAS file into the `sasl.jaas.config` settings of the listeners.
//!
//! ```text
//!   KafkaServer { PlainLoginModule required user_a="..."; };      for all listeners
//!   internal.KafkaServer { ... };                                 for the listener INTERNAL instead
//! ```

use std::collections::BTreeMap;
use std::path::PathBuf;

use super::setup::{Listener, Setup, exists, read_text};
use crate::settings::container::error::ContainerError;

const OPTION: &str = "-Djava.security.auth.login.config=";
/// The variables with options for Java. The first takes precedence.
const VARIABLES: [&str; 3] = ["KAFKA_OPTS", "EXTRA_ARGS", "JAVA_TOOL_OPTIONS"];
const BITNAMI_FILES: [&str; 2] =
    ["/bitnami/kafka/config/kafka_jaas.conf", "/opt/bitnami/kafka/config/kafka_jaas.conf"];

/// The login modules of each section, as text that ends with a semicolon.
type Sections = BTreeMap<String, Vec<String>>;

pub(super) fn translate(setup: &mut Setup<'_>) -> Result<(), ContainerError> {
    let listeners: Vec<Listener> = setup.listeners().into_iter().filter(Listener::has_sasl).collect();
    let lacks_login =
        |it: &Listener| setup.mechanisms(it).iter().any(|mechanism| !setup.has_login(it, mechanism));
    if !listeners.iter().any(lacks_login) {
        return Ok(());
    }
    let Some((path, origin)) = find(setup) else { return Ok(()) };
    let read = read_text(&path, origin);
    let sections = read.and_then(|text| {
        parse(&text).map_err(|why| ContainerError::JaasSyntax {
            origin: origin.to_owned(),
            path: path.clone(),
            why,
        })
    });
    let sections = match sections {
        Ok(sections) => sections,
        // A listener that needs the file fails its own validation.
        Err(why) if setup.settings.first_start.is_none() => {
            setup.note(format!("the JAAS file is ignored: {why}"));
            return Ok(());
        }
        Err(why) => return Err(why),
    };
    let (properties, file) = (system_properties(setup), path.display().to_string());
    for listener in &listeners {
        let modules = sections.get(&format!("{}.KafkaServer", listener.name)).or(sections.get("KafkaServer"));
        for mechanism in setup.mechanisms(listener) {
            let module = modules.into_iter().flatten().find(|module| is_for(module, &mechanism));
            if let Some(module) = module.filter(|_| !setup.has_login(listener, &mechanism)) {
                let module = expand(module, &properties).map_err(|name| ContainerError::NoProperty {
                    file: file.clone(),
                    name: name.to_owned(),
                })?;
                setup.fill_in_login(listener, &mechanism, &module, &file);
            }
        }
    }
    Ok(())
}

/// The file, and what names it.
fn find(setup: &Setup<'_>) -> Option<(PathBuf, &'static str)> {
    let named = VARIABLES.into_iter().find_map(|variable| {
        let options = setup.variable(variable)?.split_whitespace().rev();
        let path =
            options.map(|option| option.trim_matches(['"', '\''])).find_map(|it| it.strip_prefix(OPTION))?;
        let path = path.trim_start_matches(['=', '"', '\'']);
        Some((setup.path(path.strip_prefix("file:").unwrap_or(path)), variable))
    });
    let mounted = || BITNAMI_FILES.into_iter().map(|file| setup.path(file)).find(|path| exists(path));
    named.or_else(|| Some((mounted()?, "the mounted JAAS file")))
}

/// The `-Dname=value` options.
fn system_properties(setup: &Setup<'_>) -> BTreeMap<String, String> {
    let mut properties = BTreeMap::from([("/".to_owned(), "/".to_owned())]);
    for variable in VARIABLES.into_iter().rev() {
        // Java removes the quotes in its own variable. Kafka's scripts only split theirs at spaces.
        let has_quotes = variable == "JAVA_TOOL_OPTIONS";
        let (mut words, mut word, mut quote) = (Vec::new(), String::new(), None);
        let text = setup.variable(variable).unwrap_or_default();
        let unquoted = text.strip_prefix('"').and_then(|it| it.strip_suffix('"')).filter(|_| !has_quotes);
        for c in unquoted.unwrap_or(text).chars().chain([' ']) {
            match quote {
                None if c.is_whitespace() => words.push(std::mem::take(&mut word)),
                None if has_quotes && matches!(c, '"' | '\'') => quote = Some(c),
                Some(open) if c == open => quote = None,
                _ => word.push(c),
            }
        }
        for option in words.iter().filter_map(|word| word.strip_prefix("-D")) {
            let (name, value) = option.split_once('=').unwrap_or((option, ""));
            properties.insert(name.to_owned(), value.to_owned());
        }
    }
    properties
}

/// Replaces `${name}` in the quoted values of a module, as Java does. The error is the name of an undefined property.
fn expand<'a>(mut module: &'a str, properties: &BTreeMap<String, String>) -> Result<String, &'a str> {
    let mut text = String::new();
    let is_enabled = properties.get("policy.expandProperties").is_none_or(|value| value != "false");
    while let Some((at, quote)) = module.char_indices().find(|(_, c)| is_enabled && matches!(c, '"' | '\'')) {
        let Some(length) = quoted_length(&module[at..], quote) else { break };
        let (before, mut quoted) = (&module[..at], &module[at..at + length]);
        module = &module[at + length..];
        text.push_str(before);
        while let Some((start, rest)) = quoted.split_once("${").filter(|_| before.trim_end().ends_with('=')) {
            // Java keeps `${{name}}`, and a placeholder that is not closed.
            let end = if rest.starts_with('{') { "}}" } else { "}" };
            let Some((name, after)) = rest.split_once(end) else { break };
            text.push_str(start);
            if rest.starts_with('{') {
                text.extend(["${", name, end]);
            } else {
                let value = properties.get(name).ok_or(name)?;
                text.push_str(&value.replace('\\', "\\\\").replace(quote, &format!("\\{quote}")));
            }
            quoted = after;
        }
        text.push_str(quoted);
    }
    Ok(text + module)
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
