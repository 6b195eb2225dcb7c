//! Decodes the records that coordinators store in Kafka's internal topics.

use protocol::batch::Record;
use protocol::codec::{self, DecodeError};
use protocol::{InternalTopic, value};

use super::{Decoded, Format, Part};

pub(super) fn decode(topic: InternalTopic, record: &Record, part: Part) -> Result<Decoded<'static>, String> {
    read(topic, record, part)
        .map_err(|error| format!("Not decoded as a record of {}: {error}.", topic.name()))
}

fn read(topic: InternalTopic, record: &Record, part: Part) -> Result<Decoded<'static>, DecodeError> {
    let family = match topic {
        InternalTopic::ConsumerOffsets => "group-coordinator",
        InternalTopic::TransactionState => "transaction-coordinator",
        InternalTopic::ShareGroupState => "share-coordinator",
    };
    let mut input = codec::Decoder::new(record.key.clone().unwrap_or_default());
    let record_type = input.i16()?;
    let (category, version) = match part {
        Part::Key => ("coordinator-key", 0),
        Part::Value => {
            input = codec::Decoder::new(record.value.clone().unwrap_or_default());
            ("coordinator-value", input.i16()?)
        }
    };
    let message = value::messages().iter().find(|message| {
        message.key == Some(record_type)
            && message.category == category
            && message.family.as_deref() == Some(family)
    });
    let message = message.ok_or(DecodeError::Unknown { what: "record type", value: record_type.into() })?;
    let fields = value::decode(message, &mut input, version)?;
    input.finish()?;
    let json = value::to_json(message, &fields, version).to_string();
    let decoded = Decoded::converted(part.of(record).unwrap_or_default(), Format::Converted("Kafka"), json);
    Ok(Decoded { type_name: Some(message.name.clone()), ..decoded })
}
