//! The node that runs the `main` of a host.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use events::{HistoryEvent, ProgramEvent, RoleEvent};
use filesystem::CrashModel;
use host::Members;
use seed::registry::{BootFn, Definition, define_node};

use super::error::UserFn;
use crate::libc_hooks;
use crate::machine::names::ip_of;
use crate::machine::runtime::run_main;
use crate::machine::{Environment, Machine};

pub(super) const NODE_NAME: &str = "tokio";
/// How long a process may take to exit after SIGTERM, before it is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

thread_local! {
    /// The latest boot of each host in this thread's run.
    static LATEST_BOOTS: RefCell<BTreeMap<String, Arc<Machine>>> = RefCell::default();
}

pub(super) fn latest_boot(host: &str) -> Option<Arc<Machine>> {
    LATEST_BOOTS.with_borrow(|boots| boots.get(host).cloned())
}

/// What the `main` of a host gets.
#[derive(Clone)]
pub struct Host {
    /// The host's number, starting at 1.
    pub id: u64,
    /// The name by which the other hosts reach it.
    pub name: String,
    machine: Arc<Machine>,
}

impl Host {
    /// The addresses of all hosts, including this one, as `name:port` in the order of their numbers.
    pub fn all_addresses(&self, port: u16) -> Vec<String> {
        let names = &self.machine.environment.names.servers;
        names.iter().map(|name| format!("{name}:{port}")).collect()
    }

    /// The addresses of the other hosts.
    pub fn peers(&self, port: u16) -> Vec<String> {
        let mut addresses = self.all_addresses(port);
        addresses.remove(self.id as usize - 1);
        addresses
    }

    /// This seed's value of the scenario key `vars.NAME`, which a study can vary.
    pub fn variable(&self, name: &str) -> Option<String> {
        self.machine.host.scenario_names().variables.remove(name)
    }

    /// Reports that this host has become the leader. The timeline shows it, and faults can target it.
    pub fn report_leader(&self, term: u64) {
        self.machine.host.emit(RoleEvent::Leader { term: Some(term), is_exclusive: true });
    }
}

host::settings! {
    /// The settings of the node.
    pub struct ServerSettings {
        /// What a power loss can do to unsynced operations: `ext4`, `btrfs` or `posix`.
        crash_model: CrashModel = "ext4";
    }
}

pub(super) fn definition(
    mains: Vec<UserFn<Host>>,
    environment: Arc<Environment>,
) -> Definition<BootFn> {
    let start = move |host: host::Host, settings: ServerSettings, members: Members| {
        let machine = Machine::new(host, environment.clone(), settings.crash_model, 0);
        let main = mains.get(members.me as usize - 1).cloned();
        async move {
            let main = main.ok_or_else(|| io::Error::other("the test has fewer hosts"))?;
            boot(machine, members.me, main).await
        }
    };
    let events = &[ProgramEvent::WORDS, HistoryEvent::WORDS, RoleEvent::WORDS];
    define_node(NODE_NAME, "The hosts of a test.", &[], events, |_| Ok(()), start)
        .with_default_checks(&["linearizable"])
        .with_default_duration_jitter("25%")
        .with_unmodified_code()
}

async fn boot(machine: Arc<Machine>, id: u64, main: UserFn<Host>) -> io::Result<()> {
    libc_hooks::activate(&machine);
    machine.disk();
    for (number, name) in (1..).zip(&machine.environment.names.servers) {
        madsim::net::NetSim::current().add_dns_record(name, ip_of(&format!("n{number}")).into());
    }
    LATEST_BOOTS.with_borrow_mut(|boots| boots.insert(machine.host.name().into(), machine.clone()));
    let name = machine.environment.names.servers[id as usize - 1].clone();
    let host = Host { id, name, machine: machine.clone() };
    tokio::select! {
        biased;
        () = killed(&machine) => Ok(()),
        result = run_main(machine.clone(), move || without_panic_hook(main(host))) => {
            result.map_err(|error| io::Error::other(error.0))
        }
    }
}

/// Removes a panic hook that `main` installs before it listens. A hook that wraps the simulator's
/// cannot be detected, and commonly exits the process before the panic is reported.
async fn without_panic_hook<F: Future>(main: F) -> F::Output {
    let machine = Machine::current();
    let mut main = pin!(main);
    let mut is_starting = true;
    poll_fn(|cx| {
        let poll = main.as_mut().poll(cx);
        if is_starting {
            seed::internal::restore_panic_hook();
            is_starting = machine.ports.lock().service_count == 0;
        }
        poll
    })
    .await
}

/// Delivers a request to stop as a signal, and completes when that kills the process.
async fn killed(machine: &Machine) {
    machine.host.stopping().await;
    let handler_of = |signal| machine.signal_handlers.lock().get(&signal).cloned();
    if let Some(handler) = handler_of(libc::SIGTERM).or_else(|| handler_of(libc::SIGINT)) {
        handler.send_replace(());
        _ = machine.delay(STOP_TIMEOUT).await;
        let text = "a process had to be killed, because it had not exited 5 s after its signal";
        machine.host.note(host::NoteKind::Warning, text);
    }
}
