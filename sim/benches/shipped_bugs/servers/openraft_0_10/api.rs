//! The traits of openraft 0.10.

use std::error::Error;
use std::fmt::Debug;
use std::io;
use std::ops::RangeBounds;

use futures_util::future::{Either, select};
use futures_util::{Stream, TryStreamExt};
use openraft::errors::{Fatal, RPCError, RaftError, ReplicationClosed};
use openraft::errors::{StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, StreamAppendResult,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::storage::{EntryResponder, IOFlushed, RaftLogStorage, RaftStateMachine};
use openraft::type_config::alias::{
    EntryOf, LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf, VoteOf,
};
use openraft::{
    BasicNode, Config, LogState, RaftLogReader, RaftNetworkFactory, RaftNetworkV2,
    RaftSnapshotBuilder, ReadPolicy,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::log::{Log, Record};
use crate::resp;
use crate::rpc::{Network, Peer};
use crate::state_machine::{Command, Image, StateMachine};

openraft::declare_raft_types!(pub Types: D = Command, R = bool);

pub type Raft = openraft::Raft<Types, StateMachine>;
pub type Entry = EntryOf<Types>;
pub type LogId = LogIdOf<Types>;
pub type Vote = VoteOf<Types>;
pub type SnapshotMeta = SnapshotMetaOf<Types>;
pub type StoredMembership = StoredMembershipOf<Types>;
type Snapshot = SnapshotOf<Types, String>;
type RpcResult<T> = Result<T, RPCError<Types>>;

/// Samples the settings that only this API has.
pub fn adjust(config: Config) -> Config {
    Config { enable_pre_vote: Some(fastrand::bool()), ..config }
}

pub fn snapshot_meta(last_log_id: Option<LogId>, membership: StoredMembership) -> SnapshotMeta {
    SnapshotMeta { last_log_id, last_membership: membership }
}

pub async fn read_index(raft: &Raft) -> resp::Result<Option<u64>> {
    Ok(Some(raft.ensure_linearizable(ReadPolicy::ReadIndex).await?.index()))
}

pub async fn transfer_leadership(raft: &Raft, successor: u64) -> resp::Result<()> {
    if raft.current_leader().await != Some(successor) {
        raft.trigger().transfer_leader(successor).await?;
    }
    Ok(())
}

#[derive(Serialize, Deserialize)]
pub enum Message {
    AppendEntries(AppendEntriesRequest<Types>),
    Vote(VoteRequest<Types>),
    PreVote(VoteRequest<Types>),
    Snapshot(Vote, Image),
    TransferLeader(TransferLeaderRequest<Types>),
}

pub async fn handle(raft: &Raft, message: Message) -> serde_json::Result<String> {
    use serde_json::to_string;
    match message {
        Message::AppendEntries(request) => {
            let response = raft.append_entries(request).await;
            to_string::<Result<StreamAppendResult<Types>, _>>(
                &response.map(|result| result.map_err(Into::into)),
            )
        }
        Message::Vote(request) => to_string(&raft.vote(request).await),
        Message::PreVote(request) => to_string(&raft.pre_vote(request).await),
        Message::Snapshot(vote, image) => {
            to_string(&raft.install_full_snapshot(vote, to_snapshot(image)).await)
        }
        Message::TransferLeader(request) => to_string(&raft.handle_transfer_leader(request).await),
    }
}

async fn call<T, E>(peer: &Peer, message: Message, option: RPCOption) -> RpcResult<T>
where
    T: DeserializeOwned,
    E: DeserializeOwned + Error + 'static,
{
    let response = peer.call_raft::<Result<T, E>>(message, option.hard_ttl()).await;
    let response = response.map_err(|error| Unreachable::new(&error))?;
    Ok(response.map_err(|error| Unreachable::new(&error))?)
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, _: &BasicNode) -> Peer {
        self.peer(target).clone()
    }
}

impl RaftNetworkV2<Types> for Peer {
    type SnapshotData = String;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> RpcResult<AppendResult<Types>> {
        let message = Message::AppendEntries(request);
        let result: StreamAppendResult<Types> =
            call::<_, RaftError<Types>>(self, message, option).await?;
        Ok(result.map_err(Into::into))
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> RpcResult<VoteResponse<Types>> {
        call::<_, RaftError<Types>>(self, Message::Vote(request), option).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> RpcResult<VoteResponse<Types>> {
        call::<_, RaftError<Types>>(self, Message::PreVote(request), option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let image = Image { meta: snapshot.meta, data: snapshot.snapshot };
        let response = call::<_, Fatal<Types>>(self, Message::Snapshot(vote, image), option);
        match select(Box::pin(response), Box::pin(cancel)).await {
            Either::Left((response, _)) => Ok(response?),
            Either::Right((closed, _)) => Err(closed.into()),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> RpcResult<TransferLeaderResponse<Types>> {
        call::<_, Fatal<Types>>(self, Message::TransferLeader(request), option).await
    }
}

impl RaftLogReader<Types> for Log {
    async fn try_get_log_entries<R>(&mut self, range: R) -> io::Result<Vec<Entry>>
    where
        R: RangeBounds<u64> + Clone + Debug + Send,
    {
        Ok(self.contents().entries(range))
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.contents().vote)
    }
}

impl RaftLogStorage<Types> for Log {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let contents = self.contents();
        Ok(LogState { last_purged_log_id: contents.purged, last_log_id: contents.last() })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.persist(Record::Vote(*vote)).await;
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        self.persist(Record::Committed(committed)).await;
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.contents().committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + Send,
    {
        let record = Record::Append(entries.into_iter().collect());
        self.submit(record, || callback.io_completed(Ok(())));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        self.persist(Record::Truncate(last.map_or(0, |log_id| log_id.index + 1))).await;
        Ok(())
    }

    async fn purge(&mut self, last: LogId) -> io::Result<()> {
        self.persist(Record::Purge(last)).await;
        Ok(())
    }
}

fn to_snapshot(image: Image) -> Snapshot {
    Snapshot { meta: image.meta, snapshot: image.data }
}

impl RaftSnapshotBuilder<Types> for StateMachine {
    type SnapshotData = String;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        Ok(to_snapshot(self.build_image().await))
    }
}

impl RaftStateMachine<Types> for StateMachine {
    type SnapshotData = String;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok(self.applied())
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            let existed = self.apply_entry(entry);
            if let Some(responder) = responder {
                responder.send(existed);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, data: String) -> io::Result<()> {
        self.install_image(Image { meta: meta.clone(), data }).await
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        Ok(self.saved_image().map(to_snapshot))
    }
}
