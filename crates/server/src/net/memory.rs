//! Divides the memory for requests, and the memory for responses, among connections.
//!
//! Clients with less trust cannot use all memory. Each level of trust leaves a part to the levels above it. One
//! address or user never gets more than half of the limit of its level.

use quorate_controller::Principal;
use std::collections::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::net::IpAddr;

/// How much is known about a client. Higher levels can use more memory.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Trust {
    /// Not authenticated, at an unknown address.
    Stranger,
    /// Authenticated, or at the address of a registered broker.
    Known,
    /// At the address of a voter, or authenticated with the permission CLUSTER_ACTION.
    Quorum,
}

impl Trust {
    pub(super) const ALL: [Trust; 3] = [Trust::Stranger, Trust::Known, Trust::Quorum];
}

/// A client, by its address.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Holder {
    /// Its level of trust.
    pub trust: Trust,
    /// Its address. For an IPv6 client that is not a member of the cluster, its network.
    pub address: IpAddr,
    /// Its own address. The machines of one network take turns with each other.
    pub machine: IpAddr,
}

impl Holder {
    /// A client that counts by its own address.
    pub fn at(trust: Trust, address: IpAddr) -> Holder {
        Holder { trust, address, machine: address }
    }
}

/// How much of a budget a client can use. These are the levels of [`Trust`], and one for the responses to brokers.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Level {
    /// See [`Trust::Stranger`].
    Stranger,
    /// See [`Trust::Known`].
    Known,
    /// A node of the cluster that follows the log, and is no voter.
    Broker,
    /// See [`Trust::Quorum`].
    Quorum,
}

impl Level {
    pub(super) const ALL: [Level; 4] =
        [Level::Stranger, Level::Known, Level::Broker, Level::Quorum];

    /// The limit for this level and those below it together.
    fn part_of(self, max_bytes: usize) -> usize {
        match self {
            Level::Stranger => max_bytes / 2,
            Level::Known => max_bytes / 4 * 3,
            Level::Broker => max_bytes / 8 * 7,
            Level::Quorum => max_bytes,
        }
    }
}

/// Whose bytes count together.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Payer {
    /// See [`Holder::address`].
    Address(IpAddr),
    /// The hash of a principal, at any address.
    User(u64),
}

impl Payer {
    /// The payer for all addresses of this user.
    pub fn user(principal: &Principal) -> Payer {
        Payer::User(BuildHasherDefault::<DefaultHasher>::new().hash_one(&*principal.name))
    }
}

/// One client's part of a budget.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Account {
    /// How much it can use.
    pub level: Level,
    /// Who shares it.
    pub payer: Payer,
}

impl From<Holder> for Account {
    fn from(holder: Holder) -> Account {
        let level = match holder.trust {
            Trust::Stranger => Level::Stranger,
            Trust::Known => Level::Known,
            Trust::Quorum => Level::Quorum,
        };
        Account { level, payer: Payer::Address(holder.address) }
    }
}

/// Counts the bytes of each account.
#[derive(Debug)]
pub(super) struct Ledger {
    max_bytes: usize,
    by_level: [usize; Level::ALL.len()],
    by_account: HashMap<Account, usize>,
}

impl Ledger {
    /// A ledger for `max_bytes` in all.
    pub(super) fn new(max_bytes: usize) -> Ledger {
        Ledger { max_bytes, by_level: Default::default(), by_account: HashMap::new() }
    }

    /// How much an account can still take.
    pub(super) fn free(&self, account: Account) -> usize {
        let left = |level: Level| {
            // One response of each level may exceed its limit. That takes nothing from the levels above.
            let add = |held: usize, it: &Level| {
                (held + self.by_level[*it as usize]).min(it.part_of(self.max_bytes))
            };
            let held = Level::ALL[..=level as usize].iter().fold(0, add);
            level.part_of(self.max_bytes).saturating_sub(held)
        };
        let levels = Level::ALL.into_iter().filter(|it| *it >= account.level);
        let own = self.by_account.get(&account).copied().unwrap_or(0);
        let of_one = account.level.part_of(self.max_bytes) / 2;
        levels.map(left).min().unwrap_or(0).min(of_one.saturating_sub(own))
    }

    /// The bytes of all accounts.
    pub(super) fn held(&self) -> usize {
        self.by_level.iter().sum()
    }

    pub(super) fn add(&mut self, account: Account, bytes: usize) {
        self.by_level[account.level as usize] += bytes;
        *self.by_account.entry(account).or_default() += bytes;
    }

    pub(super) fn give_back(&mut self, account: Account, bytes: usize) {
        self.by_level[account.level as usize] -= bytes;
        if let Some(held) = self.by_account.get_mut(&account) {
            *held -= bytes;
            if *held == 0 {
                self.by_account.remove(&account);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn holder(level: Level, last: u8) -> Account {
        Account { level, payer: Payer::Address([10, 0, 0, last].into()) }
    }

    /// Takes all free memory.
    fn fill(ledger: &mut Ledger, holder: Account) -> usize {
        let free = ledger.free(holder);
        ledger.add(holder, free);
        free
    }

    #[test]
    fn each_level_leaves_a_part_to_those_above() {
        let mut ledger = Ledger::new(800);
        let all = |level| (0..50).map(|last| fill(&mut ledger, holder(level, last))).sum();
        let taken: [usize; 4] = Level::ALL.map(all);
        assert_eq!(taken, [400, 200, 100, 100]);
        assert_eq!((ledger.held(), ledger.free(holder(Level::Quorum, 99))), (800, 0));
    }

    #[test]
    fn excess_of_one_level_takes_nothing_from_those_above() {
        let mut ledger = Ledger::new(800);
        ledger.add(holder(Level::Known, 1), 900);
        assert_eq!(Level::ALL.map(|it| ledger.free(holder(it, 2))), [0, 0, 100, 200]);
    }

    #[test]
    fn one_address_leaves_half_to_others_and_what_it_returns_is_free() {
        let mut ledger = Ledger::new(800);
        let (greedy, other) = (holder(Level::Stranger, 1), holder(Level::Stranger, 2));
        assert_eq!([fill(&mut ledger, greedy), ledger.free(greedy)], [200, 0]);
        assert_eq!(ledger.free(other), 200);
        ledger.give_back(greedy, 200);
        assert_eq!((ledger.free(greedy), ledger.by_account.len()), (200, 0));
    }
}
