//! The title and the remedy of each kind of problem.

use protocol::history::ProblemKind;

/// The texts for one kind of problem.
pub(super) struct Advice {
    pub(super) title: &'static str,
    pub(super) remedy: &'static str,
    pub(super) command: &'static str,
    /// The label and path of the page that helps.
    pub(super) button: Option<(&'static str, &'static str)>,
}

pub(super) fn advice(kind: ProblemKind) -> Advice {
    match kind {
        ProblemKind::NoController => NO_CONTROLLER,
        ProblemKind::NoLeader => NO_LEADER,
        ProblemKind::UnderMinIsr => UNDER_MIN_ISR,
        ProblemKind::LogDirOffline => LOG_DIR_OFFLINE,
        ProblemKind::LogDirFull => LOG_DIR_FULL,
        ProblemKind::BrokerOffline => BROKER_OFFLINE,
        ProblemKind::UnderReplicated => UNDER_REPLICATED,
        ProblemKind::LogDirFillsUp => LOG_DIR_FILLS_UP,
        ProblemKind::CertificateExpires => CERTIFICATE_EXPIRES,
        ProblemKind::MirrorFails => MIRROR_FAILS,
        ProblemKind::TransactionBlocks => TRANSACTION_BLOCKS,
        ProblemKind::GroupBehind => GROUP_BEHIND,
        ProblemKind::TieringFails => TIERING_FAILS,
    }
}

const NO_CONTROLLER: Advice = Advice {
    title: "No controller is reachable",
    remedy: "Start controllers until a majority is running. Until then, the cluster cannot elect leaders or \
             change topics.",
    command: "weir cluster quorum",
    button: None,
};

const NO_LEADER: Advice = Advice {
    title: "Partitions have no leader",
    remedy: "Start a broker that has an in-sync replica. If none can be recovered, this command elects \
             another replica, which can lose records:",
    command: "weir partition elect unclean TOPIC:PARTITION",
    button: None,
};

const UNDER_MIN_ISR: Advice = Advice {
    title: "Partitions reject writes with acks=all",
    remedy: "Too few replicas are in sync. Start the missing brokers.",
    command: "weir partition list --under-min-isr",
    button: None,
};

const LOG_DIR_OFFLINE: Advice = Advice {
    title: "Log directories are offline",
    remedy: "Repair or replace the disk, then restart the broker. Its log names the error.",
    command: "weir cluster log-dirs",
    button: None,
};

const LOG_DIR_FULL: Advice = Advice {
    title: "Disks are full and reject writes",
    remedy: "Expand the volume, shorten the retention of large topics, or delete records.",
    command: "weir config set topic TOPIC retention.ms=3600000 --dry-run",
    button: Some(("Show the largest topics", "/topics?sort=-size")),
};

const BROKER_OFFLINE: Advice = Advice {
    title: "Brokers are offline",
    remedy: "Start the broker. If it will not return, move its replicas to the others.",
    command: "weir broker drain ID",
    button: Some(("Drain a broker", "/brokers")),
};

const UNDER_REPLICATED: Advice = Advice {
    title: "Replicas are not in sync",
    remedy: "Replicas catch up when their broker runs. If it does, check its disk, network and replication \
             throttle.",
    command: "weir partition list --under-replicated",
    button: None,
};

const LOG_DIR_FILLS_UP: Advice = Advice {
    title: "Disks will be full within a day",
    remedy: "Expand the volume, shorten the retention of large topics, or move replicas to emptier brokers.",
    command: "weir cluster rebalance",
    button: Some(("Rebalance", "/brokers")),
};

const CERTIFICATE_EXPIRES: Advice = Advice {
    title: "Certificates need renewal",
    remedy: "Replace the certificate's file. Nodes load it without a restart.",
    command: "weir security certificate DIR node --host HOST --out FILE",
    button: None,
};

const MIRROR_FAILS: Advice = Advice {
    title: "Mirrors cannot read their source",
    remedy: "Check the address and the credentials of the source cluster.",
    command: "weir mirror describe NAME",
    button: Some(("Show mirrors", "/mirrors")),
};

const TRANSACTION_BLOCKS: Advice = Advice {
    title: "Open transactions block readers",
    remedy: "Consumers with read_committed wait until the transaction ends. Abort it if its producer will \
             not return.",
    command: "weir transaction abort TRANSACTIONAL_ID",
    button: Some(("Show transactions", "/transactions")),
};

const GROUP_BEHIND: Advice = Advice {
    title: "Groups do not keep up",
    remedy: "The page of a group shows the cause. Start or add consumers, or delete a group that is no \
             longer used.",
    command: "weir group lag NAME --why",
    button: None,
};

const TIERING_FAILS: Advice = Advice {
    title: "Tiered storage fails",
    remedy: "Fix the cause that the error names. Brokers retry, and keep segments on their disks until they \
             are copied. Older records may be unreadable until then.",
    command: "weir topic describe TOPIC",
    button: None,
};

pub(super) const ABSENT_VOTERS: Advice = Advice {
    title: "Controllers are offline or behind",
    remedy: "Start the controller. The cluster needs a majority of them.",
    command: "weir cluster quorum",
    button: None,
};
