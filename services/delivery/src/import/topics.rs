//! The topics of a connector, and the names that routers and the sink give them.
//!
//! A name is a template of a delivery. For a list of topics, each name is computed, and one template must give them all.

use std::collections::BTreeSet;

use protocol::CollectMap;
use regex::{Regex, RegexBuilder};

use super::ImportError;
use super::transforms::TransformError;
use super::translation::Translation;

const WHOLE_TOPIC: &str = "!{topic}";
const FIRST_GROUP: &str = "!{topic:1}";
/// Longer than any valid name. It keeps a chain of routers from multiplying the length.
const NAME_BYTES_MAX: usize = 1024;
const REGEX_BYTES_MAX: usize = 1 << 20;
/// They stand for any name of a table at the end of a topic.
const SAMPLES: [&str; 3] = ["Qz", "j7_k_v", "x"];

struct Route {
    topic: String,
    name: String,
}

pub(super) struct Topics {
    /// None for a list.
    pattern: Option<String>,
    /// Never empty. A pattern has one route, whose topic is `WHOLE_TOPIC`.
    routes: Vec<Route>,
    /// The pattern and the name were derived from `SAMPLES`.
    is_sampled: bool,
}

/// How a sink spells a topic in a name.
#[derive(Clone, Copy)]
pub(super) struct Spelling {
    pub(super) keeps_dots: bool,
    pub(super) is_lower: bool,
    /// The name is a prefix or an index, whose destination resolves `!{topic}` and times itself.
    pub(super) is_path: bool,
}

fn compile(pattern: &str) -> Result<Regex, TransformError> {
    RegexBuilder::new(pattern).size_limit(REGEX_BYTES_MAX).build().map_err(|_| TransformError::Regex)
}

fn compile_whole(pattern: &str) -> Result<Regex, TransformError> {
    compile(&format!("^(?:{pattern})$"))
}

fn unrouted(topic: String) -> Route {
    Route { name: topic.clone(), topic }
}

/// Like `str::replace`, but it stops beyond `NAME_BYTES_MAX`.
fn substituted(text: &str, from: &str, to: &str) -> String {
    text.split(from)
        .flat_map(|piece| [to, piece])
        .skip(1)
        .flat_map(str::chars)
        .take(NAME_BYTES_MAX + 1)
        .collect()
}

/// Expands a replacement of Java, in which `$1_a` is group 1 and `_a`.
fn expand(
    replacement: &str,
    regex: &Regex,
    group: impl Fn(usize) -> String,
) -> Result<String, TransformError> {
    let mut name = String::new();
    let mut rest = replacement.chars();
    while let Some(c) = rest.next().filter(|_| name.len() <= NAME_BYTES_MAX) {
        match c {
            '\\' => name.extend(rest.next()),
            '$' => {
                let number = match rest.next() {
                    Some('{') => {
                        let label: String = rest.by_ref().take_while(|c| *c != '}').collect();
                        regex.capture_names().position(|it| it == Some(&label))
                    }
                    digit => digit.and_then(|it| it.to_digit(10)).map(|it| it as usize),
                };
                // With more groups, a second digit could belong to the number.
                let number = number.filter(|it| *it < regex.captures_len() && regex.captures_len() <= 10);
                name += &group(number.ok_or_else(|| TransformError::Parameter("replacement".to_owned()))?);
            }
            c => name.push(c),
        }
    }
    Ok(name)
}

fn route_each(routes: &mut [Route], pattern: &str, replacement: &str) -> Result<(), TransformError> {
    let whole = compile_whole(pattern)?;
    let regex = compile(pattern)?;
    for Route { name, .. } in routes.iter_mut().filter(|it| whole.is_match(&it.name)) {
        // Connect replaces the first match, which can be shorter than the name.
        let Some(groups) = regex.captures(name) else { continue };
        let start = expand(replacement, &regex, |at| groups.get(at).map_or("", |it| it.as_str()).to_owned())?;
        *name = start + &name[groups[0].len()..];
    }
    Ok(())
}

/// The template in which `variable` stands for each topic without its first `skipped` bytes.
fn common_template(routes: &[Route], skipped: usize, variable: &str) -> Option<String> {
    let first = &routes[0];
    let end = &first.topic[skipped..];
    let places = first
        .name
        .match_indices(end)
        .map(|(at, _)| [&first.name[..at], &first.name[at + end.len()..]].join(variable));
    let mut candidates = [first.name.clone(), first.name.replace(end, variable)].into_iter().chain(places);
    candidates
        .find(|template| routes.iter().all(|it| template.replace(variable, &it.topic[skipped..]) == it.name))
}

/// The text that a pattern matches if its dots mean dots. None if it has other operators.
fn literal(pattern: &str) -> Option<String> {
    let text = pattern.replace("\\.", ".").replace("[.]", ".").replace("\\-", "-");
    text.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c)).then_some(text)
}

fn without_anchors(pattern: &str) -> &str {
    pattern.trim_start_matches('^').trim_end_matches('$')
}

impl Topics {
    pub(super) fn read(work: &mut Translation, only: Option<&str>) -> Result<Topics, ImportError> {
        let mut topics: BTreeSet<String> = work.list("topics").into_iter().collect();
        let mut pattern = work.take("topics.regex");
        if topics.is_empty() == pattern.is_none() {
            return Err(ImportError::Topics);
        }
        if let Some(only) = only {
            let matches =
                pattern.take().is_some_and(|it| compile_whole(&it).map_or(true, |it| it.is_match(only)));
            if !matches && !topics.contains(only) {
                return Err(ImportError::OtherTopic(only.to_owned()));
            }
            topics = [only.to_owned()].into();
        }
        if topics.iter().any(|it| metadata::topic_name::check(it).is_err()) {
            work.unresolved("topics", "has a name that is not valid");
        }
        if let Some(Err(why)) = pattern.as_deref().map(compile) {
            work.unresolved("topics.regex", why.to_string());
        }
        topics.extend(pattern.as_ref().map(|_| WHOLE_TOPIC.to_owned()));
        Ok(Topics { pattern, routes: topics.into_iter().map(unrouted).collect(), is_sampled: false })
    }

    pub(super) fn is_routed(&self) -> bool {
        self.routes.iter().any(|it| it.name != it.topic)
    }

    fn has_known_names(&self) -> bool {
        self.routes.iter().all(|it| !it.name.contains("!{"))
    }

    pub(super) fn only_name(&self) -> Result<&str, TransformError> {
        let name = &self.routes[0].name;
        let is_only = self.has_known_names() && self.routes.iter().all(|it| it.name == *name);
        is_only.then_some(name.as_str()).ok_or(TransformError::DiffersByTopic)
    }

    /// For each topic, whether its present name matches.
    pub(super) fn matches(&self, pattern: &str) -> Result<Vec<bool>, TransformError> {
        if !self.has_known_names() {
            let is_same = !self.is_routed() && self.pattern.as_deref() == Some(pattern);
            return is_same.then(|| vec![true]).ok_or(TransformError::DiffersByTopic);
        }
        let regex = compile_whole(pattern)?;
        Ok(self.routes.iter().map(|it| regex.is_match(&it.name)).collect())
    }

    pub(super) fn retain(&mut self, is_kept: &[bool]) {
        let mut is_kept = is_kept.iter();
        self.routes.retain(|_| is_kept.next() == Some(&true));
        assert!(!self.routes.is_empty(), "a topic remains");
    }

    /// `${topic}` stands for the present name.
    pub(super) fn format(&mut self, format: &str) {
        self.routes.iter_mut().for_each(|it| it.name = substituted(format, "${topic}", &it.name));
    }

    pub(super) fn substitute(&mut self, from: &str, to: &str) {
        self.routes.iter_mut().for_each(|it| it.name = substituted(&it.name, from, to));
    }

    /// Applies a setting that lists topics with their tables or indexes.
    pub(super) fn map(&mut self, work: &mut Translation, setting: &str, separator: char) {
        let entries = work.list(setting);
        if !entries.is_empty() && !self.has_known_names() {
            work.unresolved(setting, TransformError::DiffersByTopic.to_string());
        }
        let pairs = entries.iter().filter_map(|it| it.split_once(separator));
        let names = pairs.map(|(topic, name)| (topic.trim(), name.trim())).collect_map();
        for route in &mut self.routes {
            if let Some(name) = names.get(route.name.as_str()) {
                route.name = name.chars().take(NAME_BYTES_MAX + 1).collect();
            }
        }
    }

    /// RegexRouter.
    pub(super) fn route(&mut self, pattern: &str, replacement: &str) -> Result<(), TransformError> {
        if self.has_known_names() {
            return route_each(&mut self.routes, pattern, replacement);
        }
        let regex = compile(pattern)?;
        if [".*", "(.*)", ".+", "(.+)"].contains(&without_anchors(pattern)) {
            self.format(&expand(replacement, &regex, |_| "${topic}".to_owned())?);
            return Ok(());
        }
        let own = self.pattern.clone().filter(|_| !self.is_routed()).ok_or(TransformError::DiffersByTopic)?;
        let ungrouped = |it: &str| without_anchors(it).replace("(.*)", ".*").replace("(.+)", ".+");
        if ungrouped(&own) != ungrouped(pattern) {
            return self
                .route_samples(&ungrouped(&own), pattern, replacement)
                .ok_or(TransformError::DiffersByTopic);
        }
        let variable = |at| if at == 0 { WHOLE_TOPIC.to_owned() } else { format!("!{{topic:{at}}}") };
        self.routes[0].name = expand(replacement, &regex, variable)?;
        self.pattern = Some(pattern.to_owned());
        Ok(())
    }

    /// A delivery has one pattern for both jobs. This finds it if the topics are `PREFIX.*` or `PREFIX(A|B)`.
    fn route_samples(&mut self, own: &str, pattern: &str, replacement: &str) -> Option<()> {
        let (start, group) = match own.strip_suffix(".*").or(own.strip_suffix(".+")) {
            Some(start) => (start, ".+"),
            None => own.strip_suffix(')')?.split_once('(')?,
        };
        let ends: Vec<String> = match group {
            ".+" => SAMPLES.map(str::to_owned).into(),
            _ => group.split('|').map(literal).collect::<Option<_>>()?,
        };
        let whole = compile_whole(pattern).ok()?;
        // In `shop.public.*`, the last dot is also meant as a separator.
        let (start, prefix) = [start.to_owned(), format!("{start}\\.")].into_iter().find_map(|start| {
            let prefix = literal(&start).filter(|it| it.len() <= NAME_BYTES_MAX)?;
            ends.iter().all(|end| whole.is_match(&format!("{prefix}{end}"))).then_some((start, prefix))
        })?;
        let mut samples: Vec<_> = ends.iter().map(|end| unrouted(format!("{prefix}{end}"))).collect();
        route_each(&mut samples, pattern, replacement).ok()?;
        self.routes[0].name = common_template(&samples, prefix.len(), FIRST_GROUP)?;
        self.pattern = Some(format!("{start}({group})"));
        self.is_sampled = true;
        Some(())
    }

    fn alternatives(&self, skipped: usize) -> String {
        self.routes.iter().map(|it| regex::escape(&it.topic[skipped..])).collect::<Vec<_>>().join("|")
    }

    /// One template for all names. For a list, it may need a pattern with a group.
    fn unify(&mut self) -> Option<String> {
        if self.routes.iter().any(|it| it.name.len().max(it.topic.len()) > NAME_BYTES_MAX) {
            return None;
        }
        if let Some(template) = common_template(&self.routes, 0, WHOLE_TOPIC) {
            return Some(template);
        }
        let first = &self.routes[0].topic;
        let prefixes = first.match_indices(['.', '-', '_']).map(|(at, _)| &first[..=at]);
        let (prefix, template) = prefixes
            .filter(|prefix| self.routes.iter().all(|it| it.topic.starts_with(prefix)))
            .find_map(|prefix| Some((prefix, common_template(&self.routes, prefix.len(), FIRST_GROUP)?)))?;
        self.pattern = Some(format!("{}({})", regex::escape(prefix), self.alternatives(prefix.len())));
        Some(template)
    }

    /// The template of a sink's format, in which `${topic}` stands for the routed name.
    pub(super) fn template(&mut self, work: &mut Translation, format: &str, spelling: Spelling) -> String {
        if !format.contains("${topic}") {
            return spelling.apply(format);
        }
        let name = self.unify().unwrap_or_else(|| {
            work.unresolved("topics", TransformError::DiffersByTopic.to_string());
            WHOLE_TOPIC.to_owned()
        });
        if !spelling.is_path && name.contains("!{timestamp") {
            work.unresolved("transforms", "the name of a table cannot contain a time");
        }
        let name = if spelling.keeps_dots { name } else { name.replace('.', "_") };
        let template = substituted(format, "${topic}", &name);
        if template.len() > NAME_BYTES_MAX {
            work.unresolved("topics", format!("the name in the destination exceeds {NAME_BYTES_MAX} bytes"));
        }
        spelling.apply(&template)
    }

    /// For a sink that takes the parts before a dot in a topic's name for its database and schema.
    pub(super) fn report_dots(&self, work: &mut Translation) {
        const TEXT: &str =
            "the sink reads a topic with dots as SCHEMA.TABLE; import each such topic with --topic";
        let is_whole = self.routes.iter().any(|it| it.name.contains(WHOLE_TOPIC));
        match self.pattern.as_ref().filter(|_| is_whole) {
            Some(pattern)
                if pattern.replace("\\.", "..").replace(".*", "").replace(".+", "").contains('.') =>
            {
                work.unresolved("topics.regex", TEXT)
            }
            Some(_) => work.differs("topics.regex", TEXT),
            None => {}
        }
    }

    pub(super) fn finish(&self, work: &mut Translation) {
        match (&self.pattern, &self.routes[..]) {
            (Some(pattern), _) => work.set("topic.pattern", pattern),
            (None, [route]) => work.set("topic", &route.topic),
            (None, _) => work.set("topic.pattern", self.alternatives(0)),
        }
        if self.is_sampled {
            work.differs(
                "topics.regex",
                "was merged with the RegexRouter; check topic.pattern if the router does not treat all topics alike",
            );
        }
    }
}

impl Spelling {
    fn apply(self, template: &str) -> String {
        let text = |text: &str| {
            if self.is_lower && !text.contains("${") { text.to_lowercase() } else { text.to_owned() }
        };
        let modifiers =
            [if self.keeps_dots { "|dots" } else { "" }, if self.is_lower { "|lower" } else { "" }].concat();
        let mut pieces = template.split("!{");
        let mut result = text(pieces.next().unwrap_or_default());
        for piece in pieces {
            let (variable, after) = piece.split_once('}').unwrap_or((piece, ""));
            let is_modified = variable.starts_with("topic:")
                || variable.starts_with("field:source.")
                || variable == "topic" && !self.is_path;
            result += &format!(
                "!{{{variable}{}}}{}",
                if is_modified { modifiers.as_str() } else { "" },
                text(after)
            );
        }
        result
    }
}
