//! Weir's limits for queues, frames, batches, time-outs and caches.
//!
//! If Kafka has a config for a limit, the constant is named after it and holds its default. The other limits are
//! specific to Weir. Sizes are in bytes unless the name says otherwise.

use std::time::Duration;

// --- frames and connections

/// `socket.request.max.bytes`: the largest request frame; a longer one closes the connection.
pub const REQUEST_BYTES_MAX: usize = 100 * 1024 * 1024;
/// The largest response that Weir's client accepts.
pub const RESPONSE_BYTES_MAX: usize = 256 * 1024 * 1024;
/// `queued.max.request.bytes`: the memory for all frames being received. Kafka's default is unlimited.
pub const REQUEST_BYTES_IN_FLIGHT_MAX: usize = 512 * 1024 * 1024;
/// Dispatched requests of one connection whose responses are not written yet.
pub const PENDING_RESPONSES_MAX: usize = 128;
/// The memory that those responses may use. File regions do not count.
pub const PENDING_RESPONSE_BYTES_MAX: usize = 8 * 1024 * 1024;
/// The first bytes of each frame do not count against the frame budget, so an idle node does not use the budget.
pub const FRAME_BUFFER_BYTES_FIRST: usize = 4 * 1024;
/// The size limit of a read until a frame has exceeded it. Frame buffers grow with the bytes received.
pub const READ_BUFFER_BYTES: usize = 64 * 1024;
/// The connection is closed if a frame is not complete this long after its first byte.
pub const FRAME_RECEIVE_TIMEOUT: Duration = Duration::from_secs(120);
/// The time-out grows by one second for each such amount received, so that slow links can carry large frames.
pub const FRAME_RECEIVE_BYTES_PER_SECOND_MIN: usize = 16 * 1024;
/// The time limit for authentication, so that incomplete handshakes do not hold resources for long.
pub const LOG_IN_TIMEOUT: Duration = Duration::from_secs(30);
/// The size of one write to a socket. Completing it shows that the peer is alive.
pub const WRITE_BYTES_MAX: usize = 1024 * 1024;
/// The upper bound for `max.connections`, which counts the connections of all listeners.
pub const CONNECTIONS_MAX: usize = 100_000;

// --- codec

/// The memory that is reserved for an array before its elements are decoded. It then grows as needed.
pub const ARRAY_RESERVE_BYTES_MAX: usize = 64 * 1024;
/// The memory for the elements of all arrays in one frame. Kafka has no such limit. Real messages need far less.
pub const DECODED_BYTES_MAX: usize = 256 * 1024 * 1024;
/// Kafka's limit on the elements of one array in a request.
pub const REQUEST_ARRAY_ELEMENTS_MAX: usize = 1_000_000;
/// Kafka's limit on the tagged fields of one struct in a request.
pub const REQUEST_TAGGED_FIELDS_MAX: usize = 10_000;
/// Kafka's limit on strings, in both encodings.
pub const STRING_BYTES_MAX: usize = i16::MAX as usize;
/// Unknown tagged fields of one struct that are kept (internal records only; elsewhere they are skipped).
pub const TAGGED_FIELDS_MAX: usize = 1024;

// --- record batches

/// `message.max.bytes`: the largest batch that a topic accepts by default.
pub const BATCH_BYTES_MAX: usize = 1024 * 1024 + 12;
/// The decompressed size of one batch. A larger one is treated as a decompression bomb.
pub const DECOMPRESSED_BATCH_BYTES_MAX: usize = 256 * 1024 * 1024;
/// The size of the window for scanning compressed records when a produce request is validated.
pub const DECOMPRESS_WINDOW_BYTES: usize = 16 * 1024;
/// The log2 of the largest zstd window. `compression.zstd.level=22` needs 128 MiB; only the used part is touched.
pub const ZSTD_WINDOW_LOG_MAX: u32 = 27;
/// Record errors that the response lists for a rejected batch.
pub const RECORD_ERRORS_MAX: usize = 1000;

// --- controller

/// Operations that wait for the single writer. Further ones are rejected with a retriable error.
pub const CONTROLLER_OPERATIONS_MAX: usize = 4 * 1024;
/// Quorum changes that wait for the writer, which applies one at a time.
pub const CONTROLLER_QUORUM_CHANGES_MAX: usize = 16;
/// How long a new voter may take to catch up. After a time-out, the client may retry.
pub const CONTROLLER_VOTER_CATCH_UP_WAIT: Duration = Duration::from_secs(20);
/// Controllers that follow the metadata log without a vote.
pub const CONTROLLER_OBSERVERS_MAX: usize = 32;
/// The leader drops an observer after this time without a request, as in Kafka.
pub const CONTROLLER_OBSERVER_SESSION: Duration = Duration::from_secs(300);
/// Records of one proposal (one Raft entry, one batch). Kafka's limit on an atomic change of metadata.
pub const CONTROLLER_PROPOSAL_RECORDS_MAX: usize = 10_000;
/// The size of the records at which a proposal is closed and the next one starts.
pub const CONTROLLER_PROPOSAL_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Uncommitted Raft proposals. Meanwhile, further operations accumulate for the next one (group commit).
pub const CONTROLLER_PROPOSALS_IN_FLIGHT_MAX: usize = 2;
/// Entries of one append request between voters, in bytes; one entry is always sent.
pub const CONTROLLER_APPEND_BYTES_MAX: usize = 8 * 1024 * 1024;
/// The total size of an internal request or response between voters.
pub const CONTROLLER_RAFT_FRAME_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Writes of the Raft log that wait for the disk.
pub const CONTROLLER_LOG_WRITES_MAX: usize = 1024;
/// Entries since the last snapshot before the next one is taken.
pub const CONTROLLER_LOG_ENTRIES_PER_SNAPSHOT: u64 = 5_000;
/// Bytes of Raft entries in memory before a snapshot is taken early.
pub const CONTROLLER_LOG_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Entries that are retained before a snapshot, so that a voter does not need the snapshot after a short outage.
pub const CONTROLLER_LOG_ENTRIES_KEPT: u64 = 1_000;
/// One part of a snapshot: on disk, and in a request between voters.
pub const CONTROLLER_SNAPSHOT_CHUNK_BYTES_MAX: usize = 1024 * 1024;
/// A whole snapshot of the metadata.
pub const CONTROLLER_SNAPSHOT_BYTES_MAX: usize = 1024 * 1024 * 1024;
/// Records of one batch of a snapshot.
pub const CONTROLLER_SNAPSHOT_BATCH_RECORDS_MAX: usize = 1024;
/// Committed metadata batches that stay in memory for brokers to fetch. A broker that lags more fetches a snapshot.
pub const CONTROLLER_PUBLISHED_BYTES_MAX: usize = 32 * 1024 * 1024;
/// The size of a metadata fetch response, unless a single batch is larger.
pub const CONTROLLER_FETCH_BYTES_MAX: usize = 8 * 1024 * 1024;
/// The longest wait of a metadata fetch.
pub const CONTROLLER_FETCH_WAIT_MAX: Duration = Duration::from_secs(5);
/// The active controller resigns after at least this time without contact with a majority. Kafka uses 3 s.
pub const CONTROLLER_QUORUM_SILENCE_MAX: Duration = Duration::from_secs(2);
/// A controller that knows of no active controller holds DescribeCluster this long.
pub const CONTROLLER_ELECTION_WAIT: Duration = Duration::from_secs(5);
/// An operation that is not committed within this time fails with REQUEST_TIMED_OUT. It may still commit later.
pub const CONTROLLER_OPERATION_TIMEOUT: Duration = Duration::from_secs(15);
/// The write buffer of the key-value store that holds the metadata log.
pub const CONTROLLER_KV_BUFFER_BYTES: usize = 4 * 1024 * 1024;
/// A broker whose connection has closed and whose listener is gone has at least this time to reconnect.
pub const CONTROLLER_RECONNECT_WAIT: Duration = Duration::from_millis(100);
/// How long a new active controller waits to hear from a broker that refuses connections.
pub const CONTROLLER_PROBE_WAIT: Duration = Duration::from_secs(1);
/// Partitions in one CreateTopics request (Kafka's `MAX_PARTITIONS_PER_BATCH`).
pub const PARTITIONS_PER_REQUEST_MAX: i64 = 10_000;
/// Elections in one round of leader balancing. The next round continues (Kafka's `MAX_ELECTIONS_PER_IMBALANCE`).
pub const ELECTIONS_PER_BALANCE_MAX: usize = 1_000;
/// How long an unclean recovery waits for a replica whose broker is down.
pub const RECOVERY_WAIT: Duration = Duration::from_secs(30);
/// How long it waits if that broker has run meanwhile, or if all other replicas are empty.
pub const RECOVERY_WAIT_MAX: Duration = Duration::from_secs(300);
/// The leader epochs of one log that a heartbeat reports for an unclean recovery.
pub const RECOVERY_EPOCHS_MAX: usize = 32;
/// Producer ids that a broker is given at a time (Kafka's `PRODUCER_ID_BLOCK_SIZE`).
pub const PRODUCER_IDS_PER_BLOCK: i32 = 1_000;
/// Characters of a dynamic config value (an int16 length on the wire).
pub const CONFIG_VALUE_CHARS_MAX: usize = 32_767;

// --- wire

/// `connections.max.idle.ms`: the server closes a connection after waiting this long for the peer.
pub const CONNECTION_IDLE_MAX: Duration = Duration::from_secs(600);
/// Log lines per second about rejected peers. Further ones are only counted.
pub const REFUSALS_LOGGED_PER_SECOND: u32 = 5;
/// In-flight requests on one client connection. Further callers wait.
pub const CLIENT_REQUESTS_IN_FLIGHT_MAX: usize = 128;
/// The memory for all responses that the connections of a pool are receiving.
pub const CLIENT_RESPONSE_BYTES_IN_FLIGHT_MAX: usize = 512 * 1024 * 1024;
/// `socket.connection.setup.timeout.ms` of our client, ApiVersions included.
pub const CLIENT_CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// `request.timeout.ms` of our client.
pub const CLIENT_REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// How long Weir's client retries after retriable errors (`default.api.timeout.ms`), and its back-off.
pub const CLIENT_RETRY_MAX: Duration = Duration::from_secs(60);
pub const CLIENT_RETRY_WAIT_MIN: Duration = Duration::from_millis(20);
pub const CLIENT_RETRY_WAIT_MAX: Duration = Duration::from_secs(1);
/// The initial and maximum reconnect back-off of Weir's client.
pub const CLIENT_RECONNECT_WAIT_MIN: Duration = Duration::from_millis(20);
pub const CLIENT_RECONNECT_WAIT_MAX: Duration = Duration::from_secs(1);
/// A controller that stops waits this long for another one to take over leadership.
pub const CONTROLLER_HAND_OVER_WAIT: Duration = Duration::from_secs(2);

// --- groups

/// Queued operations of one group coordinator shard. JoinGroup and SyncGroup are checked against all pending operations
/// instead, because they wait for other members and must not block heartbeats and commits.
pub const GROUP_SHARD_OPERATIONS_MAX: usize = 100_000;
/// The delay before a shard is reloaded after a failed write.
pub const GROUP_RELOAD_WAIT: Duration = Duration::from_millis(100);

// --- broker

/// `controller.quorum.request.timeout.ms`: the initial time-out of a request to a controller.
pub const CONTROLLER_CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// If a heartbeat has no response for this long, the broker also asks the other controllers, because the active one may
/// hang and have been replaced. It waits at most half a heartbeat interval, so that its session does not expire.
pub const HEARTBEAT_WAIT_LIMIT_MAX: Duration = Duration::from_millis(500);
pub const HEARTBEAT_WAIT_LIMIT_MIN: Duration = Duration::from_millis(50);
/// If a metadata response is overdue by this long, the broker sends a heartbeat to find the active controller.
pub const METADATA_SILENCE_MAX: Duration = Duration::from_millis(250);
/// The initial and maximum back-off of a broker after a controller did not respond.
pub const CONTROLLER_RETRY_WAIT: Duration = Duration::from_millis(20);
pub const CONTROLLER_RETRY_WAIT_MAX: Duration = Duration::from_millis(200);
/// The long poll of a broker that follows the metadata (Kafka's `fetch.max.wait.ms` of controllers).
pub const METADATA_FETCH_WAIT: Duration = Duration::from_millis(500);
/// The long poll until the broker has seen its own registration.
pub const METADATA_START_WAIT: Duration = Duration::from_millis(10);
/// The time-out of a forwarded request (`request.timeout.ms`).
pub const FORWARD_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the response to a forwarded request waits for the change to appear in this broker's metadata.
pub const FORWARD_VISIBLE_WAIT: Duration = Duration::from_millis(500);
/// How long a stopping broker waits for its leaderships to move. Containers are killed after 10 s, and the logs must be
/// closed by then.
pub const CONTROLLED_SHUTDOWN_WAIT_MAX: Duration = Duration::from_secs(5);
/// How long it waits while there is no active controller: twice the duration of an election.
pub const CONTROLLED_SHUTDOWN_SILENCE_MAX: Duration = Duration::from_secs(2);
/// How long a stopping broker waits for pending responses.
pub const STOP_DRAIN_WAIT_MAX: Duration = Duration::from_secs(3);
/// The longest wait of a fetch or produce request, even if the client requests more.
pub const CLIENT_WAIT_MAX: Duration = Duration::from_secs(600);
/// The approximate memory for all fetch sessions. A session that would exceed it is not cached. It is enough for 1,000
/// sessions of 1,000 partitions.
pub const FETCH_SESSION_BYTES_MAX: usize = 512 * 1024 * 1024;
/// A fetch session reads its idle partitions at least this often.
pub const FETCH_SESSION_FULL_READ_INTERVAL_MAX: Duration = Duration::from_secs(1);
/// Any session may evict one that was unused for this long (Kafka's `MIN_INCREMENTAL_FETCH_SESSION_EVICTION_MS`).
pub const FETCH_SESSION_EVICTION_AGE_MIN: Duration = Duration::from_secs(120);
/// The reserve of a log dir is at most this share of its disk: one twentieth.
pub const LOG_DIR_RESERVE_SHARE: u64 = 20;
/// The maximum and minimum interval between checks of the free space in log dirs.
pub const LOG_DIR_CHECK_INTERVAL_MAX: Duration = Duration::from_secs(1);
pub const LOG_DIR_CHECK_INTERVAL_MIN: Duration = Duration::from_millis(20);
/// The delay between attempts to release a cordoned log dir, or to use one again.
pub const LOG_DIR_RELEASE_WAIT: Duration = Duration::from_secs(5);
/// The highest assumed write rate of a disk: 2 GB a second. It determines the time of the next check.
pub const LOG_DIR_BYTES_PER_MS_MAX: u64 = 2_000_000;
/// A follower's initial back-off, which doubles up to `replica.fetch.backoff.ms`. It is short, because the usual cause
/// is a new leader that has not received its metadata yet.
pub const REPLICA_RETRY_WAIT_MIN: Duration = Duration::from_millis(20);
/// Replicas in one AssignReplicasToDirs, as in Kafka.
pub const DIRECTORY_ASSIGNMENTS_MAX: usize = 2_250;
/// Stored log dir requests for replicas that the broker does not have yet. Each entry holds a topic name.
pub const REQUESTED_LOG_DIRS_MAX: usize = 10_000;
/// The delay before a throttled partition is fetched again after it has exceeded the rate.
pub const REPLICATION_THROTTLE_WAIT: Duration = Duration::from_millis(100);
/// Concurrent automatic topic creations. Clients must retry for further topics.
pub const AUTO_CREATIONS_MAX: usize = 1_000;
/// The minimum interval between writes of checkpoint files, regardless of the configuration.
pub const CHECKPOINT_INTERVAL_MIN: Duration = Duration::from_millis(100);
/// The retry delay for logs that could not be opened because the process has too many open files.
pub const LOG_OPEN_RETRY_WAIT: Duration = Duration::from_secs(1);
/// Logs are checked for due flushes at the shortest `flush.ms` interval, clamped to this range.
pub const FLUSH_CHECK_INTERVAL_MIN: Duration = Duration::from_millis(10);
pub const FLUSH_CHECK_INTERVAL_MAX: Duration = Duration::from_secs(1);
/// A log with this many unflushed bytes is flushed within the time below, so that crash recovery need not read a whole
/// segment from disk. Smaller tails are not worth a sync.
pub const LONG_TAIL_BYTES: u64 = 32 << 20;
pub const LONG_TAIL_FLUSH_INTERVAL: Duration = Duration::from_secs(10);
/// Concurrent background flushes.
pub const FLUSHES_MAX: usize = 16;

/// Covers the difference between the clocks of two brokers, and the 100 ms to which append times are exact.
pub const CLOCK_ERROR_MS: i64 = 500;

// --- metrics

/// Histograms report the current and the previous window. Kafka's histograms weight the last five minutes.
pub const METRICS_WINDOW: Duration = Duration::from_secs(150);
/// The metrics text is rendered and sent in pages of about this size.
pub const METRICS_PAGE_BYTES: usize = 64 * 1024;
/// Pages of a response that are buffered for the client.
pub const METRICS_PAGES_MAX: usize = 2;
/// Concurrent scrapes. Further ones are rejected.
pub const METRICS_SCRAPES_MAX: usize = 4;
/// The client must read the response within this time.
pub const METRICS_SCRAPE_TIMEOUT: Duration = Duration::from_secs(30);
/// The number of groups, and of group offsets, that a broker reports in one response.
pub const METRICS_GROUPS_MAX: usize = 100_000;
pub const METRICS_GROUP_OFFSETS_MAX: usize = 200_000;
/// The number of offsets that a group shard reports at a time. Other operations wait for one page at most.
pub const METRICS_GROUP_PAGE_OFFSETS: usize = 2_000;
/// How long a lag measurement waits for one such page.
pub const METRICS_GROUP_PAGE_TIMEOUT: Duration = Duration::from_secs(5);
/// Look-ups of unread records in one lag measurement of all groups, or for another broker.
pub const GROUP_LAG_LOOK_UPS_MAX: usize = 20_000;
/// The longest pause between two measurements of the lag of all groups.
pub const GROUP_LAG_INTERVAL: Duration = Duration::from_secs(10);
/// The number of append times that a leader sends to a follower with one set of records.
pub const APPEND_MARKS_MAX: usize = 256;
/// How long a lag measurement waits for one look-up, or for another leader.
pub const METRICS_LOOK_UP_TIMEOUT: Duration = Duration::from_secs(1);

// --- client telemetry

/// The number of clients whose subscriptions are cached, as in Kafka. The entry that expires first is evicted.
pub const TELEMETRY_INSTANCES_MAX: usize = 16 * 1024;
/// Series of one client.
pub const TELEMETRY_CLIENT_SERIES_MAX: usize = 2_000;
/// Series of all clients.
pub const TELEMETRY_SERIES_MAX: usize = 100_000;
/// The approximate memory for all series.
pub const TELEMETRY_SERIES_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Labels of a client, and of each of its series.
pub const TELEMETRY_LABELS_MAX: usize = 16;
/// Longer label names and values are truncated.
pub const TELEMETRY_LABEL_CHARS_MAX: usize = 256;

// --- mirrors

/// How often the topics and leaders of a source are refreshed. A stale leader is refreshed immediately.
pub const MIRROR_REFRESH_INTERVAL: Duration = Duration::from_secs(5);
/// How often the configs of mirrored topics are compared with those of the source.
pub const MIRROR_CONFIGS_INTERVAL: Duration = Duration::from_secs(60);
/// How often group offsets are copied.
pub const MIRROR_GROUPS_INTERVAL: Duration = Duration::from_secs(5);
/// How long the request of a new group waits for its offsets to be copied. After that, the client retries.
pub const MIRROR_GROUP_RESPONSE_WAIT: Duration = Duration::from_secs(3);
/// The group starts without the offsets if copying makes no progress for this long.
pub const MIRROR_GROUP_WAIT_MAX: Duration = Duration::from_secs(30);
/// `fetch.max.wait.ms` at a source.
pub const MIRROR_FETCH_WAIT: Duration = Duration::from_millis(500);
/// `fetch.max.bytes` and `max.partition.fetch.bytes` for a source. A larger batch is still returned.
pub const MIRROR_FETCH_BYTES_MAX: i32 = 32 * 1024 * 1024;
pub const MIRROR_PARTITION_FETCH_BYTES_MAX: i32 = 4 * 1024 * 1024;
/// The initial and maximum back-off after a partition failed at its source. It doubles with each failure.
pub const MIRROR_RETRY_WAIT_MIN: Duration = Duration::from_millis(100);
pub const MIRROR_RETRY_WAIT_MAX: Duration = Duration::from_secs(5);
/// The delay before a diverged partition is checked again, in case an operator has repaired it.
pub const MIRROR_DIVERGED_WAIT: Duration = Duration::from_secs(10);
/// The polling interval of a mirror that is about to end. It is short, because producers are waiting.
pub const MIRROR_END_WAIT: Duration = Duration::from_millis(20);
/// Partitions that one request creates, unless a single topic has more.
pub const MIRROR_PARTITIONS_PER_REQUEST_MAX: usize = 2_000;
