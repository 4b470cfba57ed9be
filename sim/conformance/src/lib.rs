//! The conformance suite: the guarantees that every backend gives a node. This crate's tests run
//! the cases against the real backend, and the kernel's tests run them against the simulated one,
//! to verify that both behave the same. A case is plain async code that uses only host handles and
//! a [`ConformanceEnv`].
//!
//! A test runner must create a new bench for each case, and poll the case's future in a task on
//! host `n1`. Work for `n2` runs in tasks on `n2`. In simulation, the profile must give the work
//! kind [`EXCLUSIVITY_TEST_WORK_KIND`] a cost of [`EXCLUSIVITY_TEST_WORK_COST`], the links must be
//! healthy, and a round trip must take at most a few milliseconds. The cases tolerate a slow
//! backend, but never one that completes a wait early.
//!
//! Not covered: performance, and durability across a power loss, which is tested on the disk model.

mod disk;
mod lifecycle;
mod memory;
mod net;
mod time;
mod timeouts;

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use host::{Addr, Clock, Host};
use tokio_real::sync::oneshot;

/// The boxed future that benches and cases return.
pub type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send + 'static>>;

/// The test environment of a case: two hosts, and an address without a listener.
pub trait ConformanceEnv: Send + Sync + 'static {
    /// Returns the handle for the current boot of `n1` or `n2`.
    fn host(&self, name: &str) -> Host;
    /// Returns the address of `port` on `host`.
    fn addr(&self, host: &str, port: u16) -> Addr;
    /// Returns an address at which connections are refused or time out.
    fn dead_addr(&self) -> Addr;
    /// Restarts the host with the same disk. The shutdown may or may not be graceful.
    fn reboot(&self, name: &str) -> BoxFuture<Host>;
    /// Requests a graceful shutdown of the host's node.
    fn ask_stop(&self, name: &str);
    /// Returns a link from `n1` to a port on `n2` that can be partitioned. If the bench does not
    /// support partitions, it returns `None`, and cases that need one are skipped.
    fn way(&self, _port: u16) -> Option<Arc<dyn PartitionableLink>> {
        None
    }
    /// The maximum time by which a sleep may overrun on an idle host.
    fn sleep_slack(&self) -> Duration {
        Duration::from_millis(100)
    }
}

/// A network link between two hosts. While partitioned, it silently drops everything that `n1`
/// sends.
pub trait PartitionableLink: Send + Sync + 'static {
    /// The address that `n1` connects to in order to use this link.
    fn addr(&self) -> Addr;
    /// Partitions the link if `cut` is true, and heals it otherwise.
    fn cut(&self, cut: bool);
}

/// The kind of work that the thread-exclusivity cases run.
pub const EXCLUSIVITY_TEST_WORK_KIND: &str = "conformance_hold";
/// The cost of [`EXCLUSIVITY_TEST_WORK_KIND`] work. Running it takes at least this long.
pub const EXCLUSIVITY_TEST_WORK_COST: Duration = Duration::from_millis(20);

/// How long a case waits for an expected event.
const WAIT_TIMEOUT: Duration = Duration::from_secs(10);

fn ms(n: u64) -> Duration {
    Duration::from_millis(n)
}

/// The result of a case: success, or a description of the failure.
pub type CaseResult = Result<(), String>;

/// A test of one guarantee of the host interface.
#[derive(Clone, Copy)]
pub struct ConformanceCase {
    /// The name of the case's function, which states the guarantee.
    pub name: &'static str,
    run: fn(Arc<dyn ConformanceEnv>) -> BoxFuture<CaseResult>,
}

impl ConformanceCase {
    /// Runs the case. The future must be polled by a task on `n1`.
    pub fn run(&self, env: Arc<dyn ConformanceEnv>) -> BoxFuture<CaseResult> {
        (self.run)(env)
    }
}

macro_rules! cases {
    ($($module:ident :: $name:ident,)*) => {
        /// All cases. Cases that end a boot or panic come last.
        pub const CASES: &[ConformanceCase] = &[
            $(ConformanceCase { name: stringify!($name), run: |bench| Box::pin($module::$name(bench)) },)*
        ];
    };
}

cases! {
    disk::append_sync_reopen,
    disk::concurrent_appends_get_distinct_offsets,
    disk::write_at_writes_all_extents,
    disk::make_durable_stores_what_was_read,
    disk::holes_read_as_zero,
    disk::read_is_short_at_end_of_file,
    disk::truncate_shrinks_and_extends,
    disk::open_modes,
    disk::rename_replaces_its_target,
    disk::directory_rename_moves_its_contents,
    disk::removed_file_stays_readable_through_open_handles,
    disk::list_is_sorted_and_filtered_by_prefix,
    disk::file_lock_is_exclusive,
    disk::lock_in_common_directory_excludes_other_hosts,
    disk::volume_behaves_like_a_directory,
    disk::scoped_host_sees_only_its_directory,
    net::frames_arrive_once_and_in_order,
    net::half_close_delivers_everything,
    net::abort_is_seen_as_a_reset,
    net::full_window_blocks_senders,
    net::dropped_recv_loses_no_frames,
    net::connect_without_listener_fails_in_time,
    net::address_has_at_most_one_listener,
    timeouts::reset_before_accept_does_not_block_later_connections,
    timeouts::partition_is_detected_and_reconnect_works_after_heal,
    timeouts::peer_that_never_reads_times_out,
    timeouts::idle_peer_does_not_time_out,
    net::datagrams_are_intact_and_never_block,
    time::sleeps_are_never_early,
    time::timers_use_the_awake_clock,
    time::sleeps_end_in_order,
    time::within_times_out_on_time,
    time::alarms_can_be_rescheduled,
    time::run_excludes_other_tasks,
    time::block_excludes_other_tasks,
    time::block_continues_after_nested_run,
    memory::reservations_are_counted_and_released,
    memory::collection_preserves_reservations,
    lifecycle::tasks_can_be_joined,
    lifecycle::tasks_can_be_cancelled,
    lifecycle::random_streams_differ,
    lifecycle::stop_request_reaches_current_and_later_waiters,
    lifecycle::reboot_preserves_only_the_disk,
    disk::lock_is_released_on_reboot,
    memory::reservations_from_old_boot_have_no_effect,
    lifecycle::panic_affects_only_its_host,
}

/// Fails the case with a message unless the condition holds.
macro_rules! ensure {
    ($holds:expr, $($why:tt)+) => {
        if !$holds {
            return Err(format!($($why)+));
        }
    };
}
use ensure;

/// Converts an I/O error into a case's failure message.
trait ErrorContext<T> {
    fn context(self, operation: &str) -> Result<T, String>;
}

impl<T> ErrorContext<T> for io::Result<T> {
    fn context(self, operation: &str) -> Result<T, String> {
        self.map_err(|why| format!("{operation}: {why} ({:?})", why.kind()))
    }
}

/// The pending result of a task that was spawned on a host.
struct PendingTaskResult<T> {
    task_name: &'static str,
    receiver: oneshot::Receiver<Result<T, String>>,
}

/// Spawns a task on the host's `main` thread.
fn spawn_on_main_thread<T: Send + 'static>(
    host: &Host,
    task_name: &'static str,
    work: impl Future<Output = Result<T, String>> + Send + 'static,
) -> PendingTaskResult<T> {
    let (tx, receiver) = oneshot::channel();
    host.thread("main").spawn(task_name, async move {
        let _ = tx.send(work.await);
    });
    PendingTaskResult { task_name, receiver }
}

impl<T> PendingTaskResult<T> {
    /// Waits for the result. `clock` must belong to the caller's host.
    async fn wait(self, clock: &Clock) -> Result<T, String> {
        match clock.timeout(WAIT_TIMEOUT, self.receiver).await {
            Some(Ok(result)) => result,
            Some(Err(_)) => Err(format!("{}: the task ended without a result", self.task_name)),
            None => Err(format!("{}: no result within {WAIT_TIMEOUT:?}", self.task_name)),
        }
    }
}
