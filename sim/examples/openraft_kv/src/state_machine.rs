//! A map in memory. It has no snapshots, so openraft replays the whole log after a restart.

use std::collections::BTreeMap;
use std::io::Cursor;
use std::sync::{Arc, Mutex};

use openraft::storage::RaftStateMachine;
use openraft::{BasicNode, EntryPayload, RaftSnapshotBuilder, Snapshot, SnapshotMeta};
use serde::{Deserialize, Serialize};

use crate::{Entry, LogId, StorageResult, Types};

type Membership = openraft::StoredMembership<u64, BasicNode>;
type SnapshotData = Box<Cursor<Vec<u8>>>;

/// The request of a write, and its entry in the log.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Put {
    pub key: String,
    pub value: String,
}

#[derive(Default)]
struct State {
    applied: Option<LogId>,
    membership: Membership,
    map: BTreeMap<String, String>,
}

impl State {
    fn apply(&mut self, entry: Entry) {
        self.applied = Some(entry.log_id);
        match entry.payload {
            EntryPayload::Blank => {}
            EntryPayload::Normal(Put { key, value }) => drop(self.map.insert(key, value)),
            EntryPayload::Membership(new) => self.membership = Membership::new(self.applied, new),
        }
    }
}

#[derive(Clone, Default)]
pub(crate) struct StateMachine(Arc<Mutex<State>>);

impl StateMachine {
    pub fn get(&self, key: &str) -> Option<String> {
        self.0.lock().unwrap().map.get(key).cloned()
    }
}

impl RaftStateMachine<Types> for StateMachine {
    type SnapshotBuilder = StateMachine;

    async fn applied_state(&mut self) -> StorageResult<(Option<LogId>, Membership)> {
        let state = self.0.lock().unwrap();
        Ok((state.applied, state.membership.clone()))
    }

    async fn apply<I: IntoIterator<Item = Entry>>(&mut self, entries: I) -> StorageResult<Vec<()>> {
        let mut state = self.0.lock().unwrap();
        Ok(entries.into_iter().map(|entry| state.apply(entry)).collect())
    }

    async fn get_current_snapshot(&mut self) -> StorageResult<Option<Snapshot<Types>>> {
        Ok(None)
    }

    async fn get_snapshot_builder(&mut self) -> StateMachine {
        self.clone()
    }

    async fn begin_receiving_snapshot(&mut self) -> StorageResult<SnapshotData> {
        unreachable!("snapshots are disabled")
    }

    async fn install_snapshot(
        &mut self,
        _: &SnapshotMeta<u64, BasicNode>,
        _: SnapshotData,
    ) -> StorageResult<()> {
        unreachable!("snapshots are disabled")
    }
}

impl RaftSnapshotBuilder<Types> for StateMachine {
    async fn build_snapshot(&mut self) -> StorageResult<Snapshot<Types>> {
        unreachable!("snapshots are disabled")
    }
}
