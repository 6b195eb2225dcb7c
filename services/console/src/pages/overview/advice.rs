//! The title and the remedy of each kind of problem.

use protocol::history::ProblemKind;

/// The texts for one kind of problem.
pub(super) struct Advice {
    pub(super) title: &'static str,
    pub(super) remedy: &'static str,
    /// `NAME` stands for the first topic, group, mirror or delivery. Empty if no command helps.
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

pub(super) const DELIVERIES_FAIL: Advice = Advice {
    title: "Deliveries are failing",
    remedy: "Correct the cause. A delivery then continues by itself. Until then, its records wait in the topic for as \
             long as retention keeps them.",
    command: "weir delivery describe NAME",
    button: None,
};

pub(super) const DELIVERY_PROBLEMS: Advice = Advice {
    title: "Deliveries have problems",
    remedy: "Correct the cause. Then send the dead letters again, or dismiss them.",
    command: "weir delivery describe NAME",
    button: None,
};

pub(super) const DELIVERIES_BEHIND: Advice = Advice {
    title: "Deliveries do not keep up",
    remedy: "Resume a paused delivery. Otherwise check its destination, or give it more tasks.",
    command: "weir delivery list",
    button: Some(("Show deliveries", "/deliveries")),
};

pub(super) const HEALING_BLOCKED: Advice = Advice {
    title: "The balancer cannot heal the cluster",
    remedy: "Remove the obstacle. The balancer then continues by itself.",
    command: "weir cluster balancer",
    button: Some(("Show the balancer", "/balancer")),
};

const NO_CONTROLLER: Advice = Advice {
    title: "No controller is reachable",
    remedy: "Start controllers until a majority is running. Until then, the cluster cannot elect leaders or \
             change topics.",
    command: "weir cluster quorum",
    button: None,
};

const NO_LEADER: Advice = Advice {
    title: "Partitions have no leader",
    remedy: "Start a broker that has an in-sync replica.",
    command: "",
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
    command: "weir cluster log-dirs",
    button: Some(("Show the largest topics", "/topics?sort=-size")),
};

const BROKER_OFFLINE: Advice = Advice {
    title: "Nodes are down",
    remedy: "Start the node. If it will not return, move its replicas to the other brokers.",
    command: "weir broker drain NAME",
    button: None,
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
    command: "weir transaction find-hanging --all --topic=NAME",
    button: Some(("Show transactions", "/transactions")),
};

const GROUP_BEHIND: Advice = Advice {
    title: "Groups do not keep up",
    remedy: "The page of a group shows the cause. Fix or add consumers.",
    command: "weir group lag --why NAME",
    button: None,
};

const TIERING_FAILS: Advice = Advice {
    title: "Tiered storage fails",
    remedy: "Fix the cause that the error names. Brokers retry, and keep segments on their disks until they \
             are copied. Older records may be unreadable until then.",
    command: "weir topic describe NAME",
    button: None,
};

pub(super) const ABSENT_VOTERS: Advice = Advice {
    title: "Controllers are offline or behind",
    remedy: "Start the controller. The cluster needs a majority of them.",
    command: "weir cluster quorum",
    button: None,
};

pub(super) const IDLE_GROUPS: Advice = Advice {
    title: "Groups without members have unread records",
    remedy: "Start the consumers of a group, or delete the group if it is no longer used.",
    command: "",
    button: None,
};

/// Replaces `NAME` in a command, so that a shell passes the name as one argument.
pub(super) fn filled_in(command: &str, name: &str) -> String {
    let is_plain =
        !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "._:-/,@".contains(c));
    let word = if is_plain { name.to_owned() } else { format!("'{}'", name.replace('\'', r"'\''")) };
    let looks_like_option = name.starts_with('-') && command.contains(" NAME");
    command.replacen("NAME", &if looks_like_option { format!("-- {word}") } else { word }, 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_stays_one_argument() {
        assert_eq!(filled_in("lag NAME", "a.b"), "lag a.b");
        assert_eq!(filled_in("lag NAME", "a'; $(b)"), r"lag 'a'\''; $(b)'");
        assert_eq!(filled_in("lag NAME", "--all"), "lag -- --all");
        assert_eq!(filled_in("find --topic=NAME", "-t"), "find --topic=-t");
    }
}
