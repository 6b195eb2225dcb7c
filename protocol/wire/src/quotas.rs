//! Limits the number and creation rate of connections: `max.connections`, `max.connections.per.ip` and its overrides,
//! `max.connection.creation.rate`, and the `connection_creation_rate` quota of an address.
//!
//!     at max.connections            not accepted: peers wait in the kernel's backlog, as in Kafka
//!     at max.connections.per.ip     accepted and closed immediately
//!     above the creation rate       the next one is accepted later
//!     above the address's rate      accepted, and served after a delay
//!
//! A listener can have its own number and rate, which apply in addition (KIP-402, KIP-612).
//!
//! Limits may change at any time. Lowering a limit does not close existing connections.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use host::{Instant, Mutex};
use protocol::Str;
use tokio::sync::Notify;

/// The maximum interval between two connections of an address, however low its rate is.
const TURN_APART_MAX: Duration = Duration::from_secs(60);
/// The maximum delay of a new connection.
const TURN_WAIT_MAX: Duration = Duration::from_secs(10);
/// When this many addresses are tracked, those without recent connections are removed.
const PACED_ADDRESSES_MAX: usize = 10_000;

/// Each limit corresponds to a Kafka config.
#[derive(Clone, Debug, PartialEq)]
pub struct ConnectionLimits {
    /// `max.connections`: the total for all listeners.
    pub connections_max: usize,
    /// `max.connections.per.ip`: applies to each address that is not in `overrides`.
    pub per_ip_max: usize,
    /// `max.connections.per.ip.overrides`
    pub overrides: BTreeMap<IpAddr, usize>,
    /// `max.connection.creation.rate`: new connections per second on all listeners. None is unlimited.
    pub created_per_second_max: Option<u32>,
    pub created_by_address: AddressRates,
    /// By the name of the listener.
    pub by_listener: BTreeMap<Str, ListenerLimits>,
}

/// The settings with the prefix `listener.name.NAME.`. None is unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ListenerLimits {
    /// `max.connections`
    pub connections_max: Option<u32>,
    /// `max.connection.creation.rate`
    pub created_per_second_max: Option<u32>,
}

/// The `connection_creation_rate` quotas: new connections per second from one address.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AddressRates {
    /// Applies to each address that is not in `named`. None is unlimited.
    pub default: Option<f64>,
    pub named: BTreeMap<IpAddr, f64>,
}

impl Default for ConnectionLimits {
    /// Only Weir's limit on the total number of connections applies.
    fn default() -> ConnectionLimits {
        ConnectionLimits {
            connections_max: protocol::bounds::CONNECTIONS_MAX,
            per_ip_max: usize::MAX,
            overrides: BTreeMap::new(),
            created_per_second_max: None,
            created_by_address: AddressRates::default(),
            by_listener: BTreeMap::new(),
        }
    }
}

/// Counts and limits the connections of all listeners of a node.
#[derive(Debug, Default)]
pub struct ConnectionQuotas {
    state: Mutex<State>,
    /// Notified when a slot is released or the limits change.
    changed: Notify,
}

#[derive(Debug, Default)]
struct State {
    limits: ConnectionLimits,
    count: usize,
    by_ip: BTreeMap<IpAddr, usize>,
    /// The arrival time that the newest connection would have at an even rate.
    paced: Instant,
    /// Like `paced`, for each address with a quota.
    paced_by_ip: BTreeMap<IpAddr, Instant>,
    by_listener: BTreeMap<Str, ListenerState>,
}

/// Like the fields of `State`, for one listener.
#[derive(Debug, Default)]
struct ListenerState {
    count: usize,
    paced: Instant,
}

impl State {
    fn of_listener(&mut self, name: &Str) -> (ListenerLimits, &mut ListenerState) {
        let limits = self.limits.by_listener.get(name).copied().unwrap_or_default();
        (limits, self.by_listener.entry(name.clone()).or_default())
    }
}

/// Records a new connection in `paced`, and returns the delay before the next one.
fn delay(paced: &mut Instant, per_second_max: Option<u32>, now: Instant) -> Duration {
    let Some(per_second) = per_second_max else { return Duration::ZERO };
    let Some(apart) = Duration::from_secs(1).checked_div(per_second) else {
        // The rate is 0. Kafka then accepts no connections until the limit changes.
        return Duration::from_secs(1);
    };
    *paced = (*paced).max(now) + apart;
    (*paced - now).saturating_sub(Duration::from_secs(1))
}

impl ConnectionQuotas {
    pub fn new(limits: ConnectionLimits) -> Arc<ConnectionQuotas> {
        let state = State { limits, ..State::default() };
        Arc::new(ConnectionQuotas { state: Mutex::new(state), changed: Notify::new() })
    }

    /// Limits only the total number of connections.
    pub fn unlimited() -> Arc<ConnectionQuotas> {
        Arc::default()
    }

    pub fn set_limits(&self, limits: ConnectionLimits) {
        self.state.lock().limits = limits;
        self.changed.notify_waiters();
    }

    /// Connections of all listeners.
    pub fn count(&self) -> usize {
        self.state.lock().count
    }

    /// Waits until a listener may accept another connection. Only its own limit applies to a protected listener, because
    /// clients must not keep brokers from reaching each other.
    ///
    /// Cancellation is safe: nothing is counted before it returns.
    pub(crate) async fn slot(self: &Arc<Self>, listener: &Str, is_protected: bool) -> Slot {
        loop {
            let mut changed = std::pin::pin!(self.changed.notified());
            changed.as_mut().enable();
            {
                let mut state = self.state.lock();
                let has_room = is_protected || state.count < state.limits.connections_max;
                let (limits, own) = state.of_listener(listener);
                if has_room && limits.connections_max.is_none_or(|max| own.count < max as usize) {
                    own.count += 1;
                    state.count += 1;
                    return Slot { quotas: Arc::clone(self), listener: listener.clone() };
                }
            }
            changed.await;
        }
    }

    /// Counts an accepted connection; None if its address has too many.
    pub(crate) fn admit(self: &Arc<Self>, ip: IpAddr, slot: Slot) -> Option<Admitted> {
        let mut state = self.state.lock();
        let max = state.limits.overrides.get(&ip).copied().unwrap_or(state.limits.per_ip_max);
        let count = state.by_ip.entry(ip).or_insert(0);
        if *count >= max {
            if *count == 0 {
                state.by_ip.remove(&ip);
            }
            return None;
        }
        *count += 1;
        drop(state);
        Some(Admitted { ip, slot })
    }

    /// Records a new connection and returns the delay before the next accept. Allows a burst of one second's quota.
    pub(crate) fn pace(&self, listener: &Str, is_protected: bool, now: Instant) -> Duration {
        let state = &mut *self.state.lock();
        let of_all = if is_protected {
            Duration::ZERO
        } else {
            delay(&mut state.paced, state.limits.created_per_second_max, now)
        };
        let (limits, own) = state.of_listener(listener);
        of_all.max(delay(&mut own.paced, limits.created_per_second_max, now))
    }

    /// Records a new connection from an address and returns its delay, or None if the delay would be too long.
    pub(crate) fn pace_address(&self, ip: IpAddr, now: Instant) -> Option<Duration> {
        let mut state = self.state.lock();
        let rates = &state.limits.created_by_address;
        let Some(rate) = rates.named.get(&ip).copied().or(rates.default) else { return Some(Duration::ZERO) };
        let apart = Duration::try_from_secs_f64(rate.recip()).unwrap_or(TURN_APART_MAX).min(TURN_APART_MAX);
        if state.paced_by_ip.len() >= PACED_ADDRESSES_MAX {
            state.paced_by_ip.retain(|_, paced| *paced > now);
        }
        let paced = state.paced_by_ip.entry(ip).or_default();
        let turn = (*paced).max(now) + apart;
        let wait = (turn - now).saturating_sub(apart.max(Duration::from_secs(1)));
        if wait > TURN_WAIT_MAX {
            return None;
        }
        *paced = turn;
        Some(wait)
    }
}

/// A reservation that counts against `max.connections`.
#[derive(Debug)]
pub(crate) struct Slot {
    quotas: Arc<ConnectionQuotas>,
    listener: Str,
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut state = self.quotas.state.lock();
        state.count -= 1;
        state.of_listener(&self.listener).1.count -= 1;
        drop(state);
        self.quotas.changed.notify_waiters();
    }
}

/// A counted connection.
#[derive(Debug)]
pub(crate) struct Admitted {
    ip: IpAddr,
    slot: Slot,
}

impl Drop for Admitted {
    fn drop(&mut self) {
        let mut state = self.slot.quotas.state.lock();
        let count = state.by_ip.get_mut(&self.ip).expect("it was counted");
        *count -= 1;
        if *count == 0 {
            state.by_ip.remove(&self.ip);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_above_the_rate_wait_after_a_burst_of_one_second() {
        let limits = ConnectionLimits { created_per_second_max: Some(10), ..ConnectionLimits::default() };
        let quotas = ConnectionQuotas::new(limits);
        let now = Instant::from_start(Duration::from_secs(100));
        let waits: Vec<u128> =
            (0..12).map(|_| quotas.pace(&Str::default(), false, now).as_millis()).collect();
        assert_eq!(waits, [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 100, 200]);
        assert_eq!(
            quotas.pace(&Str::default(), true, now),
            Duration::ZERO,
            "the listener for brokers is exempt"
        );
        assert_eq!(quotas.pace(&Str::default(), false, now + Duration::from_secs(60)), Duration::ZERO);
        quotas.set_limits(ConnectionLimits::default());
        assert_eq!(quotas.pace(&Str::default(), false, now), Duration::ZERO);
    }

    #[test]
    fn an_address_that_makes_too_many_connections_waits_for_its_turn_and_others_do_not() {
        let [named, other] = [[10, 0, 0, 1], [10, 0, 0, 2]].map(IpAddr::from);
        let created_by_address = AddressRates { default: None, named: [(named, 2.0)].into() };
        let quotas = ConnectionQuotas::new(ConnectionLimits { created_by_address, ..Default::default() });
        let now = Instant::from_start(Duration::from_secs(100));
        let wait = |ip, now| quotas.pace_address(ip, now).map(|wait| wait.as_millis());
        let waits: Vec<_> = (0..4).map(|_| wait(named, now)).collect();
        assert_eq!(waits, [Some(0), Some(0), Some(500), Some(1000)]);
        assert_eq!(wait(other, now), Some(0));
        assert_eq!(wait(named, now + Duration::from_secs(9)), Some(0));
    }

    #[test]
    fn a_rate_of_zero_admits_an_occasional_connection() {
        let created_by_address = AddressRates { default: Some(0.0), named: BTreeMap::new() };
        let quotas = ConnectionQuotas::new(ConnectionLimits { created_by_address, ..Default::default() });
        let (ip, now) = (IpAddr::from([10, 0, 0, 1]), Instant::from_start(Duration::from_secs(100)));
        let is_in = |later| quotas.pace_address(ip, now + Duration::from_secs(later)).is_some();
        assert_eq!([0, 0, 30, 60].map(is_in), [true, false, false, true]);
    }

    #[test]
    fn the_rate_of_a_listener_does_not_delay_other_listeners() {
        let (public, inner, now) = (Str::from("PUBLIC"), Str::from("INNER"), Instant::default());
        let own = ListenerLimits { created_per_second_max: Some(2), ..Default::default() };
        let by_listener = [(public.clone(), own)].into();
        let quotas = ConnectionQuotas::new(ConnectionLimits { by_listener, ..Default::default() });
        assert_eq!([(); 4].map(|()| quotas.pace(&public, false, now).as_millis()), [0, 0, 500, 1000]);
        assert_eq!([(); 4].map(|()| quotas.pace(&inner, false, now).as_millis()), [0; 4]);
    }
}
