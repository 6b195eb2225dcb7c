//! Tests of shard maps, reshards and sequence numbers.

use super::*;

const NOW_MS: i64 = 1_790_000_000_000;

/// Each step passes through the stored form, as it does between nodes.
fn stored(map: &ShardMap) -> ShardMap {
    let fields = map.changes_to(&Values::new()).into_iter().filter_map(|(name, value)| Some((name, value?)));
    let read = ShardMap::read("s", map.partitions(), 0, &values_of(&fields.collect())).unwrap();
    assert_eq!(read, *map);
    read
}

/// Every closing shard has ten records.
fn reshard(map: &mut ShardMap, hashes: &BTreeSet<u128>) {
    map.begin(hashes);
    while let Some(shard) = stored(map).unsealed().next().cloned() {
        assert_eq!(map.shard_at(shard.partition, shard.start_offset), None);
        map.seal(&[(shard.number, shard.start_offset + 10)].into(), NOW_MS);
    }
    assert_eq!((&map.first_hashes(), map.is_changing()), (hashes, false));
}

#[test]
fn reshards_cover_each_hash_and_offset_once_and_need_only_the_peak_of_partitions() {
    let (mut map, mut peak, mut random) = (ShardMap::even("s", 3, NOW_MS), 3, 1_u128);
    for step in 0..60 {
        random = random.wrapping_mul(0x2360_ed05_1fc6_5da4_4385_df64_9fcc_f645).wrapping_add(1);
        let mut hashes = map.first_hashes();
        match step % 3 {
            0 => hashes = map.uniform_hashes((random >> 125) as i32 + 1),
            1 => hashes.extend([random]),
            _ => hashes.retain(|hash| *hash == 0 || *hash != map.shard_for(random).first_hash),
        }
        reshard(&mut map, &hashes);
        peak = peak.max(hashes.len());
        assert_eq!(map.partitions() as usize, peak);
        assert!(map.current().map(|it| (it.first_hash, it.last_hash)).eq(ranges(&Vec::from_iter(hashes))));
        assert!(map.current().all(|shard| map.is_open(shard)));
    }
    let mut ends = BTreeMap::new();
    for shard in map.shards.values() {
        if shard.end_offset != Some(shard.start_offset) {
            assert_eq!(
                ends.insert(shard.partition, shard.end_offset).unwrap_or(Some(0)),
                Some(shard.start_offset)
            );
            assert_eq!(map.shard_at(shard.partition, shard.start_offset), Some(shard));
        }
        let children: Vec<_> = map.children(shard.number).collect();
        assert_eq!(children.is_empty(), shard.closed_ms.is_none());
        // KCL requires two children with one parent, or one child with two parents.
        assert!(children.iter().all(|child| child.parents.len() + children.len() == 3));
        let last = map.sequence_number(shard, Position::of_record(i64::MAX));
        assert!(children.iter().all(|child| last < map.sequence_number(child, Position::before(0))));
    }
}

#[test]
fn doubling_only_splits_and_an_idle_partition_continues_after_its_expired_shard() {
    let mut map = ShardMap::even("s", 3, NOW_MS);
    let (three, six) = (map.first_hashes(), map.uniform_hashes(6));
    reshard(&mut map, &six);
    assert_eq!(map.shards.len(), 9);
    reshard(&mut map, &three);
    assert_eq!(map.ends_of_ancestors(map.shard_for(0)), [(0, 20), (3, 10)].into());
    map.forget_closed_before(i64::MAX);
    reshard(&mut map, &six);
    assert_eq!(map.current().map(|shard| shard.start_offset).collect::<Vec<_>>(), [30, 10, 30, 10, 30, 10]);
    map.cut_at(&[25]);
    assert_eq!(map.shard_at(0, 25), Some(map.shard_for(0)));
}

#[test]
fn a_sequence_number_belongs_to_one_shard_of_one_stream() {
    let map = ShardMap::even("s", 17, NOW_MS);
    for position in [Position::before(0), Position::of_record(1 << 50), Position::of_record(i64::MAX)] {
        let number = map.sequence_number(&map.shards[&0], position);
        assert!(number.starts_with("49") && number.len() == 56, "{number}");
        assert_eq!(map.position_of(&map.shards[&0], &number), Some(position));
        assert_eq!(map.position_of(&map.shards[&16], &number), None);
        for other in [ShardMap::even("t", 1, NOW_MS), ShardMap::even("s", 1, NOW_MS + 1000)] {
            assert_eq!(other.position_of(&other.shards[&0], &number), None);
        }
    }
    assert_eq!(map.position_of(&map.shards[&0], &"9".repeat(56)), None);
    assert_eq!(even_hashes(2), [0, 1 << 127]);
}
