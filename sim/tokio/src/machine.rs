//! One simulated process: a boot of a host, or one run of a client. tokio's functions take no handle,
//! so they find it in a thread-local.

mod blocking_pool;
pub(crate) mod disk;
pub(crate) mod libraries;
pub(crate) mod output;
pub(crate) mod poller;
pub(crate) mod ports;
pub(crate) mod refusal;
pub(crate) mod replies;
pub(crate) mod resource;
pub(crate) mod runtime;
mod unstable;
pub(crate) mod watchdog;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io::Write;
use std::net::Ipv4Addr;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use blocking_pool::BlockingPool;
use disk::Disk;
use filesystem::CrashModel;
use harness::mode::Contact;
use harness::names::{HostNames, ip_of};
use harness::server::ServerBoot;
use host::backend::{Backend, OpFuture};
use host::unit::nanos;
use host::{Host, Mutex, Rng, Wall};
use madsim::task::NodeId;
use output::Output;
use poller::Poller;
use ports::Ports;
use replies::Replies;
use resource::Resources;
use seed::std_clocks::{StdClock, StdClocks};
use tokio::sync::{oneshot, watch};
use util::certificates::certificate_hint;
use watchdog::Watchdog;

use crate::libc_hooks::statics;

/// The time that a thread of the blocking pool usually takes to start a job, in nanoseconds.
const HANDOFF_NS: (u64, u64) = (5_000, 50_000);
/// One job in this many waits for up to [`SLOW_HANDOFF_MAX_NS`], as on a busy machine.
const SLOW_HANDOFF_ONE_IN: u64 = 32;
const SLOW_HANDOFF_MAX_NS: u64 = 2_000_000;

thread_local! {
    static CURRENT: RefCell<Option<Arc<Machine>>> = const { RefCell::new(None) };
    /// What the monotonic clock has shown since the process was entered.
    static MONOTONIC_TIME: Cell<Option<Duration>> = const { Cell::new(None) };
    /// The process that last ran on each madsim node, and so owns that node's tasks.
    static BY_MADSIM_NODE: RefCell<BTreeMap<NodeId, Weak<Machine>>> = RefCell::default();
}

/// What all processes of a test have in common.
#[derive(Default)]
pub(crate) struct Environment {
    pub names: HostNames,
    pub allows_task_panics: bool,
    /// Whether stdout and stderr go to the report instead of the terminal.
    pub captures_output: bool,
    pub watchdog: Watchdog,
}

pub(crate) struct Machine {
    pub host: Host,
    pub environment: Arc<Environment>,
    pub ip: Ipv4Addr,
    /// A client has none.
    pub server: Option<Arc<ServerBoot>>,
    pub clocks: StdClocks,
    pub poller: Arc<Poller>,
    /// Whether it has reached another host.
    pub contact: Mutex<Contact>,
    pub ports: Mutex<Ports>,
    pub output: Output,
    /// The signals for which the process has installed a handler.
    pub signal_handlers: Mutex<BTreeMap<i32, watch::Sender<()>>>,
    pub resources: Arc<Resources>,
    /// The replies to a client's connections. A server has none.
    pub replies: Option<Arc<Replies>>,
    blocking_pool: BlockingPool,
    /// Samples the scheduling of the process.
    pub rng: Mutex<Rng>,
    crash_model: CrashModel,
    disk: OnceLock<Disk>,
}

impl Machine {
    /// `run` tells apart the processes of one boot.
    pub fn new(
        host: Host,
        environment: Arc<Environment>,
        crash_model: CrashModel,
        run: u64,
        server: Option<Arc<ServerBoot>>,
    ) -> Arc<Machine> {
        libraries::seed_this_thread(&host);
        let mut rng = host.rng("tokio", run);
        let clocks = StdClocks::of_host(host.name());
        Arc::new(Machine {
            ip: ip_of(host.name()),
            clocks,
            poller: Arc::new(Poller::new(clocks)),
            contact: Mutex::default(),
            ports: Mutex::new(Ports::new(&mut rng)),
            output: Output::new(&host),
            signal_handlers: Mutex::new(BTreeMap::new()),
            resources: Arc::default(),
            replies: server.is_none().then(|| Arc::new(Replies::new(host.clone()))),
            blocking_pool: BlockingPool::default(),
            rng: Mutex::new(rng),
            disk: OnceLock::new(),
            server,
            crash_model,
            environment,
            host,
        })
    }

    /// The process whose code is running, unless that code is a madsim task.
    pub fn entered() -> Option<Arc<Machine>> {
        // `process::exit` destroys thread-locals while simulated code is running.
        CURRENT.try_with(|current| current.borrow().clone()).ok()?
    }

    /// Like [`Machine::entered`], without counting a reference.
    pub fn with_entered<T>(act: impl FnOnce(&Machine) -> T) -> Option<T> {
        CURRENT.try_with(|current| current.borrow().as_deref().map(act)).ok()?
    }

    /// The process that owns the madsim task that is running.
    pub fn of_madsim_task() -> Option<Arc<Machine>> {
        let node = seed::panics::is_node_code_running().then(madsim::plugin::node)?;
        BY_MADSIM_NODE.try_with(|machines| machines.borrow().get(&node)?.upgrade()).ok()?
    }

    /// Some process of this thread's run.
    pub fn any() -> Option<Arc<Machine>> {
        BY_MADSIM_NODE
            .try_with(|machines| machines.borrow().values().find_map(Weak::upgrade))
            .ok()?
    }

    /// The process whose code is running.
    pub fn current() -> Arc<Machine> {
        Machine::entered().or_else(Machine::of_madsim_task).expect(
            "in a build with `--cfg madsim`, tokio's `net`, `fs` and `signal` work only on the hosts \
             of a `Sim`; build other tests and binaries without that flag",
        )
    }

    /// Runs code of this process.
    pub fn enter<T>(self: &Arc<Self>, work: impl FnOnce() -> T) -> T {
        struct Exit<'a>(&'a Machine, Option<Arc<Machine>>);

        impl Drop for Exit<'_> {
            fn drop(&mut self) {
                if self.0.output.is_recorded() {
                    // All hosts share stdout's buffer for an unfinished line.
                    _ = std::io::stdout().flush();
                }
                statics::switch_to(self.1.as_deref());
                CURRENT.set(self.1.take());
                MONOTONIC_TIME.set(None);
                self.0.output.report_lines(&self.0.host);
            }
        }

        MONOTONIC_TIME.set(None);
        let _exit = Exit(self, CURRENT.replace(Some(self.clone())));
        statics::switch_to(Some(self));
        // The run's thread is inside a tokio runtime that only seeds tokio's generator, and runtimes
        // cannot nest.
        self.environment.watchdog.watch(self.ip, || tokio::task::block_in_place(work))
    }

    /// Reads a clock for the code that is running. tokio reads the monotonic one several times in each
    /// turn, during which time does not advance. Only madsim's clock can be advanced by a call.
    pub fn read_clock(&self, clock: StdClock) -> Option<Duration> {
        if clock != StdClock::Monotonic {
            return self.clocks.read(clock);
        }
        let time = self.clocks.read(clock);
        MONOTONIC_TIME.set(time.filter(|_| !self.clocks.follows_madsim()));
        time
    }

    /// What [`Machine::read_clock`] would return for the monotonic clock, if that is known.
    #[inline]
    pub fn unchanged_monotonic_time() -> Option<Duration> {
        MONOTONIC_TIME.get()
    }

    /// Ends the process if a panic was caught in `work`, unless the test allows that. tokio's own
    /// `unhandled_panic` would drop the other tasks before [`Resources::exit`] can order that.
    pub fn check_panics<T>(&self, work: impl FnOnce() -> T) -> T {
        if self.server.is_some() && self.environment.allows_task_panics {
            let (result, locations) = seed::panics::locate_caught_panics(work);
            for location in locations {
                let text = format!("`allow_task_panics` ignores a panic at {location}");
                self.host.note(host::NoteKind::Warning, &text);
            }
            return result;
        }
        seed::panics::propagate_caught_panic(work)
    }

    /// Makes this process the owner of the madsim tasks that the current poll spawns.
    fn claim_madsim_node(self: &Arc<Self>) {
        let node = madsim::plugin::node();
        BY_MADSIM_NODE.with_borrow_mut(|machines| {
            if machines.get(&node).is_none_or(|owner| owner.as_ptr() != Arc::as_ptr(self)) {
                machines.insert(node, Arc::downgrade(self));
            }
        });
    }

    /// Gives the hint for a certificate that the process has rejected, unless this is inside a call of
    /// the simulator, whose logs are not about certificates.
    pub fn suspect_certificate(&self) {
        if let Some(now) = self.clocks.read(StdClock::Realtime) {
            self.host.note(host::NoteKind::Hint, &certificate_hint(Wall(nanos(now)).date()));
        }
    }

    pub fn note_contact(&self, contact: Contact) {
        let mut best = self.contact.lock();
        *best = contact.max(*best);
    }

    pub fn backend(&self) -> &Arc<dyn Backend> {
        self.host.raw_backend()
    }

    pub fn disk(&self) -> &Disk {
        self.disk.get_or_init(|| Disk::mount(&self.host, self.crash_model))
    }

    /// The disk, which a server mounts at boot and a client at its first use.
    pub fn mounted_disk(&self) -> Option<&Disk> {
        self.disk.get()
    }

    /// Completes after `span`, whatever the host's clock does.
    pub fn delay(&self, span: Duration) -> OpFuture {
        self.host.true_delay(span)
    }

    /// Completes after the time that a thread takes to get a CPU.
    pub fn handoff(&self) -> OpFuture {
        let mut rng = self.rng.lock();
        let is_slow = rng.below(SLOW_HANDOFF_ONE_IN) == 0;
        let max_ns = if is_slow { SLOW_HANDOFF_MAX_NS } else { HANDOFF_NS.1 };
        self.delay(Duration::from_nanos(rng.between(HANDOFF_NS.0, max_ns)))
    }

    /// Runs `job` as tokio's blocking pool does: a little later, and even if the result is dropped.
    pub fn spawn_blocking<T: Send + 'static>(
        &self,
        job: impl Future<Output = T> + Send + 'static,
    ) -> oneshot::Receiver<T> {
        let (sender, receiver) = oneshot::channel();
        if self.resources.is_exiting() {
            return receiver;
        }
        let work = Box::pin(async move { _ = sender.send(job.await) });
        self.blocking_pool.spawn(&self.host, self.handoff(), work);
        receiver
    }

    /// Waits for the blocking pool, as the drop of a runtime does.
    async fn finish_jobs(&self) {
        while self.blocking_pool.has_jobs() {
            _ = self.delay(Duration::from_millis(1)).await;
        }
    }
}
