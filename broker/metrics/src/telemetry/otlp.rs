//! Decodes pushed client metrics: OpenTelemetry's `MetricsData` in protobuf.
//!
//! ```text
//!   MetricsData 1: ResourceMetrics   1: Resource 1: attributes
//!                                    2: ScopeMetrics 2: Metric   1: name, 5: Gauge, 7: Sum, 9: Histogram, 11: Summary
//!                                                                      1: data points: attributes, value
//! ```
//!
//! The decoder reads only the fields needed for series and skips unknown ones, as protobuf requires. Values borrow from
//! the payload. The schema, not the payload, determines the nesting depth.

use schemas::protobuf::{Raw, Reader};
use schemas::{PayloadError, PayloadProblem};

/// Why a payload cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum OtlpError {
    #[error("a field ends beyond its message")]
    Truncated,
    #[error("a number has more than 64 bits")]
    Varint,
    #[error("wire type {0} does not exist")]
    WireType(u8),
    #[error("the type of field {0} does not match the OpenTelemetry schema")]
    Type(u64),
    #[error("a name is not valid UTF-8")]
    Text,
    #[error("more than {0} data points")]
    TooMany(usize),
}

impl From<PayloadError> for OtlpError {
    fn from(error: PayloadError) -> OtlpError {
        if *error.problem() == PayloadProblem::Truncated { OtlpError::Truncated } else { OtlpError::Varint }
    }
}

/// A protobuf value whose methods check its wire type.
#[derive(Clone, Copy, Debug)]
struct Wire<'a>(Raw<'a>);

impl<'a> Wire<'a> {
    fn bytes(self, field: u64) -> Result<&'a [u8], OtlpError> {
        if let Raw::Delimited(bytes) = self.0 { Ok(bytes) } else { Err(OtlpError::Type(field)) }
    }

    fn text(self, field: u64) -> Result<&'a str, OtlpError> {
        std::str::from_utf8(self.bytes(field)?).map_err(|_| OtlpError::Text)
    }

    fn varint(self, field: u64) -> Result<u64, OtlpError> {
        if let Raw::Varint(value) = self.0 { Ok(value) } else { Err(OtlpError::Type(field)) }
    }

    fn fixed64(self, field: u64) -> Result<u64, OtlpError> {
        if let Raw::Fixed64(value) = self.0 { Ok(value) } else { Err(OtlpError::Type(field)) }
    }

    fn double(self, field: u64) -> Result<f64, OtlpError> {
        self.fixed64(field).map(f64::from_bits)
    }
}

/// The fields of a message, in encoded order.
struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    fn next(&mut self) -> Result<Option<(u64, Wire<'a>)>, OtlpError> {
        if self.0.is_empty() {
            return Ok(None);
        }
        let mut reader = Reader(self.0);
        let tag = reader.varint()?;
        let value = match tag as u8 & 7 {
            wire_type @ (0 | 1 | 2 | 5) => reader.plain_value(wire_type.into())?,
            other => return Err(OtlpError::WireType(other)),
        };
        self.0 = reader.0;
        Ok(Some((tag >> 3, Wire(value))))
    }
}

/// The decoded value of a data point.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Value {
    /// The current value.
    Gauge(f64),
    /// A monotonic sum since the client started.
    Total(f64),
    /// An increment to the sum of earlier values.
    Delta(f64),
}

/// Attribute keys and values. Numbers are already converted to text.
pub(crate) type Attributes<'a> = Vec<(&'a str, String)>;

/// One series of a payload. A histogram becomes two: `_count` and `_sum`.
#[derive(Debug)]
pub(crate) struct Point<'a> {
    pub name: &'a str,
    pub suffix: &'static str,
    pub(crate) attributes: Attributes<'a>,
    pub value: Value,
}

/// A decoded payload.
#[derive(Debug, Default)]
pub struct Payload<'a> {
    /// The attributes that apply to the whole client.
    pub resource: Attributes<'a>,
    pub(crate) points: Vec<Point<'a>>,
}

/// Reads a payload of at most `points_max` series.
pub(crate) fn decode(payload: &[u8], points_max: usize) -> Result<Payload<'_>, OtlpError> {
    let mut pushed = Payload::default();
    let mut data = Fields(payload);
    while let Some((field, value)) = data.next()? {
        if field == 1 {
            read_resource_metrics(value.bytes(field)?, &mut pushed, points_max)?;
        }
    }
    Ok(pushed)
}

fn read_resource_metrics<'a>(
    bytes: &'a [u8],
    pushed: &mut Payload<'a>,
    points_max: usize,
) -> Result<(), OtlpError> {
    let mut fields = Fields(bytes);
    while let Some((field, value)) = fields.next()? {
        match field {
            1 => {
                let mut resource = Fields(value.bytes(field)?);
                while let Some((field, value)) = resource.next()? {
                    if field == 1 {
                        pushed.resource.extend(attribute(value.bytes(field)?)?);
                    }
                }
            }
            2 => {
                let mut scope = Fields(value.bytes(field)?);
                while let Some((field, value)) = scope.next()? {
                    if field == 2 {
                        read_metric(value.bytes(field)?, pushed, points_max)?;
                    }
                }
            }
            _ => {}
        }
    }
    Ok(())
}

/// Decodes a key and its value. Returns None if the value cannot be a label (lists, maps, bytes).
fn attribute(bytes: &[u8]) -> Result<Option<(&str, String)>, OtlpError> {
    let mut key = "";
    let mut text = None;
    let mut fields = Fields(bytes);
    while let Some((field, value)) = fields.next()? {
        match field {
            1 => key = value.text(field)?,
            2 => {
                let mut any = Fields(value.bytes(field)?);
                while let Some((field, value)) = any.next()? {
                    text = match field {
                        1 => Some(value.text(field)?.to_owned()),
                        2 => Some((value.varint(field)? != 0).to_string()),
                        3 => Some((value.varint(field)? as i64).to_string()),
                        4 => Some(value.double(field)?.to_string()),
                        _ => None,
                    };
                }
            }
            _ => {}
        }
    }
    Ok(text.map(|text| (key, text)))
}

/// Kinds of metrics by their field in `Metric`.
const GAUGE: u64 = 5;
const SUM: u64 = 7;
const HISTOGRAM: u64 = 9;
const EXPONENTIAL_HISTOGRAM: u64 = 10;
const SUMMARY: u64 = 11;

fn read_metric<'a>(bytes: &'a [u8], pushed: &mut Payload<'a>, points_max: usize) -> Result<(), OtlpError> {
    let mut name = "";
    let mut found = None;
    let mut fields = Fields(bytes);
    while let Some((field, value)) = fields.next()? {
        match field {
            1 => name = value.text(field)?,
            GAUGE | SUM | HISTOGRAM | EXPONENTIAL_HISTOGRAM | SUMMARY => {
                found = Some((field, value.bytes(field)?));
            }
            _ => {}
        }
    }
    let Some((kind, data)) = found else { return Ok(()) };
    // The temporality may follow the points that it applies to.
    let mut points = Vec::new();
    let mut temporality = 0;
    let mut is_monotonic = false;
    let mut fields = Fields(data);
    while let Some((field, value)) = fields.next()? {
        match field {
            1 => points.push(value.bytes(field)?),
            2 => temporality = value.varint(field)?,
            3 => is_monotonic = value.varint(field)? != 0,
            _ => {}
        }
    }
    const DELTA: u64 = 1;
    let total = |value: f64| if temporality == DELTA { Value::Delta(value) } else { Value::Total(value) };
    for point in points {
        let read = match kind {
            GAUGE | SUM => number_point(point)?.map(|(attributes, value)| {
                let value = if kind == SUM && is_monotonic { total(value) } else { Value::Gauge(value) };
                vec![Point { name, suffix: "", attributes, value }]
            }),
            kind => {
                let (attributes, count, sum) = distribution_point(point, kind == HISTOGRAM)?;
                let mut both = vec![Point {
                    name,
                    suffix: "_count",
                    attributes: attributes.clone(),
                    value: total(count),
                }];
                both.extend(sum.map(|sum| Point { name, suffix: "_sum", attributes, value: total(sum) }));
                Some(both)
            }
        };
        pushed.points.extend(read.into_iter().flatten());
        if pushed.points.len() > points_max {
            return Err(OtlpError::TooMany(points_max));
        }
    }
    Ok(())
}

fn number_point(bytes: &[u8]) -> Result<Option<(Attributes<'_>, f64)>, OtlpError> {
    let mut attributes = Vec::new();
    let mut number = None;
    let mut fields = Fields(bytes);
    while let Some((field, value)) = fields.next()? {
        match field {
            4 => number = Some(value.double(field)?),
            6 => number = Some(value.fixed64(field)? as i64 as f64),
            7 => attributes.extend(attribute(value.bytes(field)?)?),
            _ => {}
        }
    }
    Ok(number.map(|number| (attributes, number)))
}

/// Count and sum of a histogram or a summary. Both use fields 4 and 5, but different fields for attributes.
fn distribution_point(
    bytes: &[u8],
    is_histogram: bool,
) -> Result<(Attributes<'_>, f64, Option<f64>), OtlpError> {
    let attributes_field = if is_histogram { 9 } else { 7 };
    let mut attributes = Vec::new();
    let mut count = 0.0;
    let mut sum = None;
    let mut fields = Fields(bytes);
    while let Some((field, value)) = fields.next()? {
        match field {
            4 => count = value.fixed64(field)? as f64,
            5 => sum = Some(value.double(field)?),
            field if field == attributes_field => attributes.extend(attribute(value.bytes(field)?)?),
            _ => {}
        }
    }
    Ok((attributes, count, sum))
}

#[cfg(test)]
pub(super) mod payloads;
#[cfg(test)]
mod tests;
