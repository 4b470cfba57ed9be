//! The keys of the built-in clients, and those that are worth reading now.

use std::collections::{BTreeMap, VecDeque};

use host::Rng;
use seed::service::ProbeStage;
use seed::workload::Client;

use super::CreateCommand;

/// The number of keys of each kind that the readers choose from.
const RECENT_KEYS_MAX: usize = 16;

/// One of the keys that a client may write. They are read back in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum KeyId {
    /// A key that only this client overwrites.
    Own(u64),
    /// A key that all clients of the workload overwrite.
    Shared(u64),
    /// A key that is written only once.
    New(u64),
    /// Such a key, written by `APPEND`.
    Appended(u64),
    /// Such a key, written by `INCR`.
    Incremented(u64),
}

impl KeyId {
    pub fn created_with(command: CreateCommand, index: u64) -> KeyId {
        match command {
            CreateCommand::Set => KeyId::New(index),
            CreateCommand::Append => KeyId::Appended(index),
            CreateCommand::Incr => KeyId::Incremented(index),
        }
    }

    /// The fresh key of a new client. `keys` is the number of keys that the load overwrites.
    pub fn of_probe(keys: u64, stage: ProbeStage) -> KeyId {
        let offset = match stage {
            ProbeStage::AfterHeal => 0,
            ProbeStage::AfterReadBack => 1,
            ProbeStage::WithMinorityCutOff => 3,
        };
        KeyId::Own(keys.max(1) + offset)
    }

    /// A key that shows whether a write reaches another host. It is not part of the history.
    pub fn of_marker(keys: u64, number: u64) -> KeyId {
        KeyId::Own(keys.max(1) + if number == 0 { 2 } else { 3 + number })
    }

    pub fn name(self, client: &Client) -> String {
        let is_shared = matches!(self, KeyId::Shared(_));
        self.name_for(client.number - if is_shared { client.index } else { 0 })
    }

    /// The name of this key of the client with the 0-based number `owner`.
    pub fn name_for(self, owner: u64) -> String {
        let owner = owner + 1;
        match self {
            KeyId::Own(index) => format!("c{owner}-{index}"),
            KeyId::Shared(index) => format!("all{owner}-{index}"),
            KeyId::New(index) => format!("c{owner}-new{index}"),
            KeyId::Appended(index) => format!("c{owner}-append{index}"),
            KeyId::Incremented(index) => format!("c{owner}-incr{index}"),
        }
    }
}

/// The keys of the latest writes of all clients, oldest first.
#[derive(Default)]
pub(super) struct RecentKeys {
    acknowledged: VecDeque<String>,
    /// Such a write may take effect at any time, but must not vanish once it has been read.
    indeterminate: VecDeque<String>,
    /// When the outcome of such a write became unknown, until a later one is acknowledged.
    unsynced_since_ns: BTreeMap<String, u64>,
}

fn push_bounded(keys: &mut VecDeque<String>, key: String) {
    if keys.len() == RECENT_KEYS_MAX {
        keys.pop_front();
    }
    keys.push_back(key);
}

impl RecentKeys {
    pub fn add_acknowledged(&mut self, key: String, sent_ns: u64) {
        self.unsynced_since_ns.retain(|_, since_ns| *since_ns > sent_ns);
        push_bounded(&mut self.acknowledged, key);
    }

    pub fn add_indeterminate(&mut self, key: String, now_ns: u64) {
        self.unsynced_since_ns.insert(key.clone(), now_ns);
        push_bounded(&mut self.indeterminate, key);
    }

    /// Whether a restarted server may have recovered the key's value from the page cache. Few servers
    /// fsync what they recover, so it is durable only after the next acknowledged write.
    pub fn may_be_unsynced(&self, key: &str) -> bool {
        self.unsynced_since_ns.contains_key(key)
    }

    /// Mostly the latest write, which is the likeliest to be missing on a host, unless the load
    /// `is_quiet`.
    pub fn sample(&self, is_quiet: bool, rng: &mut Rng) -> Option<String> {
        let keys = match rng.below(4) {
            0 if !self.indeterminate.is_empty() => &self.indeterminate,
            2.. if !is_quiet => return self.acknowledged.back().cloned(),
            _ => &self.acknowledged,
        };
        keys.get(rng.below(keys.len().max(1) as u64) as usize).cloned()
    }
}
