//! The settings that replace a record with its parts, before the transform.
//!
//! The parts keep the offset of their record, so a batch must not end between them.

use admin::streams::aggregate::{self, UserRecord};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde_json::value::RawValue;

use crate::batch::{PART_HEADER, Record};
use crate::options::{Flag, Options, SettingError, Text, settings};

settings! { SETTINGS;
    KPL: Flag = Flag, "kpl.unpack", Output,
        "Replaces each [KPL aggregate](services.md#streams-and-topics) with its records. Not for tables, \
         upserts, `on.reject=stop`, or a `jq` with several outputs.";
    SPLIT: Text = Text, "split", Output,
        "`json` makes a record of each JSON document in a value, and `base64:DELIMITER` of each part between these \
         bytes. A value with more than 10,000 parts stays whole. It has the limits of `kpl.unpack`.";
}

pub(crate) const PARTS_MAX: usize = 10_000;
/// Each part has a copy of the headers.
const COPIED_HEADER_BYTES_MAX: usize = 16 << 20;

#[derive(Clone)]
enum Split {
    Json,
    Delimited(Vec<u8>),
}

#[derive(Clone)]
pub(crate) struct Unpacking {
    reads_aggregates: bool,
    split: Option<Split>,
}

/// None if the value is not a sequence of 1 to `count_max` JSON documents.
pub(crate) fn json_documents(value: &Bytes, count_max: usize) -> Option<Vec<Bytes>> {
    let documents = serde_json::Deserializer::from_slice(value).into_iter::<&RawValue>();
    let documents = documents.take(count_max + 1).map(|it| Some(value.slice_ref(it.ok()?.get().as_bytes())));
    documents.collect::<Option<Vec<_>>>().filter(|all| (1..=count_max).contains(&all.len()))
}

impl Split {
    fn parse(text: &str) -> Result<Split, SettingError> {
        match text.strip_prefix("base64:").map(|it| STANDARD.decode(it)) {
            None if text == "json" => Ok(Split::Json),
            Some(Ok(delimiter)) if !delimiter.is_empty() => Ok(Split::Delimited(delimiter)),
            _ => Err(SettingError::value(SPLIT.name, text, "be json, or base64: and an encoded delimiter")),
        }
    }

    /// None if the value stays whole.
    fn apply(&self, value: &Bytes, count_max: usize) -> Option<Vec<Bytes>> {
        let Split::Delimited(delimiter) = self else { return json_documents(value, count_max) };
        let mut start = 0;
        let ends = memchr::memmem::find_iter(value, delimiter).chain([value.len()]);
        let parts = ends.map(|end| value.slice(std::mem::replace(&mut start, end + delimiter.len())..end));
        let parts: Vec<_> = parts.filter(|part| !part.is_empty()).take(count_max + 1).collect();
        (1..=count_max).contains(&parts.len()).then_some(parts)
    }
}

impl Unpacking {
    pub(crate) fn new(options: &mut Options) -> Result<Unpacking, SettingError> {
        let split = options.find(&SPLIT)?.map(|text| Split::parse(text.trim())).transpose()?;
        Ok(Unpacking { reads_aggregates: options.get(&KPL)?, split })
    }

    /// Only for the aggregates of the Kinesis Producer Library.
    pub(crate) fn of_aggregates() -> Unpacking {
        Unpacking { reads_aggregates: true, split: None }
    }

    pub(crate) fn is_on(&self) -> bool {
        self.reads_aggregates || self.split.is_some()
    }

    /// For messages.
    pub(crate) fn setting(&self) -> &'static str {
        if self.reads_aggregates { KPL.name } else { SPLIT.name }
    }

    /// None if the record stays as it is.
    pub(crate) fn parts_of(&self, record: &Record) -> Option<Vec<Record>> {
        let value = record.value.as_ref()?;
        let mut parts = Vec::new();
        let mut add = |key: Option<Bytes>, value, headers: &[(String, Option<Bytes>)]| {
            let number = (PART_HEADER.to_owned(), Some(Bytes::from(parts.len().to_string())));
            let headers = [headers, &[number]].concat();
            parts.push(Record { key, value: Some(value), headers, origin: record.origin.clone(), ..*record });
        };
        let split = |value: &Bytes, count_max| self.split.as_ref()?.apply(value, count_max);
        if let Some(records) = self.reads_aggregates.then(|| aggregate::unpack(value)).flatten() {
            let mut count_max = PARTS_MAX;
            for UserRecord { key, data } in records {
                let values = split(&data, count_max).unwrap_or_else(|| vec![data]);
                count_max -= values.len() - 1;
                values.into_iter().for_each(|value| add(Some(key.clone()), value, &[]));
            }
        } else {
            let header_bytes: usize = record.headers.iter().map(|it| size_of_val(it) + it.0.len()).sum();
            for value in split(value, PARTS_MAX.min(COPIED_HEADER_BYTES_MAX / header_bytes.max(1)))? {
                add(record.key.clone(), value, &record.headers);
            }
        }
        Some(parts)
    }

    pub(crate) fn apply(&self, records: Vec<Record>) -> Vec<Record> {
        if !self.is_on() {
            return records;
        }
        let mut all = Vec::with_capacity(records.len());
        for record in records {
            match self.parts_of(&record) {
                Some(parts) => all.extend(parts),
                None => all.push(record),
            }
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parts(split: &str, value: &str) -> Vec<Bytes> {
        let record = Record { value: Some(value.to_owned().into()), ..Record::default() };
        let parts = Unpacking::new(&mut Options::new([("split", split)])).unwrap().apply(vec![record]);
        assert!(parts.is_sorted_by(|a, b| a.part() < b.part()));
        parts.into_iter().filter_map(|part| part.value).collect()
    }

    #[test]
    fn a_value_is_split_completely_or_stays_whole() {
        assert_eq!(parts("json", " {\"a\":\"}{\"}{}\r\n[ 1 ]\n"), [r#"{"a":"}{"}"#, "{}", "[ 1 ]"]);
        assert_eq!(parts("base64:IyM=", "a####b#c##"), ["a", "b#c"]);
        for whole in ["{}{", "", "\n", &"{}".repeat(PARTS_MAX + 1)] {
            assert_eq!(parts("json", whole), [whole]);
        }
    }
}
