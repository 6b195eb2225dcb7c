//! Caches the schemas of the registry that the settings name, and limits how long a page waits for them.
//!
//! A lookup runs in a task of its own. If a page gives up, the next one finds the result.

mod client;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use host::Instant;
use tokio::runtime::Handle;

use super::decode::{Schema, Schemas};
use crate::prelude::*;

const CACHED_MAX: usize = 256;
/// Binary data can look like any number of schema ids.
const LOOKUPS_PER_PAGE_MAX: usize = 32;
const LOOKUP_TIME_MAX: Duration = Duration::from_secs(10);
const RETRY_AFTER: Duration = Duration::from_secs(30);
const TIMED_OUT: &str = "the schema registry did not respond in time";

type Found = Result<Arc<Schema>, String>;
type Lookup = Shared<BoxFuture<'static, Found>>;

/// The lookups by schema id, with their start times.
#[derive(Default)]
struct Cache(Mutex<BTreeMap<u32, (Instant, Lookup)>>);

/// The schemas for one request. The result blocks, so only jobs of `workers::run` may call it.
pub(crate) fn schemas(visit: &Visit) -> Box<Schemas> {
    if visit.settings().string(client::URL).is_empty() {
        return Box::new(|_| Err(format!("`{}` is not set", client::URL)));
    }
    let (visit, cache, runtime) = (visit.clone(), visit.shared::<Cache>(), Handle::current());
    let mut lookups_left = LOOKUPS_PER_PAGE_MAX;
    Box::new(move |id| {
        let lookup =
            cache.lookup(&visit, id, &mut lookups_left).ok_or("the messages name too many schemas")?;
        match (lookup.peek().cloned(), visit.time_left()) {
            (Some(found), _) => found,
            (None, Duration::ZERO) => Err(TIMED_OUT.to_owned()),
            (None, limit) => {
                runtime.block_on(visit.host().clock().timeout(limit, lookup)).map_err(|_| TIMED_OUT)?
            }
        }
    })
}

impl Cache {
    fn lookup(&self, visit: &Visit, id: u32, lookups_left: &mut usize) -> Option<Lookup> {
        let now = visit.host().clock().now();
        let has_failed = |lookup: &Lookup| lookup.peek().is_some_and(Result::is_err);
        let mut cache = self.0.lock().expect("no code that holds this lock panics");
        if let Some((began, lookup)) = cache.get(&id)
            && !(has_failed(lookup) && now.saturating_since(*began) > RETRY_AFTER)
        {
            return Some(lookup.clone());
        }
        *lookups_left = lookups_left.checked_sub(1)?;
        if cache.len() >= CACHED_MAX {
            // Running lookups stay, so that their number is limited too. Failed ones go first.
            let ended = cache.iter().filter(|(_, (_, lookup))| lookup.peek().is_some());
            let oldest = *ended.min_by_key(|(_, (began, lookup))| (!has_failed(lookup), *began))?.0;
            cache.remove(&oldest);
        }
        let lookup = start(visit, id);
        cache.insert(id, (now, lookup.clone()));
        Some(lookup)
    }
}

fn start(visit: &Visit, id: u32) -> Lookup {
    let (host, visit) = (visit.host(), visit.clone());
    let load = async move {
        let loaded = visit.host().clock().timeout(LOOKUP_TIME_MAX, client::load(&visit, id)).await;
        loaded.map_err(|_| TIMED_OUT.to_owned())?.map(Arc::new)
    };
    let lookup = load.boxed().shared();
    host.spawn_isolated("schema lookup", lookup.clone());
    lookup
}
