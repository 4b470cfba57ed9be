//! Both ends of Raft's RPCs. openraft applies their timeouts.

use std::io;
use std::time::Duration;

use axum::routing::post;
use axum::{Json, Router, extract::State};
use openraft::error::{InstallSnapshotError, RPCError, RaftError, RemoteError, Unreachable};
use openraft::network::{Backoff, RPCOption};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    VoteRequest, VoteResponse,
};
use openraft::{BasicNode, RaftNetwork, RaftNetworkFactory};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::http::HttpClient;
use crate::{Raft, Types};

/// With openraft's default of 500 ms, a restarted follower campaigns before the leader retries.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

type RpcResult<T, E = RaftError<u64>> = Result<T, RPCError<u64, BasicNode, E>>;

pub(crate) fn routes(raft: Raft) -> Router {
    let append = |raft: State<Raft>, Json(rpc)| async move { Json(raft.append_entries(rpc).await) };
    let vote = |raft: State<Raft>, Json(rpc)| async move { Json(raft.vote(rpc).await) };
    Router::new().route("/append", post(append)).route("/vote", post(vote)).with_state(raft)
}

pub(crate) struct Peer {
    id: u64,
    address: String,
    http: HttpClient,
}

impl Peer {
    async fn call<T: DeserializeOwned>(&self, path: &str, request: impl Serialize) -> RpcResult<T> {
        let reply: Result<T, RaftError<u64>> =
            self.http
                .post(&self.address, path, request)
                .await
                .map_err(|error| Unreachable::new(&io::Error::other(error)))?;
        Ok(reply.map_err(|error| RemoteError::new(self.id, error))?)
    }
}

impl RaftNetworkFactory<Types> for HttpClient {
    type Network = Peer;

    async fn new_client(&mut self, id: u64, node: &BasicNode) -> Peer {
        Peer { id, address: node.addr.clone(), http: self.clone() }
    }
}

impl RaftNetwork<Types> for Peer {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> RpcResult<AppendEntriesResponse<u64>> {
        self.call("/append", request).await
    }

    async fn vote(
        &mut self,
        request: VoteRequest<u64>,
        _: RPCOption,
    ) -> RpcResult<VoteResponse<u64>> {
        self.call("/vote", request).await
    }

    async fn install_snapshot(
        &mut self,
        _: InstallSnapshotRequest<Types>,
        _: RPCOption,
    ) -> RpcResult<InstallSnapshotResponse<u64>, RaftError<u64, InstallSnapshotError>> {
        unreachable!("snapshots are disabled")
    }

    fn backoff(&self) -> Backoff {
        Backoff::new(std::iter::repeat(RETRY_PAUSE))
    }
}
