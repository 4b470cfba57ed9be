//! A replicated key-value store on openraft. Usage: `server ID HOST,HOST,...`, with ids from 1.
//!
//! Any member takes requests. It forwards a write to the leader. For a read it gets the read index
//! from the leader, and waits until its own state machine has applied that entry.

mod api;
mod log;
#[path = "../resp.rs"]
mod resp;
mod rpc;
mod state_machine;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use std::{env, panic, process};

use openraft::{BasicNode, Config, SnapshotPolicy};
use serde::{Deserialize, Serialize};
use tokio::runtime::{Builder, Handle};
use tokio::time::{sleep, timeout};

use crate::log::Log;
use crate::resp::Result;
use crate::rpc::Network;
use crate::state_machine::{Command, StateMachine};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_millis(50);

#[derive(Serialize, Deserialize)]
enum Request {
    Raft(Box<api::Message>),
    Write(Command),
    ReadIndex,
}

#[derive(Clone)]
struct Server {
    id: u64,
    raft: api::Raft,
    state_machine: StateMachine,
    network: Network,
    runtime: Handle,
}

impl Server {
    /// Returns the response as JSON.
    async fn handle(&self, request: Request) -> Result<String> {
        Ok(match request {
            Request::Raft(message) => api::handle(&self.raft, *message).await?,
            Request::Write(command) => {
                let response = timeout(REQUEST_TIMEOUT, self.raft.client_write(command)).await?;
                serde_json::to_string(&response.map(|done| done.data).map_err(|e| e.to_string()))?
            }
            Request::ReadIndex => {
                let index = timeout(REQUEST_TIMEOUT, api::read_index(&self.raft)).await?;
                serde_json::to_string(&index.map_err(|error| error.to_string()))?
            }
        })
    }

    async fn ask_leader<T: serde::de::DeserializeOwned>(&self, request: Request) -> Result<T> {
        let leader = loop {
            match self.raft.current_leader().await {
                Some(leader) => break leader,
                None => sleep(RETRY_PAUSE).await,
            }
        };
        let response: std::result::Result<T, String> = if leader == self.id {
            serde_json::from_str(&self.handle(request).await?)?
        } else {
            self.network.peer(leader).call(&request).await?
        };
        Ok(response?)
    }

    /// A write that failed may still be committed. It is therefore not retried, and it closes the
    /// client's connection, since an error reply would say that it has no effect.
    fn write(&self, key: &[u8], value: Option<&[u8]>) -> bool {
        let command = Command { key: to_latin1(key), value: value.map(to_latin1) };
        let existed = self.runtime.block_on(async {
            timeout(REQUEST_TIMEOUT, self.ask_leader(Request::Write(command))).await?
        });
        // This ends the connection's thread without the panic hook, which would exit.
        existed.unwrap_or_else(|error| panic::resume_unwind(Box::new(error)))
    }

    async fn read(&self, key: &str) -> Result<Option<String>> {
        let read_index = async {
            loop {
                match self.ask_leader(Request::ReadIndex).await {
                    Ok(index) => return index,
                    Err(_) => sleep(RETRY_PAUSE).await,
                }
            }
        };
        let index = timeout(REQUEST_TIMEOUT, read_index).await.map_err(|_| "there is no leader")?;
        let value = timeout(REQUEST_TIMEOUT, self.state_machine.read_after(index, key)).await;
        Ok(value.map_err(|_| "this replica is behind")?)
    }
}

impl resp::Store for Server {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        let value = self.runtime.block_on(self.read(&to_latin1(key)))?;
        Ok(value.map(|text| text.chars().map(|character| character as u8).collect()))
    }

    fn put(&self, key: &[u8], value: &[u8]) -> Result<()> {
        self.write(key, Some(value));
        Ok(())
    }

    fn delete(&self, key: &[u8]) -> Result<bool> {
        Ok(self.write(key, None))
    }
}

/// JSON has no byte strings, so each byte becomes one character.
fn to_latin1(bytes: &[u8]) -> String {
    bytes.iter().copied().map(char::from).collect()
}

fn pick<T: Copy>(choices: &[T]) -> T {
    choices[fastrand::usize(..choices.len())]
}

fn sample_config() -> Result<Config> {
    let heartbeat_interval = pick(&[50, 100]);
    let config = Config {
        heartbeat_interval,
        election_timeout_min: 3 * heartbeat_interval,
        election_timeout_max: 6 * heartbeat_interval,
        max_payload_entries: pick(&[4, 32, 300]),
        snapshot_policy: SnapshotPolicy::LogsSinceLast(pick(&[20, 100, 5000])),
        snapshot_max_chunk_size: pick(&[256, 4096, 3 << 20]),
        max_in_snapshot_log_to_keep: pick(&[0, 10, 1000]),
        purge_batch_size: pick(&[1, 16]),
        ..Config::default()
    };
    Ok(api::adjust(config).validate()?)
}

#[derive(Clone, Copy, Debug)]
enum Maintenance {
    Snapshot,
    Purge,
    /// Makes a voter a learner, until the next round.
    Demote,
    TransferLeadership,
}

/// Every member runs this. The library refuses what only a leader may do.
async fn maintain(raft: api::Raft, members: BTreeSet<u64>) {
    use Maintenance::*;
    let mut enabled = vec![Snapshot, Purge, Demote, TransferLeadership];
    enabled.retain(|_| fastrand::bool());
    loop {
        sleep(Duration::from_millis(fastrand::u64(200..2000))).await;
        let member = fastrand::u64(1..=members.len() as u64);
        let operation = async {
            let metrics = raft.wait(None).metrics(|_| true, "maintenance").await?;
            if metrics.membership_config.log_id().is_none() {
                return Ok(()); // This member has not joined yet.
            }
            if *metrics.membership_config.membership().get_joint_config() != [members.clone()] {
                raft.change_membership(members.clone(), true).await?;
                return Ok(());
            }
            match fastrand::choice(&enabled).filter(|_| fastrand::bool()) {
                Some(Snapshot) => raft.trigger().snapshot().await?,
                Some(Purge) => {
                    raft.trigger().purge_log(metrics.snapshot.map_or(0, |id| id.index)).await?
                }
                Some(Demote) => {
                    raft.change_membership(&members - &BTreeSet::from([member]), true).await?;
                }
                Some(TransferLeadership) => api::transfer_leadership(&raft, member).await?,
                None => {}
            }
            Result::Ok(())
        };
        let _ = timeout(REQUEST_TIMEOUT, operation).await;
    }
}

async fn exit_on_fatal_error(raft: api::Raft) {
    let stopped = raft.wait(None).metrics(|metrics| metrics.running_state.is_err(), "fatal").await;
    match stopped {
        Ok(metrics) => eprintln!("fatal error: {:?}", metrics.running_state),
        Err(error) => eprintln!("fatal error: {error}"),
    }
    process::exit(1);
}

async fn start(id: u64, hosts: &[&str]) -> Result<Server> {
    let config = sample_config()?;
    println!("{config:?}");
    let network = Network::resolve(hosts)?;
    let state_machine = StateMachine::open()?;
    let log = Log::open()?;
    let raft =
        api::Raft::new(id, Arc::new(config), network.clone(), log, state_machine.clone()).await?;
    tokio::spawn(exit_on_fatal_error(raft.clone()));
    let members: BTreeMap<u64, BasicNode> = (1..).zip(hosts.iter().map(BasicNode::new)).collect();
    let server = Server { id, raft, state_machine, network, runtime: Handle::current() };
    rpc::listen(server.clone()).await?;
    if id == 1 && !server.raft.is_initialized().await? {
        server.raft.initialize(members.clone()).await?;
    }
    tokio::spawn(maintain(server.raft.clone(), members.into_keys().collect()));
    Ok(server)
}

fn main() -> Result<()> {
    // A report quotes one line of a program that exits.
    panic::set_hook(Box::new(|info| eprintln!("panic: {}", info.to_string().replace('\n', " "))));
    let arguments: Vec<String> = env::args().collect();
    let [_, id, hosts] = arguments.as_slice() else {
        return Err("usage: server ID HOST,HOST,...".into());
    };
    let hosts: Vec<&str> = hosts.split(',').collect();
    // By default, fastrand seeds a thread from the clock, which may be the same on all hosts.
    let seed_thread = || fastrand::seed(getrandom::u64().expect("getrandom failed"));
    seed_thread();
    let mut runtime = Builder::new_multi_thread();
    let runtime = runtime.worker_threads(2).on_thread_start(seed_thread).enable_all().build()?;
    resp::serve(&runtime.block_on(start(id.parse()?, &hosts))?)
}
