//! The routes for clients. Only the leader serves `/put` and `/get`; `/leader` gives its address.

use axum::routing::post;
use axum::{Json, Router, extract::State};
use openraft::ReadPolicy;
use openraft::async_runtime::WatchReceiver;

use crate::state_machine::{Put, StateMachine};
use crate::{InjectedBug, Raft};

/// The response to a client. After an error, a write may still take effect.
pub type Reply<T> = Result<T, String>;

#[derive(Clone)]
struct Node {
    raft: Raft,
    state: StateMachine,
    bug: Option<InjectedBug>,
}

pub(crate) fn routes(raft: Raft, state: StateMachine, bug: Option<InjectedBug>) -> Router {
    Router::new()
        .route("/leader", post(leader))
        .route("/put", post(put))
        .route("/get", post(get))
        .with_state(Node { raft, state, bug })
}

async fn leader(State(node): State<Node>) -> Json<Reply<String>> {
    let metrics = node.raft.metrics().borrow_watched().clone();
    let members = metrics.membership_config.membership();
    let leader = metrics.current_leader.and_then(|id| members.get_node(&id));
    Json(leader.map(|leader| leader.addr.clone()).ok_or_else(|| "no leader is known".into()))
}

async fn put(State(node): State<Node>, Json(put): Json<Put>) -> Json<Reply<()>> {
    Json(node.raft.client_write(put).await.map(drop).map_err(|error| error.to_string()))
}

async fn get(State(node): State<Node>, Json(key): Json<String>) -> Json<Reply<Option<String>>> {
    if node.bug == Some(InjectedBug::ReadNotConfirmed) {
        return Json(Ok(node.state.get(&key)));
    }
    let confirmed = node.raft.ensure_linearizable(ReadPolicy::ReadIndex).await;
    Json(confirmed.map(|_| node.state.get(&key)).map_err(|error| error.to_string()))
}
