//! Tests `weir partition discard-damaged` with records that only the bucket had.

use super::*;

#[test]
fn the_operator_sees_the_lost_objects_and_gives_up_exactly_one() {
    let bucket = tempfile::tempdir().unwrap();
    let site = Site::start(1, bucket.path(), &[CLUSTER_ID]);
    let dir = site.create("t", &format!("-p 1 {TIERED} -c local.retention.bytes=1"));
    site.fill("t", 0, 6);
    LONG_WAIT.until("the disk lacks the records", || {
        site.cli.rows("topic describe t", &["local_start_offset"]) == json!([[5]])
    });
    let segments = read::<Manifest>(&dir.join("0/manifest")).unwrap().segments;
    let path = |at: usize| dir.join(format!("0/{}.log", segments[at].name));
    std::fs::remove_file(path(1)).unwrap();
    plant(&path(2), &vec![0; segments[2].size_bytes as usize]);
    let discard = |options: &str| {
        let columns = ["state", "first_offset", "last_offset"];
        site.cli.rows(format!("partition discard-damaged t:0 {options}").trim_end(), &columns)
    };
    let rows = |first: &str| json!([["intact", null, null], [first, 1, 1], ["damaged", 2, 2]]);
    assert_eq!(discard(""), rows("damaged"));
    let key = path(1).strip_prefix(bucket.path()).unwrap().display().to_string();
    assert_eq!(discard(&format!("--execute --object {key}")), rows("discarded"));
    assert_eq!(discard("--execute"), json!([["intact", null, null], ["discarded", 2, 2]]));
    assert_eq!(site.committed_offsets("t"), [0, 3, 4, 5]);
}
