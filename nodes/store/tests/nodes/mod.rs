//! Runs real nodes on loopback in this process, each on a separate `Machine`, on ports that were
//! just free. Each test creates its clients itself.

use std::path::{Path, PathBuf};
use std::time::Duration;

use host::real::Machine;
use host::settings::Settings;
use host::{Addr, Member, Members};
use tokio::sync::oneshot;

pub const CLIENT_TIMEOUT: Duration = Duration::from_secs(20);

/// A running node, and a receiver for the result of its `run`.
pub struct RunningNode {
    pub host_machine: Machine,
    run_result_receiver: oneshot::Receiver<std::io::Result<()>>,
}

pub fn boot_node(members: &Members, id: u64, dir: &Path, config: &store::Config) -> RunningNode {
    let name = format!("n{id}");
    let host_machine = Machine::builder(&name, dir.join(&name)).start().unwrap();
    let members = Members { me: id, ..members.clone() };
    let (tx, run_result_receiver) = oneshot::channel();
    let run = store::run(host_machine.host(), config.clone(), members);
    host_machine.host().thread("main").spawn("store", async move {
        let _ = tx.send(run.await);
    });
    RunningNode { host_machine, run_result_receiver }
}

impl RunningNode {
    pub async fn stop(self) {
        self.host_machine.stop();
        self.run_result_receiver.await.unwrap().unwrap();
        assert_eq!(self.host_machine.panics(), Vec::<String>::new());
        // `shutdown` joins the machine's threads, so it must not block an async task.
        tokio::task::spawn_blocking(|| self.host_machine.shutdown()).await.unwrap();
    }
}

/// Returns `count` members on free loopback ports.
pub fn loopback_members(count: usize) -> Members {
    let free = || std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let listeners: Vec<_> = (0..2 * count).map(|_| free()).collect();
    let addr = |at: usize| Addr(listeners[at].local_addr().unwrap().to_string());
    let member = |at: usize| Member::new(at as u64 + 1, addr(at), addr(at + count));
    Members { me: 0, all: (0..count).map(member).collect() }
}

/// Creates an empty temporary directory.
pub fn temp_dir(name: &str) -> PathBuf {
    let dir = std::env::temp_dir().join(format!("wavetank-{name}-{}", std::process::id()));
    let _ = std::fs::remove_dir_all(&dir);
    std::fs::create_dir_all(&dir).unwrap();
    dir
}

pub fn config_with(settings: &[(&str, &str)]) -> store::Config {
    let mut config = store::Config::default();
    settings.iter().for_each(|(key, value)| config.set(key, value).unwrap());
    config
}
