//! A replicated key-value store on openraft, with its log in a file and JSON over HTTP between the
//! nodes. It is plain tokio code, apart from the connector in [`http`].

mod api;
pub mod http;
mod log_store;
mod network;
mod state_machine;
mod wal;

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;

use openraft::async_runtime::WatchReceiver;
use openraft::errors::Fatal;
use openraft::type_config::alias::{EntryOf, LogIdOf};
use openraft::{BasicNode, SnapshotPolicy};
use tokio::net::TcpListener;

pub use crate::api::Reply;
use crate::http::HttpClient;
use crate::log_store::LogStore;
pub use crate::state_machine::Put;
use crate::state_machine::StateMachine;

openraft::declare_raft_types!(Types: D = Put, R = ());

type Raft = openraft::Raft<Types, StateMachine>;
type Entry = EntryOf<Types>;
type LogId = LogIdOf<Types>;
pub type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

pub struct Config {
    /// This node's position in `cluster`, starting at 1.
    pub id: u64,
    pub port: u16,
    /// The addresses of all nodes, including this one.
    pub cluster: Vec<String>,
    /// The shortest election timeout. The longest is twice that.
    pub election_timeout_ms: u64,
    pub bug: Option<InjectedBug>,
}

/// A mistake for the tests to find.
#[derive(Clone, Copy, PartialEq)]
pub enum InjectedBug {
    /// Entries and the commit index are written without an fsync.
    LogNotSynced,
    /// The vote is kept only in memory.
    VoteNotPersisted,
    /// A node serves a read without confirming that it still leads.
    ReadNotConfirmed,
}

/// Runs one node until its storage fails. Calls `on_leader` with each term in which it leads.
pub fn serve(
    config: Config,
    on_leader: Box<dyn Fn(u64)>,
) -> Pin<Box<dyn Future<Output = Result<()>>>> {
    // As an `async fn`, all of openraft's generic code would be compiled again for each test binary.
    Box::pin(run(config, on_leader))
}

async fn run(config: Config, on_leader: impl Fn(u64)) -> Result<()> {
    let settings = openraft::Config {
        election_timeout_min: config.election_timeout_ms,
        election_timeout_max: config.election_timeout_ms * 2,
        snapshot_policy: SnapshotPolicy::Never,
        // Each retry to a node that is down encodes this many entries again.
        max_payload_entries: 16,
        // A leader that campaigns as soon as it restarts would blur the study of election timeouts.
        enable_leader_restore: Some(false),
        ..Default::default()
    };
    let settings = Arc::new(settings.validate()?);
    let log = LogStore::open(config.bug).await?;
    let state = StateMachine::default();
    let raft = Raft::new(config.id, settings, HttpClient::default(), log, state.clone()).await?;
    // Every node may initialise the cluster, as long as they all name the same members.
    if !raft.is_initialized().await? {
        let members = (1..).zip(config.cluster.iter().map(BasicNode::new));
        raft.initialize(members.collect::<BTreeMap<_, _>>()).await?;
    }
    let listener = TcpListener::bind(("0.0.0.0", config.port)).await?;
    let routes = network::routes(raft.clone()).merge(api::routes(raft.clone(), state, config.bug));
    tokio::select! {
        result = axum::serve(listener, routes) => Ok(result?),
        error = watch_leadership(&raft, on_leader) => Err(error.into()),
    }
}

/// Returns the error with which openraft has stopped.
async fn watch_leadership(raft: &Raft, on_leader: impl Fn(u64)) -> Fatal<Types> {
    let mut changes = raft.metrics();
    let mut reported_term = None;
    while changes.changed().await.is_ok() {
        let metrics = changes.borrow_watched();
        if let Err(error) = &metrics.running_state {
            return error.clone();
        }
        if metrics.state.is_leader() && reported_term != Some(metrics.current_term) {
            reported_term = Some(metrics.current_term);
            on_leader(metrics.current_term);
        }
    }
    Fatal::Stopped
}
