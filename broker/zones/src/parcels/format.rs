//! The object of a parcel: one section for each set of receivers, with its batches encrypted by AES-256-GCM.
//!
//! Each parcel has its own key, which is never stored. So an object that remains after a crash is unreadable, and the
//! format needs no version. The index of a section's first batch is its nonce.

use std::ops::Range;

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use bytes::Bytes;
use protocol::batch::{Batch, batches};
use protocol::messages::envelope_request::ParcelSection;

pub(super) const KEY_BYTES: usize = 32;
pub(super) const TAG_BYTES: usize = 16;

fn cipher(key: &[u8]) -> Option<LessSafeKey> {
    UnboundKey::new(&AES_256_GCM, key).ok().map(LessSafeKey::new)
}

fn nonce(section: &ParcelSection) -> Nonce {
    let mut nonce = [0; NONCE_LEN];
    nonce[..4].copy_from_slice(&section.first_index.to_be_bytes());
    Nonce::assume_unique_for_key(nonce)
}

/// Returns the object and the places of its sections.
pub(super) fn seal(key: &[u8; KEY_BYTES], sections: &[Vec<&Bytes>]) -> (Bytes, Vec<ParcelSection>) {
    let cipher = cipher(key).expect("the key has the right length");
    let bytes: usize = sections.iter().flatten().map(|batch| batch.len()).sum();
    let mut object: Vec<u8> = Vec::with_capacity(bytes + sections.len() * TAG_BYTES);
    let mut places = Vec::new();
    let mut first_index = 0;
    for section in sections {
        assert!(!section.is_empty(), "an empty section would repeat a nonce");
        let start = object.len();
        let count = section.len() as i32;
        section.iter().for_each(|batch| object.extend_from_slice(batch));
        let end = (object.len() + TAG_BYTES) as i64;
        let place = ParcelSection { start: start as i64, end, first_index, count, ..Default::default() };
        let tag = cipher.seal_in_place_separate_tag(nonce(&place), Aad::empty(), &mut object[start..]);
        object.extend_from_slice(tag.expect("a section is far below the cipher's limit").as_ref());
        places.push(place);
        first_index += count;
    }
    (Bytes::from(object), places)
}

/// The smallest range of the object that has these sections. One request costs less than the bytes between them.
pub(super) fn span(sections: &[ParcelSection]) -> Option<Range<u64>> {
    let start = sections.first()?.start;
    let end = sections.last()?.end;
    Some(u64::try_from(start).ok()?..u64::try_from(end).ok()?).filter(|span| !span.is_empty())
}

/// Returns the batches in the bytes of `span(sections)`, with their indexes. None if any of them is damaged.
pub(super) fn open(key: &[u8], sections: &[ParcelSection], mut bytes: Vec<u8>) -> Option<Vec<(i32, Batch)>> {
    let cipher = cipher(key)?;
    let base = sections.first()?.start;
    let position = |at: i64| usize::try_from(at.checked_sub(base)?).ok();
    let mut ranges = Vec::new();
    for section in sections {
        let start = position(section.start)?;
        let end = position(section.end)?;
        let plain = cipher.open_in_place(nonce(section), Aad::empty(), bytes.get_mut(start..end)?).ok()?;
        ranges.push(start..start + plain.len());
    }
    let bytes = Bytes::from(bytes);
    let mut opened = Vec::new();
    for (section, range) in sections.iter().zip(ranges) {
        let mut read = batches(bytes.slice(range));
        for index in section.first_index..section.first_index.checked_add(section.count)? {
            opened.push((index, read.next()?.ok()?));
        }
    }
    Some(opened)
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: [u8; KEY_BYTES] = [7; KEY_BYTES];

    fn batch(index: i32) -> Batch {
        Batch::empty(0..i64::from(index) + 1)
    }

    fn sealed() -> (Bytes, Vec<ParcelSection>) {
        let [a, b, c, d, e] = [0, 1, 2, 3, 4].map(|index| batch(index).to_bytes());
        seal(&KEY, &[vec![&a], vec![&b, &c], vec![&d], vec![&e]])
    }

    #[test]
    fn a_receiver_opens_its_sections_from_one_range() {
        let (object, all) = sealed();
        let own = [all[1].clone(), all[3].clone()];
        let span = span(&own).unwrap();
        let opened = open(&KEY, &own, object[span.start as usize..span.end as usize].to_vec());
        assert_eq!(opened.unwrap(), [1, 2, 4].map(|index| (index, batch(index))));
        assert!(!object.starts_with(&batch(0).to_bytes()));
    }

    #[test]
    fn every_change_of_an_object_or_its_description_is_detected() {
        let (object, sections) = sealed();
        for at in 0..object.len() {
            let mut changed = object.to_vec();
            changed[at] ^= 1;
            assert_eq!(open(&KEY, &sections, changed), None);
            assert_eq!(open(&KEY, &sections, object[..at].to_vec()), None);
        }
        assert_eq!(open(&[8; KEY_BYTES], &sections, object.to_vec()), None);
        assert_eq!(open(&[], &sections, object.to_vec()), None);
        let changes: [fn(&mut ParcelSection); 4] =
            [|it| it.start = i64::MIN, |it| it.end = 0, |it| it.first_index += 1, |it| it.count = i32::MAX];
        for change in changes {
            let mut changed = sections.clone();
            change(&mut changed[1]);
            assert_eq!(open(&KEY, &changed, object.to_vec()), None);
        }
    }
}
