//! Tests of the decisions about a manifest, and of its encoding.

use super::*;

/// Segments of 100 offsets and 1,000 bytes from 0 to 300. Epoch 2 begins at 150.
fn three_segments() -> Manifest {
    let mut manifest = Manifest::default();
    for base_offset in [0, 100, 200] {
        let segment = RemoteSegment {
            name: base_offset.to_string(),
            base_offset,
            end_offset: base_offset + 100,
            size_bytes: 1000,
            youngest_ms: base_offset,
            ..Default::default()
        };
        manifest.append(segment, &[(0, 0), (2, 150), (5, 300)]);
    }
    manifest
}

fn reconciled(
    mut manifest: Manifest,
    offsets: [i64; 3],
    epochs: &[(i32, i64)],
) -> Result<Manifest, RemoteError> {
    let [log_start, local_start, end] = offsets;
    manifest.reconcile(&LocalView { log_start, local_start, end, epochs: epochs.to_vec() }, 7)?;
    assert_eq!(manifest.check(), Ok(()));
    Ok(manifest)
}

#[test]
fn a_log_with_the_same_history_changes_nothing() {
    assert_eq!(three_segments().epochs, [(0, 0), (2, 150)]);
    assert_eq!(
        reconciled(three_segments(), [0, 250, 400], &[(0, 0), (2, 150), (6, 300)]),
        Ok(three_segments())
    );
    let lost_epochs = reconciled(three_segments(), [0, 300, 400], &[(6, 300)]);
    assert_eq!(lost_epochs, Ok(three_segments()));
}

#[test]
fn records_of_another_history_are_abandoned_but_their_objects_are_kept() {
    let manifest = reconciled(three_segments(), [0, 0, 400], &[(0, 0), (3, 120)]).expect("no gap");
    assert_eq!((manifest.end(), &manifest.epochs[..]), (120, &[(0, 0)][..]));
    assert_eq!(manifest.names().collect::<Vec<_>>(), ["0", "100", "200"]);
    let shorter = reconciled(three_segments(), [0, 0, 170], &[(0, 0), (2, 150)]).expect("no gap");
    assert_eq!(shorter.end(), 170);
}

#[test]
fn the_log_start_of_an_abandoned_history_deletes_no_new_records() {
    let mut expired = three_segments();
    expired.advance_start(200);
    assert_eq!(reconciled(expired.clone(), [0, 0, 400], &[(0, 0), (3, 50)]).expect("no gap").log_start, 0);
    assert_eq!(reconciled(expired.clone(), [0, 0, 400], &[(0, 0), (2, 150)]).expect("no gap").log_start, 200);
    expired.advance_start(300);
    assert_eq!(reconciled(expired, [0, 0, 400], &[(0, 0), (3, 50)]).expect("no gap").log_start, 0);
}

#[test]
fn a_new_leader_adopts_the_log_start_of_a_manifest_without_segments() {
    let emptied = Manifest { leader_epoch: 2, log_start: 330, ..Manifest::default() };
    assert_eq!(reconciled(emptied.clone(), [0, 310, 400], &[(0, 0), (2, 150), (3, 380)]), Ok(emptied));
}

#[test]
fn records_in_neither_tier_are_an_error_until_an_operator_deletes_them() {
    let epochs = [(0, 0), (2, 150)];
    assert_eq!(
        reconciled(Manifest::default(), [0, 350, 400], &epochs),
        Err(RemoteError::Missing { from: 0, to: 350 })
    );
    assert_eq!(
        reconciled(three_segments(), [0, 350, 400], &epochs),
        Err(RemoteError::Missing { from: 300, to: 350 })
    );
    assert_eq!(reconciled(three_segments(), [350, 350, 400], &epochs).expect("no gap").end(), 350);
}

#[test]
fn retention_keeps_at_least_the_configured_bytes_and_age() {
    let by_size = |max| Retention { age_ms_max: None, size_bytes_max: Some(max) };
    let start = |retention, now_ms| three_segments().retained_from(retention, 500, now_ms);
    assert_eq!([2501, 2500, 1500, 500, 0].map(|max| start(by_size(max), 0)), [0, 100, 200, 300, 300]);
    let by_age = Retention { age_ms_max: Some(50), size_bytes_max: None };
    assert_eq!([50, 51, 151].map(|now_ms| start(by_age, now_ms)), [0, 100, 200]);
    assert_eq!(start(Retention::default(), i64::MAX), 0);
}

#[test]
fn every_changed_byte_and_every_partial_response_is_detected() {
    let bytes = three_segments().encode();
    assert_eq!(Manifest::decode("m", &bytes), Ok(three_segments()));
    for at in 0..bytes.len() {
        let mut changed = bytes.to_vec();
        changed[at] ^= 1;
        assert!(Manifest::decode("m", &changed).is_err(), "byte {at}");
        assert!(Manifest::decode("m", &bytes[..at]).is_err(), "{at} bytes");
    }
    let newer = Manifest::decode("m", b"weir manifest 2 0\n{}");
    assert_eq!(newer, Err(RemoteError::NewerFormat { key: "m".to_owned(), found: 2 }));
}

#[test]
fn a_manifest_of_format_1_is_read() {
    let body = r#"{"revision":3,"leader_epoch":2,"log_start":5,"epochs":[[1,0]],"segments":[{"name":"a","base_offset":0,"end_offset":9,"size_bytes":70,"max_timestamp":4,"youngest_ms":4,"appended_ms":[3,4]}],"abandoned":[]}"#;
    let text = format!("weir manifest 1 {:08x}\n{body}", crc_fast::crc32_iscsi(body.as_bytes()));
    let manifest = Manifest::decode("m", text.as_bytes()).expect("valid");
    assert_eq!((manifest.start(), manifest.end(), manifest.size_bytes()), (5, 9, 70));
}

fn offsets(segments: &[RemoteSegment]) -> Vec<(i64, i64)> {
    segments.iter().map(|segment| (segment.base_offset, segment.end_offset)).collect()
}

#[test]
fn segments_that_were_set_aside_are_restorable_until_retention_reaches_them() {
    let mut manifest = reconciled(three_segments(), [0, 0, 400], &[(0, 0), (3, 120)]).expect("no gap");
    let [SetAside { since_ms: 7, manifest: run }] = &manifest.set_aside()[..] else { panic!("one run") };
    assert_eq!((offsets(&run.segments), run.check()), (vec![(100, 200), (200, 300)], Ok(())));
    assert_eq!((run.log_start, &run.epochs[..]), (100, &[(0, 100), (2, 150)][..]));
    manifest.drop_due(10, Retention { age_ms_max: None, size_bytes_max: Some(0) }, i64::MAX);
    assert_eq!(manifest.abandoned.len(), 2);
    manifest.drop_due(10, Retention { age_ms_max: Some(850), size_bytes_max: None }, 1000);
    assert_eq!(manifest.set_aside()[0].manifest.start(), 200);
}

#[test]
fn expired_segments_are_restorable_during_the_grace_period() {
    let mut manifest = three_segments();
    manifest.expire_below(250, 1000);
    assert_eq!((manifest.live().names().count(), manifest.with_expired()), (1, three_segments()));
    // The offsets 300 to 350 were deleted before they were copied.
    manifest.expire_below(350, 1005);
    manifest.append(RemoteSegment { base_offset: 350, end_offset: 400, ..Default::default() }, &[(5, 300)]);
    assert_eq!(offsets(&manifest.with_expired().segments), [(0, 100), (100, 200), (200, 300), (300, 400)]);
    manifest.drop_due(10, Retention::default(), 1010);
    assert_eq!(offsets(&manifest.with_expired().segments), [(200, 300), (300, 400)]);
}

#[test]
fn a_rebuilt_manifest_has_the_newest_history_and_keeps_the_other_one() {
    let mut found = three_segments().segments;
    let (name, epochs) = ("new".to_owned(), vec![(3, 120)]);
    found.push(RemoteSegment { name, base_offset: 120, end_offset: 180, epochs, ..Default::default() });
    let known = LocalView { log_start: 0, local_start: 180, end: 190, epochs: vec![(0, 0), (3, 120)] };
    for log in [known, LocalView::default()] {
        let rebuilt = Manifest::default().rebuilt(&found, &[], &log, 7);
        assert_eq!(offsets(&rebuilt.segments), [(0, 100), (100, 120), (120, 180)]);
        assert_eq!((rebuilt.check(), &rebuilt.epochs[..]), (Ok(()), &[(0, 0), (3, 120)][..]));
        assert_eq!(offsets(&rebuilt.set_aside()[0].manifest.segments), [(100, 200), (200, 300)]);
    }
}

#[test]
fn a_rebuilt_manifest_follows_the_log_even_if_another_history_has_higher_epochs() {
    let segment = |name: &str, offsets: std::ops::Range<i64>, epochs: &[(i32, i64)]| RemoteSegment {
        name: name.to_owned(),
        base_offset: offsets.start,
        end_offset: offsets.end,
        epochs: epochs.to_vec(),
        ..Default::default()
    };
    let (old, last) = (segment("old", 0..10, &[(0, 0), (2, 5)]), segment("last", 10..20, &[(1, 10)]));
    let log = LocalView { log_start: 0, local_start: 20, end: 30, epochs: vec![(0, 0), (1, 5)] };
    for (new, expected) in [
        (segment("new", 0..10, &[(0, 0), (1, 5)]), &[(0, 10), (10, 20)][..]),
        (segment("new", 5..10, &[(1, 5)]), &[(0, 5), (5, 10), (10, 20)]),
    ] {
        let rebuilt = Manifest::default().rebuilt(&[old.clone(), new, last.clone()], &[], &log, 7);
        assert_eq!(offsets(&rebuilt.segments), expected);
        assert_eq!((&rebuilt.epochs, &rebuilt.abandoned[..]), (&log.epochs, &[(old.clone(), 7)][..]));
    }
}

#[test]
fn a_rebuilt_manifest_does_not_hide_a_missing_segment() {
    let mut found = three_segments().segments;
    found.remove(1);
    let log = LocalView { log_start: 0, local_start: 300, end: 310, epochs: Vec::new() };
    let rebuilt = Manifest::default().rebuilt(&found, &["100-0-0".to_owned()], &log, 7);
    assert_eq!(offsets(&rebuilt.segments), [(0, 100), (100, 200), (200, 300)]);
    assert_eq!(rebuilt.segments[1].name, "100-0-0");
}
