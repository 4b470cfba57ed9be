//! The traits of openraft 0.9.

use std::error::Error;
use std::fmt::Debug;
use std::io::Cursor;
use std::ops::RangeBounds;

use openraft::error::{InstallSnapshotError, RPCError, RaftError, RemoteError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    VoteRequest, VoteResponse,
};
use openraft::storage::{LogFlushed, RaftLogStorage, RaftStateMachine};
use openraft::{
    BasicNode, Config, LogState, RaftLogReader, RaftNetwork, RaftNetworkFactory,
    RaftSnapshotBuilder, Snapshot, StorageError, StorageIOError,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::log::{Log, Record};
use crate::resp;
use crate::rpc::{Network, Peer};
use crate::state_machine::{Command, Image, StateMachine};

openraft::declare_raft_types!(pub Types: D = Command, R = bool);

pub type Raft = openraft::Raft<Types>;
pub type Entry = openraft::Entry<Types>;
pub type LogId = openraft::LogId<u64>;
pub type Vote = openraft::Vote<u64>;
pub type SnapshotMeta = openraft::SnapshotMeta<u64, BasicNode>;
pub type StoredMembership = openraft::StoredMembership<u64, BasicNode>;
type SnapshotData = Box<Cursor<Vec<u8>>>;
type StorageResult<T> = Result<T, StorageError<u64>>;
type RpcResult<T, E = RaftError<u64>> = Result<T, RPCError<u64, BasicNode, E>>;

pub fn adjust(config: Config) -> Config {
    config
}

pub fn snapshot_meta(last_log_id: Option<LogId>, membership: StoredMembership) -> SnapshotMeta {
    let snapshot_id = format!("{:x}", fastrand::u64(..));
    SnapshotMeta { last_log_id, last_membership: membership, snapshot_id }
}

pub async fn read_index(raft: &Raft) -> resp::Result<Option<u64>> {
    Ok(raft.ensure_linearizable().await?.map(|log_id| log_id.index))
}

/// This API has no transfer. Instead, `successor` campaigns if it is this member and a follower.
pub async fn transfer_leadership(raft: &Raft, successor: u64) -> resp::Result<()> {
    let metrics = raft.metrics().borrow().clone();
    if metrics.id == successor && metrics.state.is_follower() {
        raft.trigger().elect().await?;
    }
    Ok(())
}

#[derive(Serialize, Deserialize)]
pub enum Message {
    AppendEntries(AppendEntriesRequest<Types>),
    Vote(VoteRequest<u64>),
    InstallSnapshot(InstallSnapshotRequest<Types>),
}

pub async fn handle(raft: &Raft, message: Message) -> serde_json::Result<String> {
    use serde_json::to_string;
    match message {
        Message::AppendEntries(request) => to_string(&raft.append_entries(request).await),
        Message::Vote(request) => to_string(&raft.vote(request).await),
        Message::InstallSnapshot(request) => to_string(&raft.install_snapshot(request).await),
    }
}

async fn call<T, E>(peer: &Peer, message: Message, option: RPCOption) -> RpcResult<T, E>
where
    T: DeserializeOwned,
    E: DeserializeOwned + Error,
{
    let response = peer.call_raft::<Result<T, E>>(message, option.hard_ttl()).await;
    let response = response.map_err(|error| RPCError::Unreachable(Unreachable::new(&error)))?;
    response.map_err(|error| RPCError::RemoteError(RemoteError::new(peer.id, error)))
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, _: &BasicNode) -> Peer {
        self.peer(target).clone()
    }
}

impl RaftNetwork<Types> for Peer {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> RpcResult<AppendEntriesResponse<u64>> {
        call(self, Message::AppendEntries(request), option).await
    }

    async fn vote(
        &mut self,
        request: VoteRequest<u64>,
        option: RPCOption,
    ) -> RpcResult<VoteResponse<u64>> {
        call(self, Message::Vote(request), option).await
    }

    async fn install_snapshot(
        &mut self,
        request: InstallSnapshotRequest<Types>,
        option: RPCOption,
    ) -> RpcResult<InstallSnapshotResponse<u64>, RaftError<u64, InstallSnapshotError>> {
        call(self, Message::InstallSnapshot(request), option).await
    }
}

impl RaftLogReader<Types> for Log {
    async fn try_get_log_entries<R>(&mut self, range: R) -> StorageResult<Vec<Entry>>
    where
        R: RangeBounds<u64> + Clone + Debug + Send,
    {
        Ok(self.contents().entries(range))
    }
}

impl RaftLogStorage<Types> for Log {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> StorageResult<LogState<Types>> {
        let contents = self.contents();
        Ok(LogState { last_purged_log_id: contents.purged, last_log_id: contents.last() })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> StorageResult<()> {
        self.persist(Record::Vote(*vote)).await;
        Ok(())
    }

    async fn read_vote(&mut self) -> StorageResult<Option<Vote>> {
        Ok(self.contents().vote)
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> StorageResult<()> {
        self.persist(Record::Committed(committed)).await;
        Ok(())
    }

    async fn read_committed(&mut self) -> StorageResult<Option<LogId>> {
        Ok(self.contents().committed)
    }

    async fn append<I>(&mut self, entries: I, callback: LogFlushed<Types>) -> StorageResult<()>
    where
        I: IntoIterator<Item = Entry> + Send,
    {
        let record = Record::Append(entries.into_iter().collect());
        self.submit(record, || callback.log_io_completed(Ok(())));
        Ok(())
    }

    async fn truncate(&mut self, first: LogId) -> StorageResult<()> {
        self.persist(Record::Truncate(first.index)).await;
        Ok(())
    }

    async fn purge(&mut self, last: LogId) -> StorageResult<()> {
        self.persist(Record::Purge(last)).await;
        Ok(())
    }
}

fn to_snapshot(image: Image) -> Snapshot<Types> {
    Snapshot { meta: image.meta, snapshot: Box::new(Cursor::new(image.data.into_bytes())) }
}

impl RaftSnapshotBuilder<Types> for StateMachine {
    async fn build_snapshot(&mut self) -> StorageResult<Snapshot<Types>> {
        Ok(to_snapshot(self.build_image().await))
    }
}

impl RaftStateMachine<Types> for StateMachine {
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> StorageResult<(Option<LogId>, StoredMembership)> {
        Ok(self.applied())
    }

    async fn apply<I>(&mut self, entries: I) -> StorageResult<Vec<bool>>
    where
        I: IntoIterator<Item = Entry> + Send,
    {
        Ok(entries.into_iter().map(|entry| self.apply_entry(entry)).collect())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn begin_receiving_snapshot(&mut self) -> StorageResult<SnapshotData> {
        Ok(Box::default())
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotData,
    ) -> StorageResult<()> {
        let data = String::from_utf8_lossy(snapshot.get_ref()).into_owned();
        let installed = self.install_image(Image { meta: meta.clone(), data }).await;
        Ok(installed.map_err(|e| StorageIOError::read_snapshot(Some(meta.signature()), &e))?)
    }

    async fn get_current_snapshot(&mut self) -> StorageResult<Option<Snapshot<Types>>> {
        Ok(self.saved_image().map(to_snapshot))
    }
}
