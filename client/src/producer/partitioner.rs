//! Chooses the partition of a record, as Kafka's Java client does.

/// Records with a key go by its hash. The others stay in one partition until `advance`, which makes batches larger.
#[derive(Clone, Debug)]
pub struct Partitioner {
    partition_count: usize,
    keyless: usize,
}

impl Partitioner {
    /// Records without a key start in partition `first`, modulo the count. `partition_count` must not be 0.
    pub fn new(partition_count: usize, first: usize) -> Partitioner {
        Partitioner { partition_count, keyless: first % partition_count }
    }

    pub fn partition(&self, key: Option<&[u8]>) -> i32 {
        key.map_or(self.keyless as i32, |key| partition_for_key(key, self.partition_count))
    }

    /// Moves the records without a key to the next partition.
    pub fn advance(&mut self) {
        self.keyless = (self.keyless + 1) % self.partition_count;
    }
}

/// The partition that Kafka's Java client chooses for a key. `partition_count` must not be 0.
pub fn partition_for_key(key: &[u8], partition_count: usize) -> i32 {
    ((murmur2(key) & 0x7fff_ffff) as usize % partition_count) as i32
}

/// The hash by which Kafka's clients choose a partition for a key (Kafka's `Utils.murmur2`).
fn murmur2(data: &[u8]) -> u32 {
    const M: u32 = 0x5bd1_e995;
    let mut h = 0x9747_b28c ^ data.len() as u32;
    let (words, rest) = data.as_chunks::<4>();
    for word in words {
        let mut k = u32::from_le_bytes(*word).wrapping_mul(M);
        k ^= k >> 24;
        h = h.wrapping_mul(M) ^ k.wrapping_mul(M);
    }
    if !rest.is_empty() {
        for (i, byte) in rest.iter().enumerate() {
            h ^= u32::from(*byte) << (8 * i);
        }
        h = h.wrapping_mul(M);
    }
    h ^= h >> 13;
    h = h.wrapping_mul(M);
    h ^ h >> 15
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_have_the_same_hash_as_in_java() {
        // From Kafka's Utils.murmur2, as in its own tests.
        for (key, hash) in
            [("21", -973_932_308i32), ("foobar", -790_332_482), ("a-little-bit-long-string", -985_981_536)]
        {
            assert_eq!(murmur2(key.as_bytes()) as i32, hash, "{key}");
        }
    }
}
