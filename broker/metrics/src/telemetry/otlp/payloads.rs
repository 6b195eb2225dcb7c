//! Builds the payloads of tests, also for those of the crate `operations`.

pub(crate) fn varint(mut value: u64) -> Vec<u8> {
    let mut out = Vec::new();
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
    out
}

/// A message or text in a field.
pub(crate) fn bytes(field: u64, content: &[u8]) -> Vec<u8> {
    [varint(field << 3 | 2), varint(content.len() as u64), content.to_vec()].concat()
}

pub(crate) fn double(field: u64, value: f64) -> Vec<u8> {
    [varint(field << 3 | 1), value.to_bits().to_le_bytes().to_vec()].concat()
}

pub(crate) fn number(field: u64, value: u64) -> Vec<u8> {
    [varint(field << 3), varint(value)].concat()
}

pub(crate) fn key_value(field: u64, key: &str, value: &str) -> Vec<u8> {
    bytes(field, &[bytes(1, key.as_bytes()), bytes(2, &bytes(1, value.as_bytes()))].concat())
}

/// A payload of one client with these metrics.
pub(crate) fn payload(metrics: &[Vec<u8>]) -> Vec<u8> {
    let resource = bytes(1, &key_value(1, "client_rack", "r1"));
    let metrics: Vec<u8> = metrics.iter().flat_map(|metric| bytes(2, metric)).collect();
    bytes(1, &[resource, bytes(2, &metrics)].concat())
}

pub(crate) fn gauge(name: &str, attribute: (&str, &str), value: f64) -> Vec<u8> {
    let point = [key_value(7, attribute.0, attribute.1), double(4, value)].concat();
    [bytes(1, name.as_bytes()), bytes(5, &bytes(1, &point))].concat()
}

pub(crate) fn delta(name: &str, value: f64) -> Vec<u8> {
    let sum = [bytes(1, &double(4, value)), number(2, 1), number(3, 1)].concat();
    [bytes(1, name.as_bytes()), bytes(7, &sum)].concat()
}
