//! Keeps the recently used parsed schemas, up to a total size.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use host::Mutex;
use schemas::Schema;

use crate::StoredSchema;

/// The address of a stored schema. An id would not do, because it gets a new meaning if the topic is replaced.
type Key = usize;

struct Entry {
    /// Keeps the address from being used again.
    _stored: Weak<StoredSchema>,
    parsed: Arc<Schema>,
    size_bytes: usize,
    last_use: u64,
}

#[derive(Default)]
struct Entries {
    by_key: BTreeMap<Key, Entry>,
    by_last_use: BTreeMap<u64, Key>,
    use_count: u64,
    size_bytes: usize,
}

pub(crate) struct ParsedCache {
    entries: Mutex<Entries>,
    size_bytes_max: usize,
}

impl ParsedCache {
    pub(crate) fn new(size_bytes_max: usize) -> Arc<ParsedCache> {
        Arc::new(ParsedCache { entries: Mutex::default(), size_bytes_max })
    }

    pub(crate) fn get(&self, stored: &Arc<StoredSchema>) -> Option<Arc<Schema>> {
        let key = Arc::as_ptr(stored).addr();
        let entries = &mut *self.entries.lock_anyway();
        let entry = entries.by_key.get_mut(&key)?;
        if entry.last_use != entries.use_count {
            entries.by_last_use.remove(&entry.last_use);
            entries.use_count += 1;
            entry.last_use = entries.use_count;
            entries.by_last_use.insert(entry.last_use, key);
        }
        Some(Arc::clone(&entry.parsed))
    }

    /// The new schema stays even if it is larger than the limit.
    pub(crate) fn insert(
        &self,
        stored: &Arc<StoredSchema>,
        parsed: Schema,
        size_bytes: usize,
    ) -> Arc<Schema> {
        let key = Arc::as_ptr(stored).addr();
        let parsed = Arc::new(parsed);
        let mut entries = self.entries.lock_anyway();
        let mut evicted = Vec::from_iter(entries.remove(key));
        while entries.size_bytes + size_bytes > self.size_bytes_max
            && let Some((_, oldest)) = entries.by_last_use.pop_first()
        {
            evicted.extend(entries.remove(oldest));
        }
        entries.use_count += 1;
        entries.size_bytes += size_bytes;
        let last_use = entries.use_count;
        entries.by_last_use.insert(last_use, key);
        let entry =
            Entry { _stored: Arc::downgrade(stored), parsed: Arc::clone(&parsed), size_bytes, last_use };
        entries.by_key.insert(key, entry);
        // Freeing a large schema takes long, and threads that serve clients use this lock.
        drop(entries);
        drop(evicted);
        parsed
    }
}

impl Entries {
    fn remove(&mut self, key: Key) -> Option<Entry> {
        let entry = self.by_key.remove(&key)?;
        self.by_last_use.remove(&entry.last_use);
        self.size_bytes -= entry.size_bytes;
        Some(entry)
    }
}

#[cfg(test)]
mod tests {
    use schemas::{Format, Origin};

    use super::*;
    use crate::content::{Content, Extras};

    #[test]
    fn only_the_size_evicts_and_the_least_recently_used_go_first() {
        let cache = ParsedCache::new(1000);
        let add = |size_bytes| {
            let content = Content::new(Format::Json, "{}", Extras::default());
            let stored = Arc::new(StoredSchema { id: 1, context: "".into(), content, fingerprint: 0.into() });
            cache.insert(&stored, Schema::parse(Format::Json, "{}", &[], Origin::New).unwrap(), size_bytes);
            stored
        };
        let all: Vec<_> = (0..1000).map(|_| add(1)).collect();
        assert!(cache.get(&all[0]).is_some());
        add(2);
        assert_eq!(Vec::from_iter((0..1000).filter(|at| cache.get(&all[*at]).is_none())), [1, 2]);
        assert!(cache.get(&add(5000)).is_some());
    }
}
