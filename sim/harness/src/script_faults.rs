//! The faults of a script.

use std::sync::{Arc, Weak};
use std::time::Duration;

use host::Mutex;
use host::unit::nanos;
use seed::fault::FaultControl;
use seed::registry::unknown_name_error;
use seed::scripted::ScriptedFault;
use testkit::fault::{Fault, FaultFields};
use testkit::protocol::{Link, Reply, Request};
use util::{Invalid, invalid};

use crate::applicable::{ALL_FAULTS, check_applies};
use crate::client::ClientRun;
use crate::server::{ServerBoot, latest_boot};
use crate::wipe_control::WipeControl;

/// The name by which a script refers to its own host.
pub(crate) const SCRIPT_HOST: &str = "script";
/// How long a restart waits for a host that listened on any port, and for one that did not.
const LISTEN_TIMEOUT: Duration = Duration::from_secs(20);
const BOOT_TIME: Duration = Duration::from_secs(1);

/// Handles the requests of one script.
pub(crate) struct ScriptFaults {
    run: Arc<ClientRun>,
    this: Weak<ScriptFaults>,
    /// The faults in the order of their injection. `None` once one has ended.
    faults: Mutex<Vec<Option<ActiveFault>>>,
    restarts: Mutex<Vec<Restart>>,
}

struct ActiveFault {
    is_outage: bool,
    hosts: Vec<String>,
    fault: ScriptedFault,
    ends_at: Option<u64>,
}

impl ActiveFault {
    fn keeps_down(&self, host: &str) -> bool {
        self.is_outage && self.hosts.iter().any(|it| it == host)
    }
}

/// A restart that a script may wait for.
struct Restart {
    host: String,
    old_boot: Option<Arc<ServerBoot>>,
    deadline_ns: u64,
}

impl Restart {
    fn old_port_count(&self) -> usize {
        self.old_boot.as_ref().map_or(0, |boot| boot.port_count())
    }

    fn is_over(&self, now_ns: u64) -> bool {
        let is_new = |boot: &_| self.old_boot.as_ref().is_none_or(|old| !Arc::ptr_eq(old, boot));
        let boot = latest_boot(&self.host).filter(is_new);
        now_ns >= self.deadline_ns
            || boot.is_some_and(|boot| boot.port_count() >= self.old_port_count().max(1))
    }
}

/// Ends all faults of a script when it is dropped.
pub(crate) struct EndsFaults(Arc<ScriptFaults>);

impl EndsFaults {
    /// The time until the faults that have a duration are over.
    pub fn time_left(&self) -> Duration {
        let last = self.0.faults.lock().iter().flatten().filter_map(|fault| fault.ends_at).max();
        Duration::from_nanos(last.unwrap_or(0).saturating_sub(self.0.run.now_ns()))
    }
}

impl Drop for EndsFaults {
    fn drop(&mut self) {
        self.0.end_faults(|_| true);
    }
}

impl Link for ScriptFaults {
    fn call(&self, request: Request) -> Reply {
        let reply = match request {
            Request::Inject(fault) => self.inject(fault).map(|()| Reply::Done),
            Request::Partition(one, other) => self.partition(&one, &other).map(|()| Reply::Done),
            Request::Heal => {
                self.end_faults(|fault| !fault.is_outage);
                Ok(Reply::Done)
            }
            Request::Restart(host) => self.restart(&host).map(Reply::Id),
            Request::HasRestarted(id) => {
                let is_over = |restart: &Restart| restart.is_over(self.run.now_ns());
                Ok(Reply::Flag(self.restarts.lock().get(id as usize).is_none_or(is_over)))
            }
            other => Ok(self.run.call(other)),
        };
        reply.unwrap_or_else(|why| Reply::Invalid(why.into()))
    }
}

impl ScriptFaults {
    pub fn new(run: Arc<ClientRun>) -> (Arc<ScriptFaults>, EndsFaults) {
        let script = Arc::new_cyclic(|this| ScriptFaults {
            run,
            this: this.clone(),
            faults: Mutex::default(),
            restarts: Mutex::default(),
        });
        (script.clone(), EndsFaults(script))
    }

    fn partition(&self, one: &str, other: &str) -> Result<(), Invalid> {
        let hosts = vec![self.resolve(one)?, self.resolve(other)?];
        self.begin("network_partition", Arc::new(CutLink), hosts, None);
        Ok(())
    }

    fn inject(&self, fault: FaultFields) -> Result<(), Invalid> {
        let kind = &fault.kind;
        if fault.on.is_empty() {
            return Err(invalid!("`{kind}`: in a script, name the host with `Fault::on`"));
        }
        if fault.has_start() {
            return Err(invalid!("`{kind}`: in a script, a fault starts now; sleep instead"));
        }
        check_applies(&*self.run.test.mode, kind)?;
        let definitions = &ALL_FAULTS.faults;
        let Some(definition) = definitions.iter().find(|it| it.word == kind) else {
            return Err(
                unknown_name_error("fault", kind, definitions.iter().map(|it| it.word)).into()
            );
        };
        let settings = || definition.fields.iter().map(|field| field.name);
        if let Some((key, _)) = fault.params.iter().find(|(key, _)| settings().all(|it| it != *key))
        {
            return Err(invalid!("`{kind}`: {}", unknown_name_error("setting", key, settings())));
        }
        let action = definition.make(&fault.params.into_iter().collect());
        let action = action.map_err(|(key, why)| invalid!("{kind}.{key}: {why}"))?;
        let mut hosts = Vec::new();
        for name in &fault.on {
            let host = self.resolve(name)?;
            if !host.starts_with('n') {
                return Err(invalid!("`{kind}`: `{name}` is a client, and not a server"));
            }
            hosts.push(host);
        }
        let lasts = fault.lasts.filter(|lasts| !lasts.is_zero());
        // Each host can be restarted alone.
        let is_outage = ALL_FAULTS.fault_properties(kind).is_outage;
        for hosts in hosts.chunks(if is_outage { 1 } else { hosts.len() }) {
            self.begin(kind, action.clone(), hosts.to_vec(), lasts);
        }
        let mut servers = self.run.engine.members.all.iter();
        if is_outage && servers.all(|server| self.has_taken_down(&server.name)) {
            WipeControl::wipe_if_attached(&self.run.engine);
        }
        Ok(())
    }

    fn has_taken_down(&self, host: &str) -> bool {
        self.faults.lock().iter().flatten().any(|fault| fault.keeps_down(host))
    }

    /// Returns the id with which to ask whether the restart is over.
    fn restart(&self, name: &str) -> Result<u64, Invalid> {
        let host = self.resolve(name)?;
        if !self.has_taken_down(&host) {
            self.inject(FaultFields::of(Fault::crash().on(name)))?;
        }
        self.end_faults(|fault| fault.keeps_down(&host));
        let mut restart = Restart { old_boot: latest_boot(&host), host, deadline_ns: 0 };
        let timeout = if restart.old_port_count() > 0 { LISTEN_TIMEOUT } else { BOOT_TIME };
        restart.deadline_ns = self.run.now_ns() + nanos(timeout);
        let mut restarts = self.restarts.lock();
        restarts.push(restart);
        Ok(restarts.len() as u64 - 1)
    }

    fn resolve(&self, name: &str) -> Result<String, Invalid> {
        let names = &self.run.test.names;
        match names.canonical(name) {
            Some(host) => Ok(host),
            None if name == SCRIPT_HOST => Ok(self.run.engine.host.name().to_string()),
            None => {
                Err(unknown_name_error("host", name, names.servers.iter().map(|it| &**it)).into())
            }
        }
    }

    fn begin(
        &self,
        kind: &str,
        action: Arc<dyn seed::fault::Fault>,
        hosts: Vec<String>,
        lasts: Option<Duration>,
    ) {
        let fault = ScriptedFault::begin(&self.run.engine, kind, action, &hosts);
        let mut faults = self.faults.lock();
        let ends_at = lasts.map(|lasts| self.run.now_ns().saturating_add(nanos(lasts)));
        let this = self.this.upgrade().expect("the caller has a reference");
        let thread = self.run.engine.host.thread("main");
        thread.spawn("fault", this.continue_fault(faults.len(), ends_at));
        let is_outage = ALL_FAULTS.fault_properties(kind).is_outage;
        faults.push(Some(ActiveFault { is_outage, hosts, fault, ends_at }));
    }

    /// Runs the later actions of a fault, and ends it when its time is up.
    async fn continue_fault(self: Arc<Self>, index: usize, ends_at: Option<u64>) {
        loop {
            let now = self.run.now_ns();
            let next = match &mut self.faults.lock()[index] {
                Some(active) if ends_at.is_none_or(|at| now < at) => active.fault.follow_up(now),
                slot => return *slot = None,
            };
            let Some(at) = next.into_iter().chain(ends_at).min() else { return };
            _ = self.run.engine.host.true_delay(Duration::from_nanos(at - now)).await;
        }
    }

    fn end_faults(&self, is_wanted: impl Fn(&ActiveFault) -> bool) {
        for slot in self.faults.lock().iter_mut() {
            slot.take_if(|fault| is_wanted(fault));
        }
    }
}

/// Cuts the link between two hosts. Unlike `network_partition`, it accepts a client's host.
struct CutLink;

impl seed::fault::Fault for CutLink {
    fn begin(&self, control: &mut FaultControl<'_>, hosts: &[usize]) -> String {
        control.cut(hosts[0], hosts[1]);
        control.cut(hosts[1], hosts[0]);
        format!("{} | {}", control.host_name(hosts[0]), control.host_name(hosts[1]))
    }

    fn end(&self, control: &mut FaultControl<'_>, hosts: &[usize]) {
        control.heal(hosts[0], hosts[1]);
        control.heal(hosts[1], hosts[0]);
    }
}
