//! The kinds of faults to inject. A seed selects among them.

use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use tests::random::Random;

use super::cluster::{Cluster, PARTITIONS};
use super::network::Direction;
use super::server::{Role, Server};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    KillLeader,
    KillController,
    KillActiveController,
    Pause,
    /// Power is lost by one node, by two brokers at the same moment.
    PowerCut,
    PowerCutOfTwo,
    /// A disk that fails every operation with EIO while the process keeps running.
    FailingDisk,
    FailingDiskOfController,
    /// A disk that accepts writes and fails syncs with EIO.
    FailingSync,
    FailingSyncOfController,
    FullDisk,
    /// So little space that producers must wait. No node may exit for that.
    ShortDisk,
    Isolate,
    IsolateOneWay,
    /// Some links of one node.
    IsolatePartly,
    /// A fifth of all packets that nodes are sent.
    Loss,
    /// A node comes back after kill -9 with a clock that is ten minutes off.
    WrongClock,
    /// A clean shutdown, as in a rolling restart.
    Restart,
}

const ALL: [Kind; 18] = [
    Kind::Restart,
    Kind::KillLeader,
    Kind::KillController,
    Kind::KillActiveController,
    Kind::Pause,
    Kind::PowerCut,
    Kind::PowerCutOfTwo,
    Kind::FailingDisk,
    Kind::FailingDiskOfController,
    Kind::FailingSync,
    Kind::FailingSyncOfController,
    Kind::FullDisk,
    Kind::ShortDisk,
    Kind::Isolate,
    Kind::IsolateOneWay,
    Kind::IsolatePartly,
    Kind::Loss,
    Kind::WrongClock,
];

/// The kinds that differ most: a bounded run deals one of each row.
const BOUNDED: [&[Kind]; 8] = [
    &[Kind::KillLeader],
    &[Kind::KillActiveController],
    &[Kind::Pause],
    &[Kind::PowerCutOfTwo],
    &[Kind::FailingDisk, Kind::FailingSync],
    &[Kind::IsolateOneWay],
    &[Kind::IsolatePartly, Kind::Isolate],
    &[Kind::WrongClock],
];

impl Kind {
    /// What of the machine it needs, as `Cluster::lacks` names it.
    fn needs(self) -> Option<&'static str> {
        match self {
            Kind::KillLeader
            | Kind::KillController
            | Kind::KillActiveController
            | Kind::Pause
            | Kind::Restart => None,
            Kind::PowerCut | Kind::PowerCutOfTwo => Some("disks"),
            Kind::FailingDisk | Kind::FailingDiskOfController => Some("disks"),
            Kind::FullDisk | Kind::ShortDisk => Some("disks"),
            Kind::FailingSync | Kind::FailingSyncOfController => Some("failing syncs"),
            Kind::Isolate | Kind::IsolateOneWay | Kind::IsolatePartly | Kind::Loss => Some("cut links"),
            Kind::WrongClock => Some("wrong clocks"),
        }
    }

    /// Whom it meets; None: any node.
    fn role(self) -> Option<Role> {
        match self {
            Kind::KillLeader | Kind::PowerCutOfTwo | Kind::ShortDisk => Some(Role::Broker),
            Kind::FailingDisk | Kind::FailingSync => Some(Role::Broker),
            Kind::KillController | Kind::KillActiveController => Some(Role::Controller),
            Kind::FailingDiskOfController | Kind::FailingSyncOfController => Some(Role::Controller),
            _ => None,
        }
    }
}

/// Deals every kind that it has once before it deals one again.
pub(crate) struct Deck {
    able: Vec<Kind>,
    left: Vec<Kind>,
}

impl Deck {
    /// Of what this machine can do: all kinds, or those of a bounded run. `FAULTS_KINDS` chooses others by name.
    pub(crate) fn new(cluster: &Cluster, is_bounded: bool, random: &mut Random) -> Deck {
        let chosen = std::env::var("FAULTS_KINDS").ok().filter(|chosen| !chosen.is_empty());
        let mut able: Vec<Kind> = match chosen {
            Some(chosen) => {
                let is_chosen = |kind: &Kind| chosen.split(',').any(|name| name == format!("{kind:?}"));
                ALL.into_iter().filter(is_chosen).collect()
            }
            None if is_bounded => BOUNDED.map(|row| random.one_of(row)).into(),
            None => ALL.into(),
        };
        able.retain(|kind| kind.needs().is_none_or(|what| !cluster.lacks.contains_key(what)));
        Deck { able, left: Vec::new() }
    }

    pub(crate) fn deal(&mut self, random: &mut Random) -> Kind {
        if self.left.is_empty() {
            self.left.clone_from(&self.able);
            random.shuffle(&mut self.left);
        }
        self.left.pop().expect("a kind that this machine can do")
    }
}

/// Half of what Weir keeps in reserve on such a disk.
const SHORT_BYTES: i64 = 12 << 20;

/// Does it, and says what was done to whom.
pub(crate) fn inject(kind: Kind, cluster: &mut Cluster, random: &mut Random) -> String {
    // Skip nodes that are already down or paused.
    let is_met = |s: &mut Server| kind.role().is_none_or(|role| s.roles.contains(&role)) && s.is_free();
    let mut whom: Vec<i32> =
        cluster.servers.values_mut().filter_map(|server| is_met(server).then_some(server.id)).collect();
    random.shuffle(&mut whom);
    let Some(&id) = whom.first() else { return format!("nobody is left for {kind:?}") };
    let name = cluster.servers[&id].name();
    match kind {
        Kind::KillController => {
            server(cluster, id).kill();
            format!("kill -9 of {name}")
        }
        Kind::KillLeader | Kind::KillActiveController => kill_who_leads(kind, cluster, &whom, random),
        Kind::Restart => {
            server(cluster, id).terminate();
            format!("SIGTERM of {name}")
        }
        Kind::Pause => {
            server(cluster, id).pause();
            format!("SIGSTOP of {name}")
        }
        Kind::PowerCut | Kind::PowerCutOfTwo => {
            let count = if kind == Kind::PowerCut { 1 } else { 2 };
            whom.truncate(count);
            power_cut(cluster, &whom);
            format!("power cut of {whom:?} at once")
        }
        Kind::FailingSync | Kind::FailingSyncOfController => {
            server(cluster, id).fail_syncs();
            format!("failing syncs of {name}, power lost later")
        }
        Kind::FailingDisk | Kind::FailingDiskOfController | Kind::FullDisk | Kind::ShortDisk => {
            break_disk(kind, server(cluster, id))
        }
        Kind::WrongClock => {
            let server = server(cluster, id);
            server.kill();
            server.clock_off_s = random.one_of(&[-600, 600]);
            server.start();
            format!("kill -9 of {name}, back with its clock {:+} s off", server.clock_off_s)
        }
        Kind::Isolate | Kind::IsolateOneWay | Kind::IsolatePartly | Kind::Loss => {
            cut(kind, cluster, id, random)
        }
    }
}

/// kill -9 of the leader or the active controller; of any node if it is unknown.
fn kill_who_leads(kind: Kind, cluster: &mut Cluster, whom: &[i32], random: &mut Random) -> String {
    let (leads, part) = if kind == Kind::KillActiveController {
        (cluster.active_controller(), "the active controller".to_owned())
    } else {
        let partition = random.below(PARTITIONS as usize) as i32;
        (cluster.leader(partition), format!("the leader of partition {partition}"))
    };
    let known = leads.filter(|id| whom.contains(id));
    let id = known.unwrap_or(whom[0]);
    server(cluster, id).kill();
    let name = cluster.servers[&id].name();
    match known {
        Some(_) => format!("kill -9 of {name}, {part}"),
        None => format!("kill -9 of {name}; {part} is not known, or had its share"),
    }
}

fn break_disk(kind: Kind, server: &mut Server) -> String {
    let name = server.name();
    let disk = server.disk.as_ref().expect("the kind needs it");
    match kind {
        Kind::FullDisk => {
            disk.fill(0);
            server.may_end = true;
            format!("full disk of {name}")
        }
        Kind::ShortDisk => {
            disk.fill(SHORT_BYTES);
            format!("room on the disk of {name} is short")
        }
        _ => {
            disk.power_off();
            (server.is_dark, server.may_end) = (true, true);
            format!("failing disk (EIO) of {name}")
        }
    }
}

fn server(cluster: &mut Cluster, id: i32) -> &mut Server {
    cluster.servers.get_mut(&id).expect("it is one of ours")
}

/// All of them, before any has time to notice the others.
pub(crate) fn power_cut(cluster: &mut Cluster, whom: &[i32]) {
    for id in whom {
        server(cluster, *id).disk.as_ref().expect("the kind needs it").power_off();
    }
    for id in whom {
        let server = server(cluster, *id);
        server.is_dark = true;
        server.kill();
    }
}

fn cut(kind: Kind, cluster: &Cluster, id: i32, random: &mut Random) -> String {
    let network = cluster.network.as_ref().expect("the kind needs it");
    let name = cluster.servers[&id].name();
    let both = [Direction::In, Direction::Out];
    let is_reached = || {
        let address: SocketAddr = cluster.address(id).parse().expect("an address of ours");
        TcpStream::connect_timeout(&address, Duration::from_millis(300)).is_ok()
    };
    match kind {
        Kind::Isolate => {
            network.isolate(id, &both);
            assert!(!is_reached(), "{name} is cut off, and answers");
            format!("{name} cut off")
        }
        Kind::IsolateOneWay => {
            let direction = random.one_of(&both);
            network.isolate(id, &[direction]);
            assert!(!is_reached(), "{name} is cut off one way, and answers");
            format!(
                "{name} {}",
                if direction == Direction::In { "hears nobody" } else { "is heard by nobody" }
            )
        }
        Kind::IsolatePartly => {
            let mut others: Vec<i32> = cluster.servers.keys().copied().filter(|other| *other != id).collect();
            random.shuffle(&mut others);
            others.truncate(1 + random.below(3));
            others.iter().for_each(|other| network.cut(id, *other));
            format!("{name} cut off from {others:?}, seen by all others and by clients")
        }
        _ => {
            cluster.servers.keys().for_each(|id| network.lose(*id, "0.2"));
            "a fifth of all packets to nodes lost".to_owned()
        }
    }
}

#[test]
fn a_deck_deals_each_kind_once_a_round() {
    let (mut deck, mut random) = (Deck { able: ALL.to_vec(), left: Vec::new() }, Random::new(7));
    for _ in 0..2 {
        let dealt: Vec<Kind> = ALL.iter().map(|_| deck.deal(&mut random)).collect();
        assert!(ALL.iter().all(|kind| dealt.contains(kind)), "{dealt:?}");
    }
}
