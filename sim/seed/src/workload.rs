//! Workloads: the requests that clients send to the cluster.
//!
//! A workload runs an async function for each client. It uses the node's client library and is
//! independent of the faults. Each client records its requests and responses as events on its own
//! host. A [`Workload`] creates a new [`WorkloadRun`] for each run, so no state carries over
//! between runs.

mod outages;

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use host::settings::Setting;
use host::{Host, Members};
use record::event::{ClientEvent, OpOutcome};
use util::{Invalid, invalid};

use crate::control::FirstStart;
use crate::mask::SkippedOps;
use crate::observe::ObservedActivity;
use crate::service::{ObservedAttempt, OpenRequest, ProbeStage};
use crate::shared::RunHandle;
pub use crate::world::{RetryOverride, RetryOverrides};

/// A boxed future of a client.
pub type ClientFuture = Pin<Box<dyn Future<Output = ()> + Send>>;

/// A workload as configured in a scenario.
pub trait Workload: Send + Sync {
    /// The number of clients. Each client runs on a separate host.
    fn clients(&self) -> u64;
    /// Creates the workload's state for one run.
    fn start(&self) -> Arc<dyn WorkloadRun>;
    /// Whether this workload runs to completion before the other workloads, the faults and the
    /// metrics start.
    fn comes_before(&self) -> bool {
        false
    }
    /// Whether it runs alone, before even the other workloads that come before.
    fn is_setup(&self) -> bool {
        false
    }
    /// The check without which the workload's result would be ignored. The scenario gets it.
    fn required_check(&self) -> Option<&'static str> {
        None
    }

    /// Whether faults may target its clients. [`WorkloadRun::load`] is then called again after a
    /// client's host has restarted, and must return once [`Client::is_stopping`].
    fn accepts_faults(&self) -> bool {
        false
    }
}

/// Wraps a workload that the scenario marks with `before`.
pub(crate) struct SetupPhaseWorkload(pub Arc<dyn Workload>);

impl Workload for SetupPhaseWorkload {
    fn clients(&self) -> u64 {
        self.0.clients()
    }

    fn start(&self) -> Arc<dyn WorkloadRun> {
        self.0.start()
    }

    fn comes_before(&self) -> bool {
        true
    }

    fn is_setup(&self) -> bool {
        self.0.is_setup()
    }

    fn required_check(&self) -> Option<&'static str> {
        self.0.required_check()
    }
}

/// A setting that names a node's host: `n3` is 3, and the empty string is 0. A scenario is rejected
/// if it names a host that is not in its cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NodeHostSetting(pub u64);

impl Setting for NodeHostSetting {
    const KIND: &'static str = "host";

    fn parse(text: &str, _: &'static str) -> Result<NodeHostSetting, Invalid> {
        let number = text.trim().strip_prefix('n').and_then(|n| n.parse().ok()).filter(|n| *n > 0);
        let number = number.or(text.is_empty().then_some(0));
        number
            .map(NodeHostSetting)
            .ok_or_else(|| invalid!("`{text}` is not a host name; use a name such as n3"))
    }

    fn show(&self) -> String {
        if self.0 == 0 { String::new() } else { format!("n{}", self.0) }
    }
}

/// The state of a workload during one run.
pub trait WorkloadRun: Send + Sync {
    /// Runs one client. The future completes when the client has made all its requests.
    fn load(self: Arc<Self>, client: Client) -> ClientFuture;
    /// Reads back one client's acknowledged writes after the final fault.
    fn read_back(self: Arc<Self>, client: Client) -> ClientFuture;
    /// How long a client retries the read-back, unless it retries for a longer `settle`. The run
    /// waits that long in addition to `settle`.
    fn read_back_timeout(&self) -> Duration {
        Duration::ZERO
    }
    /// Returns the reason why this workload tested nothing, such as "the group `billing` read no
    /// record of `orders`". Called after the run. `Some` makes the run `vacuous`.
    fn untested(&self) -> Option<String> {
        None
    }
    /// Whether the workload has an `inspect`.
    fn has_inspection(&self) -> bool {
        false
    }
    /// Reads after the heal, before any client writes again.
    fn inspect(self: Arc<Self>, _client: Client) -> ClientFuture {
        Box::pin(async {})
    }
    /// Restarts a client, and completes when it has been served or has given up.
    fn probe_service(self: Arc<Self>, _client: Client, _stage: ProbeStage) -> ClientFuture {
        Box::pin(async {})
    }
    /// The oldest open request of a client of the load phase that may wait without a timeout.
    fn open_request(&self, _client_number: u64, _now_ns: u64) -> Option<OpenRequest> {
        None
    }
    /// The requests that a client has sent since the last operation that it printed in the short form.
    fn take_unprinted_attempt(&self, _client_number: u64, _now_ns: u64) -> Option<ObservedAttempt> {
        None
    }
    /// Whether a workload of the load phase also has a `prepare`.
    fn has_preparation(&self) -> bool {
        false
    }

    /// Runs alone, before the load phase.
    fn prepare(self: Arc<Self>, client: Client) -> ClientFuture {
        self.load(client)
    }

    /// Whether the workload has a `final_command`.
    fn has_final_command(&self) -> bool {
        false
    }
    /// Runs after everything else.
    fn final_command(self: Arc<Self>, _client: Client) -> ClientFuture {
        Box::pin(async {})
    }
}

/// One client of a workload: its host, its number, and the cluster that it connects to.
#[derive(Clone)]
pub struct Client {
    /// The host that the client runs on.
    pub host: Host,
    /// The client's number among all clients of the run, starting at 0.
    pub number: u64,
    /// The client's number within its workload, starting at 0.
    pub index: u64,
    /// The nodes of the cluster.
    pub members: Members,
    /// The operations that the plan skips.
    pub(crate) skipped_ops: Arc<SkippedOps>,
    pub(crate) run_handle: RunHandle,
    /// The index of the client's host among all hosts of the run.
    pub(crate) host_index: usize,
    pub(crate) settle: Duration,
    pub(crate) load_duration: Duration,
    pub(crate) scenario_duration: Duration,
    pub(crate) must_be_served: bool,
    pub(crate) first_start: Option<FirstStart>,
    pub(crate) is_renewed: bool,
    pub(crate) requires_fresh_reads: bool,
    pub(crate) cut_off_hosts: Vec<String>,
}

/// Lets [`WorkloadRun::untested`] distinguish a workload that faults starved from one that could
/// never make progress.
#[derive(Clone, Copy)]
pub struct RunInspector(RunHandle);

impl RunInspector {
    /// The topics that clients have passed to [`Client::declare_produce_topic`], sorted.
    pub fn declared_topics(self) -> Vec<String> {
        self.0.try_world().map_or(Vec::new(), |world| world.run_status.declared_topics())
    }

    /// Whether any injected fault has had an effect so far.
    pub fn faults_had_effect(self) -> bool {
        self.0.try_world().is_some_and(|world| world.env.faults.any_effect())
    }

    /// Records that a workload has had no success under the faults. A run without them then decides
    /// whether they are the reason.
    pub fn report_starved_workload(self) {
        self.0.try_world().into_iter().for_each(|mut it| it.run_status.has_starved_workload = true);
    }
}

impl Client {
    /// Creates a client for a real host, where only one workload runs. It skips no operations and
    /// gets no retry hints. A workload that waits for another host's event
    /// ([`Client::wait_for_event`]) cannot run on a real host.
    pub fn real(host: Host, members: Members, number: u64) -> Client {
        Client {
            host,
            number,
            index: number,
            members,
            skipped_ops: Arc::default(),
            run_handle: RunHandle::unstarted(),
            host_index: 0,
            settle: Duration::ZERO,
            load_duration: Duration::ZERO,
            scenario_duration: Duration::ZERO,
            must_be_served: false,
            first_start: None,
            is_renewed: false,
            requires_fresh_reads: false,
            cut_off_hosts: Vec::new(),
        }
    }

    /// The scenario's `settle`: how long the cluster may take to recover.
    pub fn settle_timeout(&self) -> Duration {
        self.settle
    }

    /// The scenario's `duration`, which unlike the length of the load is the same for a shrunk plan.
    pub fn scenario_load_duration(&self) -> Duration {
        self.scenario_duration
    }

    /// Whether the scenario has the check `service_recovers`.
    pub fn must_be_served(&self) -> bool {
        self.must_be_served
    }

    /// Whether, as a new client, it must not see the files that it has left on its host.
    pub fn restarts_on_fresh_files(&self) -> bool {
        self.first_start == Some(FirstStart::OnFreshFiles)
    }

    /// Whether the load runs for a second time, in a control run that counts its errors.
    pub fn is_load_renewed(&self) -> bool {
        self.is_renewed
    }

    /// Whether the node is down or paused, or a link between it and another node is blocked. Only the
    /// length of the load may depend on this.
    pub fn is_node_impaired(&self, name: &str) -> bool {
        let Some(world) = self.run_handle.try_world() else { return false };
        let hosts = &world.env.hosts;
        let Some(node) = hosts.index_of(name) else { return false };
        let is_cut =
            |peer| [(node, peer), (peer, node)].into_iter().any(|it| world.network.is_blocked(it));
        let mut peers =
            hosts.node_indices().filter(|peer| *peer != node && hosts[*peer].has_process());
        !hosts[node].has_process() || hosts[node].is_paused() || peers.any(is_cut)
    }

    /// What each node has done since the start of the run.
    pub fn node_activity(&self) -> Vec<crate::service::NodeActivity> {
        let Some(world) = self.run_handle.try_world() else { return Vec::new() };
        let hosts = &world.env.hosts;
        hosts.node_indices().map(|node| hosts[node].activity).collect()
    }

    /// The number of files on a node's disk.
    pub fn node_file_count(&self, node: usize) -> u64 {
        let world = self.run_handle.try_world();
        world.map_or(0, |world| world.storage.disk(node).file_count_with_prefix("") as u64)
    }

    /// Whether the scenario forbids stale reads, so that a client must not wait for a replica.
    pub fn requires_fresh_reads(&self) -> bool {
        self.requires_fresh_reads
    }

    /// The nodes that are cut off from the others in [`ProbeStage::WithMinorityCutOff`].
    pub fn cut_off_hosts(&self) -> &[String] {
        &self.cut_off_hosts
    }

    /// Whether any node has just got an injected error. An error reply may then mean anything. Only
    /// what a client records may depend on this, not what it sends.
    pub fn has_recent_injected_error(&self) -> bool {
        self.run_handle.try_world().is_some_and(|world| {
            let hosts = &world.env.hosts;
            hosts.node_indices().any(|host| hosts[host].has_recent_injected_error(world.now()))
        })
    }

    /// Whether the seed's soak has begun. Its operations are limited, so the client should pace them.
    pub fn is_soaking(&self) -> bool {
        self.run_handle.try_world().is_some_and(|world| world.run_status.soak_ends_at.is_some())
    }

    /// A random stream that is the same for all clients of this workload.
    pub fn workload_rng(&self, name: &str) -> host::Rng {
        let streams = self.run_handle.try_world().map(|world| world.env.rng_streams);
        streams.unwrap_or_default().stream(name, self.number - self.index, u64::MAX)
    }

    /// How long an attempt that has begun by its deadline may continue.
    pub fn last_attempt_timeout(&self) -> Duration {
        self.settle.max(self.load_duration)
    }

    /// Records whether this client is new and waits for service.
    pub fn set_waiting_for_service(&self, is_waiting: bool) {
        let waiting = &mut self.run_handle.world().run_status.waiting_new_clients;
        waiting.retain(|number| *number != self.number);
        waiting.extend(is_waiting.then_some(self.number));
    }

    /// Whether a fault has asked the client's host to stop.
    pub fn is_stopping(&self) -> bool {
        self.run_handle
            .try_world()
            .is_some_and(|world| world.env.hosts[self.host_index].is_stopping())
    }

    /// Whether any program has reported `setup_complete`.
    pub fn is_setup_complete(&self) -> bool {
        self.run_handle.history().readiness.is_setup_complete
    }

    /// Whether every node is ready, or has completed its job.
    pub fn is_cluster_ready(&self) -> bool {
        let world = self.run_handle.world();
        let history = self.run_handle.history();
        world.env.hosts.node_indices().all(|host| {
            let state = &world.env.hosts[host];
            world.supervisor.has_completed(host)
                || state.has_process() && !state.is_stopping() && history.readiness.is_ready(host)
        })
    }

    /// Whether any new client waits for service.
    pub fn is_any_waiting_for_service(&self) -> bool {
        !self.run_handle.world().run_status.waiting_new_clients.is_empty()
    }

    /// Restarts the timeout of the read-back phase. Call it at most once per key, so that the phase ends.
    pub fn record_read_back_progress(&self) {
        let mut world = self.run_handle.world();
        world.run_status.read_back_progress_at = world.now();
    }

    /// The time since the read-back began, or any client last recorded progress in it.
    pub fn time_since_read_back_progress(&self) -> Duration {
        let world = self.run_handle.world();
        Duration::from_nanos(world.now() - world.run_status.read_back_progress_at)
    }

    /// Records which threads are blocked now, in case the run ends with a liveness failure.
    pub fn record_blocked_threads(&self) {
        crate::blocked::record_blocked_threads(self.run_handle);
    }

    /// Ends the load phase as its deadline would.
    pub fn end_load_phase(&self) {
        let mut world = self.run_handle.world();
        world.run_status.is_load_cut_short = true;
        world.env.scheduler.wake_engine();
    }

    /// Lets the test call madsim's `Handle::create_node` from its next poll on.
    pub fn allow_created_nodes(&self) {
        self.run_handle.world().madsim_usage.allows_created_nodes = true;
    }

    /// Kills the client's madsim tasks after this poll.
    pub fn end_madsim_tasks(&self) {
        self.run_handle.world().env.hosts.count_client_exit(self.host_index);
    }

    /// Whether the plan skips operation `op`, as the plan of a shrunk artifact may.
    pub fn skips_op(&self, op: u64) -> bool {
        self.run_handle.notify_observer(ObservedActivity::SkippableOp { client: self.number, op });
        self.skipped_ops.skips(self.number, op)
    }

    /// Returns the retry behaviour that active faults currently request from this client. The
    /// caller is expected to apply it, so the call counts as an effect of the most recent of these
    /// faults.
    pub fn read_retry_overrides(&self) -> RetryOverrides {
        let Some(mut world) = self.run_handle.try_world() else { return RetryOverrides::default() };
        world.env.faults.observe_retry_hints(self.host_index)
    }

    /// Returns a handle for use in [`WorkloadRun::untested`]. A client's behaviour must not depend
    /// on it.
    pub fn inspector(&self) -> RunInspector {
        RunInspector(self.run_handle)
    }

    /// Declares that this client is going to write to `topic`, whether or not it will succeed.
    pub fn declare_produce_topic(&self, topic: &str) {
        if let Some(mut world) = self.run_handle.try_world() {
            world.run_status.declare_topic(topic);
        }
    }

    /// Completes at the next event whose name is in `names`. This lets a client wait for events of
    /// nodes and their hosts without being connected to them.
    pub fn wait_for_event(
        &self,
        names: &'static [&'static str],
    ) -> impl Future<Output = ()> + Send + use<> {
        let shared = self.run_handle;
        let slot = shared.history().event_waiters.register(names);
        std::future::poll_fn(move |cx| shared.history().event_waiters.poll(slot, cx))
    }

    /// Records the start of an operation. The checks understand these values of `kind`: `put`,
    /// `write`, `cas`, `delete`, `get`, `read`, `range` and `scan`. `value` identifies what a write
    /// stores.
    pub fn record_invocation(&self, op: u64, kind: &'static str, key: &str, value: u64) {
        let key = key.to_string();
        self.host.emit(ClientEvent::Invoked { client: self.number, op, kind, key, value });
    }

    /// Records the version that an operation expects its key to have. Call it right after
    /// [`Client::record_invocation`].
    pub fn record_expected_version(&self, op: u64, version: u64) {
        self.host.emit(ClientEvent::Expects { client: self.number, op, version });
    }

    /// Records the result of an operation. `version` is the version that a write gave its key, which
    /// must grow with each write to that key. A store without versions passes 0, here and in reads.
    pub fn record_return(&self, op: u64, outcome: OpOutcome, version: u64, value: u64) {
        self.host.emit(ClientEvent::Returned {
            client: self.number,
            op,
            end: outcome,
            version,
            value,
        });
    }

    /// Records the (version, value) that an operation read from a key. Call it before
    /// [`Client::record_return`].
    pub fn record_read(&self, op: u64, key: &str, found: Option<(u64, u64)>) {
        let key = key.to_string();
        self.host.emit(ClientEvent::Read { client: self.number, op, key, found });
    }

    /// Records the (version, value) read from a key after the final fault.
    pub fn record_read_back(&self, key: &str, found: Option<(u64, u64)>) {
        let key = key.to_string();
        self.host.emit(ClientEvent::ReadBack { client: self.number, key, found });
    }

    /// Records that a key could not be read after the final fault.
    pub fn record_failed_read_back(&self, key: &str) {
        let key = key.to_string();
        self.host.emit(ClientEvent::ReadBackFailed { client: self.number, key });
    }
}
