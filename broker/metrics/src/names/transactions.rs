//! Names of transaction metrics.

use super::{Name, Summary, counter, gauge, summary};

pub const LATE_TRANSACTIONS: Name = gauge(
    "kafka_server_replicamanager_partitionswithlatetransactionscount",
    "Led partitions with a transaction older than transaction.max.timeout.ms plus 5 minutes.",
);
pub(crate) const VERIFICATION_FAILURES: Name = counter(
    "kafka_server_addpartitionstotxnmanager_verificationfailurerate_count",
    "Partitions that could not be verified or added to a transaction.",
);
pub(crate) const MARKERS_WITHOUT_LEADER: Name = gauge(
    "kafka_coordinator_transaction_transactionmarkerchannelmanager_unknowndestinationqueuesize",
    "Transactions with a marker that waits for its partition to have a leader.",
);
pub(crate) const TRANSACTION_LOAD_MAX: Name = gauge(
    "kafka_server_transaction_coordinator_metrics_partition_load_time_max",
    "Longest recent load of a partition of __transaction_state, in ms.",
);
pub(crate) const TRANSACTION_LOAD_AVERAGE: Name = gauge(
    "kafka_server_transaction_coordinator_metrics_partition_load_time_avg",
    "Average time of the recent loads of partitions of __transaction_state, in ms.",
);
pub const OPEN_TRANSACTIONS: Name =
    gauge("weir_transactions_open", "Open transactions, summed over the partitions that this broker leads.");
pub const OLDEST_TRANSACTION: Name = gauge(
    "weir_transaction_oldest_seconds",
    "Age of the oldest open transaction in the partitions that this broker leads.",
);
pub const BLOCKING_TRANSACTION: Name = gauge(
    "weir_transaction_blocking_seconds",
    "Age of a transaction that has blocked read_committed consumers for at least a minute.",
);
pub(crate) const VERIFICATION_TIME: Summary = summary(
    "kafka_server_addpartitionstotxnmanager_verificationtimems",
    "kafka_server_addpartitionstotxnmanager_verificationtimems_count",
    "Time that the transaction coordinator took to verify or add partitions, in ms.",
);
