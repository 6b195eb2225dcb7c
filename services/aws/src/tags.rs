//! The tags of a resource, which are fields of its document.

use std::collections::BTreeMap;

use metadata::Image;
use metadata::documents::Fields;
use serde_json::{Value, json};

use crate::error::{Kind, Result};
use crate::input::Input;
use crate::request::Request;
use crate::store::Document;

const TAGS_MAX: usize = 50;
const KEY_CHARS_MAX: usize = 128;
const SIGNS: &str = "_.:/=+-@%";
/// For the resource of the document itself.
pub(crate) const OWN: &str = "tag.";

/// New values by key. None removes a tag.
pub(crate) struct TagChange(BTreeMap<String, Option<String>>);

/// Finds the document of a resource, and the prefix of its tags.
pub(crate) type Find<'a> = &'a (dyn Fn(&Image) -> Result<(Document, String)> + Sync);

impl TagChange {
    /// Reads a map, or a list of `Key` and `Value`.
    pub(crate) fn adding(tags: Input<'_>) -> Result<TagChange> {
        let pairs: Vec<Input<'_>> = match tags.json.is_array() {
            true => (tags.items(0..=TAGS_MAX)?.into_iter())
                .map(|it| Ok(Input { name: it.get("Key").any_text()?, ..it.get("Value") }))
                .collect::<Result<_>>()?,
            false => tags.members()?,
        };
        let read = |pair: Input<'_>| {
            tags.check_length(pair.name.chars().count(), &(1..=KEY_CHARS_MAX))?;
            let value = pair.optional_text(0..=256)?;
            if !pair.name.chars().chain(value.chars()).all(is_legal) {
                return Kind::Invalid
                    .fail(format!("A tag can contain only letters, digits, spaces and {SIGNS}"));
            }
            Ok((pair.name.to_owned(), Some(value.to_owned())))
        };
        check_count(pairs.len())?;
        pairs.into_iter().map(read).collect::<Result<_>>().map(TagChange)
    }

    pub(crate) fn removing(keys: Input<'_>) -> Result<TagChange> {
        let keys = keys
            .items(1..=TAGS_MAX)?
            .into_iter()
            .map(|key| Ok((key.text(1..=KEY_CHARS_MAX)?.to_owned(), None)));
        keys.collect::<Result<_>>().map(TagChange)
    }

    pub(crate) fn fields(&self, prefix: &str) -> Fields {
        self.0.iter().map(|(key, value)| (format!("{prefix}{key}"), value.clone())).collect()
    }

    /// The caller has checked the permission.
    pub(crate) async fn store(self, request: &Request, resource: &str, find: Find<'_>) -> Result<()> {
        let decide = &mut |image: &Image| {
            let (document, prefix) = find(image)?;
            let kept =
                document.with_prefix(&prefix).iter().filter(|(key, _)| !self.0.contains_key(*key)).count();
            check_count(kept + self.0.values().flatten().count())
                .map(|()| document.change(self.fields(&prefix)))
        };
        request.user.update(json!({"resource": resource, "tags": self.0}), decide).await
    }
}

fn is_legal(c: char) -> bool {
    !c.is_control() && (c.is_alphanumeric() || c.is_whitespace() || SIGNS.contains(c))
}

fn check_count(count: usize) -> Result<()> {
    if count <= TAGS_MAX {
        Ok(())
    } else {
        Kind::Invalid.fail(format!("A resource can have at most {TAGS_MAX} tags"))
    }
}

pub(crate) fn as_map(document: &Document) -> Value {
    document.with_prefix(OWN).into_iter().collect()
}

pub(crate) fn as_page(request: &Request, document: &Document, prefix: &str) -> Result<Value> {
    let after = request.get("ExclusiveStartTagKey").optional_text(1..=KEY_CHARS_MAX)?;
    let limit = request.get("Limit").number_or(50, 1..=50)? as usize;
    let mut later = document.with_prefix(prefix).into_iter().filter(|(key, _)| *key > after);
    let tags: Value =
        later.by_ref().take(limit).map(|(key, value)| json!({"Key": key, "Value": value})).collect();
    Ok(json!({"Tags": tags, "HasMoreTags": later.next().is_some()}))
}

/// The three operations of a REST API, whose member for the tags is `name`.
pub(crate) async fn serve_rest(
    request: &Request,
    name: &str,
    resource: &str,
    find: Find<'_>,
) -> Result<(u16, Value)> {
    let change = match request.head.method.as_str() {
        "POST" => TagChange::adding(request.get(name))?,
        "DELETE" => {
            TagChange::removing(Input { name: "tagKeys", json: &request.parameters("tagKeys").into() })?
        }
        _ => return Ok((200, json!({name: as_map(&find(&request.image())?.0)}))),
    };
    change.store(request, resource, find).await.map(|()| (204, Value::Null))
}
