//! Both ends of Raft's RPCs.

use std::io;
use std::time::Duration;

use axum::routing::post;
use axum::{Json, Router, extract::State};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, StreamAppendResult, VoteRequest,
    VoteResponse,
};
use openraft::type_config::alias::{SnapshotOf, VoteOf};
use openraft::{BasicNode, RaftNetworkFactory, RaftNetworkV2};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use crate::http::HttpClient;
use crate::{Raft, Reply, Types};

/// With openraft's default, a restarted follower campaigns before the leader retries.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

type RpcResult<T> = Result<T, RPCError<Types>>;

pub(crate) fn routes(raft: Raft) -> Router {
    Router::new().route("/append", post(append)).route("/vote", post(vote)).with_state(raft)
}

async fn append(
    State(raft): State<Raft>,
    Json(request): Json<AppendEntriesRequest<Types>>,
) -> Json<Reply<StreamAppendResult<Types>>> {
    let response = raft.append_entries(request).await.map_err(|error| error.to_string());
    Json(response.map(|result| result.map_err(Into::into)))
}

async fn vote(
    State(raft): State<Raft>,
    Json(request): Json<VoteRequest<Types>>,
) -> Json<Reply<VoteResponse<Types>>> {
    Json(raft.vote(request).await.map_err(|error| error.to_string()))
}

pub(crate) struct Peer {
    address: String,
    http: HttpClient,
}

impl Peer {
    async fn call<T: DeserializeOwned>(
        &self,
        path: &str,
        request: impl Serialize,
        option: RPCOption,
    ) -> RpcResult<T> {
        let call = async {
            let reply = self.http.post::<Reply<T>>(&self.address, path, request);
            crate::Result::Ok(timeout(option.hard_ttl(), reply).await???)
        };
        Ok(call.await.map_err(|error| Unreachable::new(&io::Error::other(error)))?)
    }
}

impl RaftNetworkFactory<Types> for HttpClient {
    type Network = Peer;

    async fn new_client(&mut self, _: u64, node: &BasicNode) -> Peer {
        Peer { address: node.addr.clone(), http: self.clone() }
    }
}

impl RaftNetworkV2<Types> for Peer {
    type SnapshotData = ();

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> RpcResult<AppendResult<Types>> {
        let result: StreamAppendResult<Types> = self.call("/append", request, option).await?;
        Ok(result.map_err(Into::into))
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> RpcResult<VoteResponse<Types>> {
        self.call("/vote", request, option).await
    }

    async fn full_snapshot(
        &mut self,
        _: VoteOf<Types>,
        _: SnapshotOf<Types, ()>,
        _: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        unreachable!("snapshots are disabled")
    }

    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(RETRY_PAUSE)))
    }
}
