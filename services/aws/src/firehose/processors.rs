//! Translates the processors of a stream.

use serde_json::Value;

use super::arguments::{Parameters, Processor};
use super::description::Product;
use super::member::Argument;
use super::translation::Translation;
use crate::deliveries::{function_name, function_url};
use crate::error::{Kind, Result};
use crate::input::Input;

/// With the setting of each. All but the first are only for buckets.
const TYPES: [(&str, &str); 4] = [
    ("Lambda", "transform"),
    ("MetadataExtraction", "prefix.jq"),
    ("RecordDeAggregation", "split"),
    ("AppendDelimiterToRecord", "delimiter"),
];

fn parameters_of(processor: &Processor) -> Result<Parameters> {
    let pairs = processor.parameters.iter().map(|it| Ok((it.key.text(256)?, it.text.optional_text(5120)?)));
    let mut parameters = Parameters::default();
    parameters.update(Input { name: processor.kind.as_str(), json: &pairs.collect::<Result<Value>>()? })?;
    Ok(parameters)
}

impl Translation<'_> {
    pub(super) fn add_processors(&mut self) -> Result<()> {
        let processing = &self.destination.common.processing;
        let types =
            if matches!(self.destination.product, Product::Objects(_)) { &TYPES[..] } else { &TYPES[..1] };
        for processor in processing.processors.iter().filter(|_| *processing.is_on) {
            let setting = processor.kind.meaning(types)?;
            let parameters = parameters_of(processor)?;
            let value = match setting {
                "transform" => self.add_function(&parameters)?,
                "prefix.jq" => parameters.query.to_string(),
                "split" if parameters.part_type.meaning(&[("JSON", true), ("DELIMITED", false)])? => {
                    "json".to_owned()
                }
                "split" => format!("base64:{}", parameters.delimiter.as_str()),
                // AWS also ignores the parameter `Delimiter` here.
                _ => "newline".to_owned(),
            };
            if setting != "delimiter" && !self.settings.get(setting).is_empty() {
                return Kind::Invalid
                    .fail(format!("Processors may have only one of the type {}", *processor.kind));
            }
            self.settings.set(setting, &value);
        }
        Ok(())
    }

    /// Returns its URL.
    fn add_function(&mut self, parameters: &Parameters) -> Result<String> {
        self.settings.set("transform.retries", parameters.retries.optional_text(3)?);
        if let Some(size) = parameters.size_mib.given() {
            let mib = size.parse::<f64>().ok().filter(|mib| (0.2..=3.0).contains(mib));
            let mib = mib.ok_or_else(|| size.violation("be from 0.2 to 3"))?;
            self.settings.set("transform.bytes", &((mib * 1_048_576.0) as u64));
        }
        function_url(self.request, function_name(parameters.function.text(512)?))
    }
}
