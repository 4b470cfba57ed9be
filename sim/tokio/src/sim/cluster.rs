//! The faults of a script.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use host::Mutex;
use host::unit::nanos;
use seed::fault::FaultControl;
use seed::internal::ScriptedFault;
use seed::registry::unknown_name_error;

use super::applicable::{ALL_FAULTS, check_applies};
use super::client::Client;
use super::fault::Fault;
use super::server::latest_boot;

/// The name by which a script refers to its own host.
pub(super) const SCRIPT_HOST: &str = "script";
/// How long [`Cluster::restart`] waits for a host that listened on any port, and for one that did not.
const LISTEN_TIMEOUT: Duration = Duration::from_secs(20);
const BOOT_TIME: Duration = Duration::from_secs(1);
const RESTART_POLL: Duration = Duration::from_millis(1);

/// What a script gets: control of the hosts, and the methods of a [`Client`].
///
/// A fault takes effect immediately, and ends with the load at the latest. To advance time, sleep.
/// Each method panics if there is no host of the given name.
#[derive(Clone)]
pub struct Cluster {
    client: Client,
    /// The faults in the order of their injection. `None` once one has ended.
    faults: Arc<Mutex<Vec<Option<ActiveFault>>>>,
}

struct ActiveFault {
    is_outage: bool,
    hosts: Vec<String>,
    fault: ScriptedFault,
    ends_at: Option<u64>,
}

/// Ends all faults of a script when it is dropped.
pub(super) struct EndsFaults(Cluster);

impl EndsFaults {
    /// The time until the faults that have a duration are over.
    pub fn time_left(&self) -> Duration {
        let last = self.0.faults.lock().iter().flatten().filter_map(|fault| fault.ends_at).max();
        Duration::from_nanos(last.unwrap_or(0).saturating_sub(self.0.process.now_ns()))
    }
}

impl Drop for EndsFaults {
    fn drop(&mut self) {
        self.0.end_faults(|_| true);
    }
}

impl Deref for Cluster {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.client
    }
}

impl Cluster {
    pub(super) fn new(client: Client) -> (Cluster, EndsFaults) {
        let cluster = Cluster { client, faults: Arc::default() };
        (cluster.clone(), EndsFaults(cluster))
    }

    /// Kills the process until [`Cluster::restart`]. The page cache survives.
    #[track_caller]
    pub fn crash(&self, host: &str) {
        self.fault(Fault::crash().on(host));
    }

    /// Cuts the power until [`Cluster::restart`]. The seed decides which unsynced data survives, and
    /// the host's peers get no reset.
    #[track_caller]
    pub fn power_loss(&self, host: &str) {
        self.fault(Fault::power_loss().on(host));
    }

    /// Stops the process until [`Cluster::heal`], as SIGSTOP does.
    #[track_caller]
    pub fn pause(&self, host: &str) {
        self.fault(Fault::pause().on(host));
    }

    /// Cuts the link between two hosts until [`Cluster::heal`]. The script's own host is `script`.
    #[track_caller]
    pub fn partition(&self, one: &str, other: &str) {
        let hosts = vec![self.resolve(one), self.resolve(other)];
        self.begin("network_partition", Arc::new(CutLink), hosts, None);
    }

    /// Injects any fault now. Without [`Fault::lasts`], it stays until [`Cluster::heal`].
    ///
    /// # Panics
    /// If the fault is invalid, names no host, or has a start time.
    #[track_caller]
    pub fn fault(&self, fault: Fault) {
        let kind = &fault.kind;
        assert!(!fault.on.is_empty(), "`{kind}`: in a script, name the host with `Fault::on`");
        assert!(fault.start.is_none(), "`{kind}`: in a script, a fault starts now; sleep instead");
        if let Err(why) = check_applies(kind) {
            panic!("{why}");
        }
        let definitions = &ALL_FAULTS.faults;
        let Some(definition) = definitions.iter().find(|it| it.word == kind) else {
            panic!("{}", unknown_name_error("fault", kind, definitions.iter().map(|it| it.word)));
        };
        let action = match definition.make(&fault.params.into_iter().collect()) {
            Ok(action) => action,
            Err((key, why)) => panic!("{kind}.{key}: {why}"),
        };
        let mut hosts = Vec::new();
        for name in &fault.on {
            let host = self.resolve(name);
            assert!(host.starts_with('n'), "`{kind}`: `{name}` is a client, and not a server");
            hosts.push(host);
        }
        let lasts = fault.lasts.filter(|lasts| !lasts.is_zero());
        // Each host can be restarted alone.
        let is_outage = ALL_FAULTS.fault_properties(kind).is_outage;
        for hosts in hosts.chunks(if is_outage { 1 } else { hosts.len() }) {
            self.begin(kind, action.clone(), hosts.to_vec(), lasts);
        }
    }

    /// Ends the script's faults, except that hosts that are down wait for [`Cluster::restart`].
    pub fn heal(&self) {
        self.end_faults(|fault| !fault.is_outage);
    }

    /// Boots a host, after killing its process if the script has not taken it down. The result
    /// completes once the host listens on as many ports as before, or after 20 s. For a host that
    /// had none, or that uses `madsim::net`, it waits 1 s at most.
    #[track_caller]
    pub fn restart(&self, host: &str) -> impl Future<Output = ()> + Send + use<> {
        let host = self.resolve(host);
        let is_outage = |it: &ActiveFault| it.is_outage && it.hosts.contains(&host);
        if !self.faults.lock().iter().flatten().any(is_outage) {
            self.crash(&host);
        }
        self.end_faults(is_outage);
        let old_boot = latest_boot(&host);
        let services = old_boot.as_ref().map_or(0, |boot| boot.ports.lock().service_count);
        let is_listening = move || {
            let is_new = |boot: &_| old_boot.as_ref().is_none_or(|old| !Arc::ptr_eq(old, boot));
            let boot = latest_boot(&host).filter(is_new);
            boot.is_some_and(|boot| boot.ports.lock().service_count >= services.max(1))
        };
        let process = self.process.clone();
        let deadline =
            process.now_ns() + nanos(if services > 0 { LISTEN_TIMEOUT } else { BOOT_TIME });
        async move {
            while !is_listening() && process.now_ns() < deadline {
                _ = process.machine.delay(RESTART_POLL).await;
            }
        }
    }

    #[track_caller]
    fn resolve(&self, name: &str) -> String {
        let machine = &self.process.machine;
        match machine.environment.names.canonical(name) {
            Some(host) => host,
            None if name == SCRIPT_HOST => machine.host.name().to_string(),
            None => {
                panic!("{}", unknown_name_error("host", name, self.hosts.iter().map(|it| &**it)))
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
        let fault = ScriptedFault::begin(&self.process.engine, kind, action, &hosts);
        let mut faults = self.faults.lock();
        let ends_at = lasts.map(|lasts| self.process.now_ns().saturating_add(nanos(lasts)));
        let thread = self.process.engine.host.thread("main");
        thread.spawn("fault", self.clone().continue_fault(faults.len(), ends_at));
        let is_outage = ALL_FAULTS.fault_properties(kind).is_outage;
        faults.push(Some(ActiveFault { is_outage, hosts, fault, ends_at }));
    }

    /// Runs the later actions of a fault, and ends it when its time is up.
    async fn continue_fault(self, index: usize, ends_at: Option<u64>) {
        loop {
            let now = self.process.now_ns();
            let next = match &mut self.faults.lock()[index] {
                Some(active) if ends_at.is_none_or(|at| now < at) => active.fault.follow_up(now),
                slot => return *slot = None,
            };
            let Some(at) = next.into_iter().chain(ends_at).min() else { return };
            _ = self.process.machine.delay(Duration::from_nanos(at - now)).await;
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
