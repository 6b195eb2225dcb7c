//! The kinds of problems. Each has its code, its name, severity, scope, labels, delay and check, and three texts: the
//! title, the advice and the command. `ProblemRow` explains them.

use super::Delay::{Alert, List};
use super::HealthCheck::{Fails, Warns};
use super::ProblemRow;
use super::Severity::{Critical, Warning};
use crate::history::Scope::{Cluster, Delivery, Group, Topic};

macro_rules! kinds {
    ($($kind:ident = $code:literal, $name:literal, $severity:expr, $scope:expr, $labels:expr, $delay:expr, $check:expr,
        $title:literal, $advice:literal, $command:literal;)*) => {
        /// What is wrong.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum ProblemKind {
            $($kind = $code,)*
        }

        impl ProblemKind {
            pub const ALL: &[ProblemKind] = &[$(ProblemKind::$kind,)*];

            pub fn row(self) -> &'static ProblemRow {
                match self {
                    $(ProblemKind::$kind => &ProblemRow {
                        name: $name,
                        severity: $severity,
                        scope: $scope,
                        labels: &$labels,
                        delay: $delay,
                        check: $check,
                        title: $title,
                        advice: $advice,
                        command: $command,
                    },)*
                }
            }
        }
    };
}

kinds! {
    NoController = 0, "NoActiveController", Critical,
        Cluster, [], Alert(1), Fails("controllers"),
        "No controller is reachable",
        "Start controllers until a majority is running. Until then, clients use the current leaders, but the \
         cluster cannot elect leaders or change topics.",
        "weir cluster quorum";

    NoLeader = 1, "PartitionsWithoutLeader", Critical,
        Topic, [], Alert(1), Fails("partitions"),
        "Partitions have no leader",
        "Clients cannot write or read them. Start a broker that has an in-sync replica. Only if none can be \
         recovered, run `weir partition elect unclean TOPIC:PARTITION`, which can lose records.",
        "weir partition list --unavailable";

    UnderMinIsr = 2, "WritesRefused", Critical,
        Topic, [], Alert(1), Fails("partitions"),
        "Partitions reject writes with acks=all",
        "Too few replicas are in sync. Start the missing brokers. If they run, check that they can reach the \
         leader, and that their disks respond.",
        "weir partition list --under-min-isr";

    LogDirOffline = 3, "LogDirectoryFailed", Warning,
        Cluster, ["instance", "logDirectory"], Alert(0), Fails("offline-disks"),
        "Log directories are offline",
        "Other brokers lead their partitions. Repair or replace the disk, then restart the broker. Its log names \
         the error.",
        "weir cluster log-dirs";

    LogDirFull = 4, "DiskFull", Critical,
        Cluster, ["instance", "logDirectory"], Alert(1), Fails("full-disks"),
        "Disks are full and reject writes",
        "Expand the volume, remove other files from it, or shorten the retention with `weir config set topic TOPIC \
         retention.ms=MS`.",
        "weir cluster log-dirs --partitions";

    BrokerOffline = 5, "BrokerFenced", Warning,
        Cluster, ["broker"], Alert(5), Fails("brokers"),
        "Nodes are down",
        "Start the node, or check that it can reach the controllers. If it is lost, start a new node with the same \
         id and an empty disk. That restores its replicas and its vote. Or remove a broker without replicas with \
         `weir broker unregister ID`.",
        "weir broker list";

    UnderReplicated = 6, "ReplicasNotInSync", Warning,
        Topic, [], Alert(10), Fails("partitions"),
        "Replicas are not in sync",
        "Replicas catch up when their broker runs. If it does, check its disk, network and replication throttle.",
        "weir partition list --under-replicated";

    LogDirFillsUp = 7, "DiskFillsUp", Warning,
        Cluster, ["instance", "logDirectory"], Alert(60), Warns("filling-disks"),
        "Disks will be full within a day",
        "Expand the volume, shorten the retention of large topics, or move replicas with `weir cluster rebalance \
         --execute`.",
        "weir storage autoscaling";

    CertificateExpires = 8, "CertificateExpires", Warning,
        Cluster, ["instance", "subject", "listener", "store"], Alert(5), Warns("certificates"),
        "Certificates need renewal",
        "Replace the certificate's file within 30 days. Nodes load it without a restart. Remove authorities that \
         are no longer needed from the truststore.",
        "weir security certificate --help";

    MirrorFails = 9, "MirrorSourceUnreachable", Warning,
        Cluster, ["mirror"], Alert(5), Warns("mirrors"),
        "Mirrors cannot read their source",
        "Check the address and the credentials of the source cluster.",
        "weir mirror describe NAME";

    TransactionBlocks = 10, "TransactionBlocksConsumers", Warning,
        Topic, ["topic"], Alert(5), Warns("transactions"),
        "Open transactions block readers",
        "Consumers with read_committed wait until the transaction ends or times out. Check its application, and \
         abort it if its producer will not return.",
        "weir transaction find-hanging --all --topic=NAME";

    GroupBehind = 11, "ConsumerBehind", Warning,
        Group, ["consumergroup", "topic"], Alert(9), Warns("groups"),
        "Groups do not keep up",
        "Start, fix or add consumers. Delete an unused group with `weir group delete GROUP`.",
        "weir group lag --why NAME";

    TieringFails = 12, "TieredStorageFails", Warning,
        Topic, ["instance"], Alert(10), Warns("tiered-storage"),
        "Tiered storage fails",
        "Fix the cause that the error names. Brokers retry, and keep segments on their disks until they are \
         copied. Older records may be unreadable until then.",
        "weir topic describe NAME";

    VoterMissing = 13, "ControllerMissing", Warning,
        Cluster, ["controller"], Alert(5), Fails("controllers"),
        "Controllers are offline",
        "The quorum survives one failure fewer. Start the controller. If it is lost, start a new node with the \
         same id and an empty disk, which gets its vote.",
        "weir cluster quorum";

    LogDirStalled = 14, "LogDirectoryStalled", Warning,
        Cluster, ["instance", "logDirectory"], Alert(0), Fails("offline-disks"),
        "Disks do not respond",
        "Other in-sync replicas lead their partitions, if there are any. Check the disk or the mount. The replicas \
         catch up when it responds again.",
        "weir cluster log-dirs";

    LogDirFullSoon = 15, "DiskNearlyFull", Critical,
        Cluster, ["instance", "logDirectory"], Alert(5), Warns("filling-disks"),
        "Disks will be full within an hour",
        "Expand the volume, shorten the retention with `weir config set topic TOPIC retention.ms=MS`, or move \
         replicas with `weir cluster rebalance --execute`.",
        "weir cluster log-dirs --partitions";

    LogDirNearlyFull = 16, "DiskNearlyFull", Warning,
        Cluster, ["instance", "logDirectory"], List(5), Warns("filling-disks"),
        "Disks have less than a tenth left",
        "Expand the volume, shorten the retention with `weir config set topic TOPIC retention.ms=MS`, or move \
         replicas with `weir cluster rebalance --execute`.",
        "weir cluster log-dirs --partitions";

    FewInodes = 17, "DiskNearlyOutOfInodes", Warning,
        Cluster, ["instance", "logDirectory"], List(5), Warns("filling-disks"),
        "Disks have less than a tenth of their inodes left",
        "Each segment needs about four. Expand the volume, shorten the retention, or raise segment.ms and \
         segment.bytes of topics with many small segments.",
        "weir cluster log-dirs --partitions";

    VolumeCannotGrow = 18, "VolumeDoesNotGrow", Warning,
        Cluster, ["instance", "logDirectory"], Alert(10), Warns("filling-disks"),
        "Volumes need more space but cannot be expanded",
        "Fix the cause. The broker tries again after five minutes. `weir storage autoscaling --history` lists its \
         attempts.",
        "weir storage autoscaling";

    DamageFound = 19, "DiskDamagesRecords", Warning,
        Cluster, ["instance", "logDirectory"], Alert(0), Warns("damaged-records"),
        "Disks have damaged records",
        "The broker repairs them from another replica or the bucket. Check the disk, and look for more damage. \
         This problem ends when the node restarts.",
        "weir partition verify";

    DamageNotRepaired = 20, "DamagedRecordsNotRepaired", Critical,
        Cluster, ["instance", "logDirectory"], Alert(5), Fails("damaged-records"),
        "Damaged records are not repaired",
        "Consumers stop at them. Start any stopped replica, or give the offsets up with `weir partition \
         discard-damaged TOPIC:PARTITION --execute`.",
        "weir partition verify";

    CopiesDiffer = 21, "PartitionCopiesDiffer", Critical,
        Cluster, ["instance", "logDirectory"], Alert(5), Fails("damaged-records"),
        "Replicas differ from another copy",
        "Consumers may get other records after a leader election. Replace the wrong copy. This problem ends when a \
         comparison finds no difference.",
        "weir partition verify";

    StrayLogs = 22, "StrayLogs", Warning,
        Cluster, ["instance", "logDirectory"], Alert(1), Warns("stray-logs"),
        "Records were set aside",
        "No partition serves them, and they may be the only copy. Run `weir storage stray adopt LOG --execute` or \
         `weir storage stray discard LOG --execute`.",
        "weir storage stray list";

    RetentionPaused = 23, "RetentionPaused", Warning,
        Cluster, ["instance", "reason"], List(15), Warns("retention"),
        "Retention is paused",
        "The broker has a new disk, and the others have not confirmed its clock. Start the brokers that are down \
         or run `weir broker unregister ID`, and check the time synchronization.",
        "weir broker list";

    CompactionStuck = 24, "CompactionStuck", Warning,
        Cluster, ["instance"], Alert(30), Warns("compaction"),
        "Logs cannot be compacted",
        "They keep growing. The node logs the reason: a corrupt segment, or more keys than fit in the cleaner's \
         buffer. For the latter, run `weir config set broker default log.cleaner.dedupe.buffer.size=BYTES`.",
        "weir cluster log-dirs --partitions";

    HealingBlocked = 25, "HealingBlocked", Critical,
        Cluster, [], Alert(5), Warns("balancer"),
        "The balancer cannot heal the cluster",
        "Replicas are lost or a disk is filling up. Remove the obstacle, such as a missing broker or a lack of \
         disk space. The balancer then continues by itself.",
        "weir cluster balancer";

    RacksBroken = 26, "RackPlacementBroken", Warning,
        Cluster, [], List(60), Warns("balancer"),
        "Partitions are in too few racks",
        "The loss of one rack can stop their writes. Add a broker or disk space in the rack that lacks them. `weir \
         cluster rebalance` plans the repair.",
        "weir cluster balancer";

    BrokersSkewed = 27, "BrokersSkewed", Warning,
        Cluster, [], List(360), Warns("balancer"),
        "A broker is far from its share of the load",
        "Run `weir cluster rebalance --execute`, or set weir.balancer.mode=balance. If one partition causes the \
         skew, give its topic more partitions or better keys.",
        "weir cluster balancer";

    BrokerSlow = 28, "BrokerSlow", Warning,
        Cluster, [], Alert(15), Warns("balancer"),
        "A broker is much slower than the others",
        "Other brokers lead its partitions until it recovers. Check its disks, its CPU and its network.",
        "weir cluster balancer";

    GroupLosesData = 29, "ConsumerLosesData", Critical,
        Group, ["consumergroup"], Alert(0), Warns("groups"),
        "Groups are losing unread records",
        "Retention has deleted them, or will within an hour. Start or speed up the consumers. To gain time, run \
         `weir config set topic TOPIC retention.ms=MS`. Delete an unused group with `weir group delete GROUP`.",
        "weir group lag --why NAME";

    GroupsOmitted = 30, "ConsumersNotShown", Warning,
        Cluster, ["instance"], Alert(30), Warns("groups"),
        "Alerts do not cover all groups",
        "The broker has more committed offsets than it measures. Delete unused groups with `weir group delete \
         GROUP`.",
        "weir group lag";

    TransactionHangs = 31, "TransactionHanging", Critical,
        Topic, ["instance"], Alert(2), Warns("transactions"),
        "Transactions have outlived every time-out",
        "Compaction and read_committed consumers of their partitions have stopped. Start the coordinator if it is \
         offline, or end the transaction with `weir transaction abort`.",
        "weir transaction find-hanging";

    CertificateExpiresSoon = 32, "CertificateExpires", Critical,
        Cluster, ["instance", "subject", "listener", "store"], Alert(5), Warns("certificates"),
        "Certificates of nodes expire within three days",
        "Clients and other nodes will reject the connections. Replace the certificate's file. Nodes load it \
         without a restart.",
        "weir security certificate --help";

    ManyOpenFiles = 33, "OpenFilesNearLimit", Warning,
        Cluster, ["instance"], Alert(5), Warns("nodes"),
        "Nodes use most of their open files",
        "At the limit, requests fail and connections are refused. Raise LimitNOFILE of the service and restart the \
         node, or spread the partitions with `weir cluster rebalance --execute`.",
        "weir broker list";

    SlowProduce = 34, "SlowProduce", Warning,
        Cluster, ["instance"], List(10), Warns("nodes"),
        "The p99 latency of produce requests is above 500 ms",
        "The metrics of request times show whether the node waits for followers, or for its own disk and CPU.",
        "weir partition list --under-replicated";

    BucketBypassed = 35, "ReplicationBypassesBucket", Warning,
        Cluster, ["instance"], List(15), Warns("tiered-storage"),
        "Brokers replicate over the network instead of through the bucket",
        "Records are safe, but they cross zones. The store is slow or unavailable, or the broker lacks a \
         permission. Check the broker's log. For a store that is always slow, raise \
         weir.replication.bucket.timeout.ms.",
        "";

    StoreRequestsFail = 36, "ObjectStoreRequestsFail", Warning,
        Cluster, ["instance"], List(15), Warns("tiered-storage"),
        "More than a tenth of the requests to the object store fail",
        "The node logs the errors. Check the credentials, the network, and the rate limits of the store.",
        "";

    TieredSetAside = 37, "TieredRecordsSetAside", Warning,
        Topic, ["topic"], Alert(5), Warns("tiered-storage"),
        "The object store has records that consumers cannot read",
        "A leader lacks them, after an unclean election or a restore of old disks. Restore them with `weir topic \
         restore TOPIC --set-aside --as COPY`. Then delete them with `weir topic set-aside TOPIC --discard`.",
        "weir topic set-aside NAME";

    OnlyOnDisks = 38, "RecordsOnlyOnDisks", Warning,
        Topic, ["topic"], List(5), Warns("backups"),
        "Records are not in the object store within weir.remote.copy.max.delay.ms",
        "A restore would lack them. Fix the error of the store. An open transaction also stops the copy: see `weir \
         transaction find-hanging --all`.",
        "weir topic describe NAME";

    TieringBehind = 39, "TieredCopyFallsBehind", Warning,
        Topic, ["topic"], List(120), Warns("tiered-storage"),
        "Segments are written faster than they are copied",
        "They stay on disk until they are in the object store. Fix any error of the store. An open transaction \
         also stops the copy: see `weir transaction find-hanging --all`.",
        "weir topic describe NAME";

    BackupIsOld = 40, "BackupIsOld", Warning,
        Cluster, ["instance"], Alert(5), Warns("backups"),
        "The last backup is old",
        "A restore would lack the changes of topics, settings and offsets since then. The log of the broker has \
         the reason, in a line with \"cannot back up\". An open transaction also stops the backup of a compacted \
         topic: see `weir transaction find-hanging --all`.",
        "";

    MirrorStopped = 41, "MirrorStopped", Critical,
        Cluster, ["instance", "mirror", "topic", "partition"], Alert(1), Warns("mirrors"),
        "Mirrors have stopped copying partitions",
        "The source does not have the next records to copy. The command shows the offsets and the possible \
         actions.",
        "weir mirror describe NAME";

    MirrorBehind = 42, "MirrorBehind", Critical,
        Cluster, ["mirror"], List(2), Warns("mirrors"),
        "Mirrors may lack more than a minute of records",
        "They are lost if the source is lost now. Fix the cause that the command shows.",
        "weir mirror describe NAME";

    MirrorIncomplete = 43, "MirrorIncomplete", Warning,
        Cluster, ["mirror"], List(5), Warns("mirrors"),
        "Mirrors do not copy some topics, objects or group offsets",
        "The command names them, with the reasons.",
        "weir mirror describe NAME";

    PairUnconfirmed = 44, "PairUnconfirmed", Critical,
        Cluster, ["mirror"], Alert(0), Warns("pair"),
        "The primary accepts writes without a response of its partner",
        "If the partner was promoted, both clusters accept writes. Check the partner.",
        "weir mirror list";

    PartnerSilent = 45, "PairPartnerSilent", Warning,
        Cluster, ["mirror"], Alert(2), Warns("pair"),
        "Brokers do not reach the other cluster of the pair",
        "Check the link and the other cluster. A fail-over is never automatic.",
        "weir mirror list";

    PairWithoutRole = 46, "PairWithoutRole", Critical,
        Cluster, ["mirror", "state"], List(2), Warns("pair"),
        "This cluster of a pair neither accepts writes nor copies",
        "A deposed cluster needs `weir mirror rejoin`, and a waiting one its partner. Repeat an interrupted \
         command.",
        "weir mirror list";

    DeliveryStopped = 47, "DeliveryStopped", Critical,
        Delivery, ["delivery"], Alert(5), Warns("deliveries"),
        "Deliveries are failing",
        "Correct the cause. A delivery then continues by itself. Until then, its records wait in the topic for as \
         long as retention keeps them.",
        "weir delivery describe NAME";

    DeliveryRetries = 48, "DeliveryRetries", Warning,
        Delivery, ["delivery"], Alert(15), Warns("deliveries"),
        "Deliveries cannot reach their destination",
        "They retry, and continue when the outage ends. Check the destination.",
        "weir delivery describe NAME";

    DeliveryBehind = 49, "DeliveryBehind", Warning,
        Delivery, ["delivery"], Alert(5), Warns("deliveries"),
        "Deliveries do not keep up",
        "Resume a paused delivery. Otherwise check its destination, or give it more tasks. Retention waits for it \
         only for weir.delivery.retention.hold.ms.",
        "weir delivery describe NAME";

    DeadLetters = 50, "DeliveryHasDeadLetters", Warning,
        Delivery, ["delivery"], Alert(0), Warns("deliveries"),
        "Deliveries have rejected records",
        "They are in the dead-letter topic, with the reason in a header. Correct the cause. Then run `weir \
         delivery resend DELIVERY` or `weir delivery dismiss DELIVERY`.",
        "weir delivery describe NAME";

    DeadLettersWait = 51, "DeliveryDeadLettersWait", Warning,
        Delivery, ["delivery"], List(60), Warns("deliveries"),
        "Dead letters have waited for an hour",
        "`weir delivery resend DELIVERY` sends them again, and `weir delivery dismiss DELIVERY` marks them as \
         handled.",
        "weir delivery describe NAME";

    DeliveryRejectsMost = 52, "DeliveryRejectsMostRecords", Critical,
        Delivery, ["delivery"], Alert(5), Warns("deliveries"),
        "Deliveries have rejected most records of a batch",
        "The records or the destination may have changed. Correct the cause, and run `weir delivery resend \
         DELIVERY`.",
        "weir delivery describe NAME";

    DeliveryMaintenanceFails = 53, "DeliveryMaintenanceFails", Warning,
        Delivery, ["delivery"], Alert(30), Warns("deliveries"),
        "Deliveries cannot maintain their tables",
        "Records are still delivered, but small files and snapshots accumulate. Correct the cause.",
        "weir delivery describe NAME";

    DeliveryLostRecords = 54, "DeliveryLostRecords", Critical,
        Delivery, ["delivery"], Alert(0), Warns("deliveries"),
        "Records were deleted before their delivery",
        "If the topic is tiered, `weir topic restore TOPIC --expired --as COPY` brings them back within the grace \
         period. This problem ends after an hour.",
        "weir delivery describe NAME";

    GroupNeverCommits = 55, "ConsumerNeverCommits", Warning,
        Group, ["consumergroup"], Alert(9), Warns("groups"),
        "Groups have never committed, although records arrive",
        "Check whether the consumers are stuck at their first record. If they store their positions elsewhere, set \
         enable.auto.commit=true too, so that their lag can be measured.",
        "weir group describe NAME";

    DeliveryOverflows = 56, "DeliveryOverflows", Warning,
        Delivery, ["delivery"], Alert(0), Warns("deliveries"),
        "Deliveries have stored values in the overflow column",
        "Queries of the fields' own columns miss these values. The delivery's description names the fields and the \
         repair. `weir delivery dismiss DELIVERY` ends the problem.",
        "weir delivery describe NAME";
}
