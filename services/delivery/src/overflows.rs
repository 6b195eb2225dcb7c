//! Counts the rows of a batch whose columns lack a value, because it is in the overflow column.

use std::collections::BTreeMap;

/// Further fields count under the empty name.
const FIELDS_MAX: usize = 100;

/// A destination may note a row several times, for example in each attempt.
#[derive(Default)]
pub struct Overflows(host::Mutex<Noted>);

#[derive(Default)]
struct Noted {
    /// By field, one bit for each of `Batch::records`.
    rows: BTreeMap<String, Vec<u64>>,
    repaired: Vec<String>,
}

impl Overflows {
    pub(crate) fn note(&self, index: usize, fields: &[String]) {
        for field in fields {
            let rows = &mut self.0.lock().rows;
            let field = &field[..field.floor_char_boundary(rows::NAME_BYTES_MAX)];
            let has_room = rows.len() < FIELDS_MAX || rows.contains_key(field);
            let bits = rows.entry(if has_room { field.to_owned() } else { String::new() }).or_default();
            bits.resize(bits.len().max(index / 64 + 1), 0);
            bits[index / 64] |= 1 << (index % 64);
        }
    }

    /// For a destination that plans the whole batch again, with other columns.
    pub(crate) fn forget_rows(&self) {
        self.0.lock().rows.clear();
    }

    /// The column has got back the values of all earlier batches.
    pub(crate) fn note_repair(&self, field: &str) {
        self.0.lock().repaired.push(field.to_owned());
    }

    pub fn repaired(&self) -> Vec<String> {
        self.0.lock().repaired.clone()
    }

    /// By field. `is_stored` gets an index in `Batch::records`.
    pub fn counts(&self, is_stored: impl Fn(usize) -> bool) -> BTreeMap<String, u64> {
        let count = |bits: &[u64]| {
            (0..bits.len() * 64).filter(|at| bits[at / 64] >> (at % 64) & 1 == 1 && is_stored(*at)).count()
                as u64
        };
        let noted = self.0.lock();
        noted.rows.iter().map(|(field, bits)| (field.clone(), count(bits))).filter(|it| it.1 > 0).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_counts_once_for_each_field_unless_it_is_rejected() {
        let overflows = Overflows::default();
        for index in [0, 70, 70, 71] {
            overflows.note(index, &["a".to_owned()]);
        }
        (0..150).for_each(|index| overflows.note(index, &[format!("id{index}")]));
        let counts = overflows.counts(|index| index != 71);
        assert_eq!((counts["a"], counts["id0"], counts[""], counts.get("id71")), (2, 1, 51, None));
    }
}
