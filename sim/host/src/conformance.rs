//! The conformance suite: the guarantees that every backend gives a node. This crate's tests run
//! the cases against the real backend, and the kernel's tests run them against the simulated one,
//! to verify that both behave the same. A case is plain async code that uses only host handles and
//! a [`Bench`].
//!
//! A test runner must create a new bench for each case, and poll the case's future in a task on
//! host `n1`. Work for `n2` runs in tasks on `n2`. In simulation, the profile must give the work
//! kind [`HOLD_KIND`] a cost of [`HOLD`], the links must be healthy, and a round trip must take at
//! most a few milliseconds. The cases tolerate a slow backend, but never one that completes a wait
//! early.
//!
//! Not covered: performance, and durability across a power loss, which is tested on the disk model.

mod disk;
mod life;
mod memory;
mod net;
mod silence;
mod time;

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use tokio_real::sync::oneshot;

use crate::{Addr, Clock, Host};

/// The boxed future that benches and cases return.
pub type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send + 'static>>;

/// The test environment of a case: two hosts, and an address without a listener.
pub trait Bench: Send + Sync + 'static {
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
    fn way(&self, _port: u16) -> Option<Arc<dyn Way>> {
        None
    }
    /// The maximum time by which a sleep may overrun on an idle host.
    fn sleep_slack(&self) -> Duration {
        Duration::from_millis(100)
    }
}

/// A network link between two hosts. While partitioned, it silently drops everything that `n1`
/// sends.
pub trait Way: Send + Sync + 'static {
    /// The address that `n1` connects to in order to use this link.
    fn addr(&self) -> Addr;
    /// Partitions the link if `cut` is true, and heals it otherwise.
    fn cut(&self, cut: bool);
}

/// The kind of work that the thread-exclusivity cases run.
pub const HOLD_KIND: &str = "conformance_hold";
/// The cost of [`HOLD_KIND`] work. Running it takes at least this long.
pub const HOLD: Duration = Duration::from_millis(20);

/// How long a case waits for an expected event.
const PATIENCE: Duration = Duration::from_secs(10);

fn ms(n: u64) -> Duration {
    Duration::from_millis(n)
}

/// The result of a case: success, or a description of the failure.
pub type Outcome = Result<(), String>;

/// A test of one guarantee of the host interface.
#[derive(Clone, Copy)]
pub struct Case {
    /// The name of the case's function, which states the guarantee.
    pub name: &'static str,
    run: fn(Arc<dyn Bench>) -> BoxFuture<Outcome>,
}

impl Case {
    /// Runs the case. The future must be polled by a task on `n1`.
    pub fn run(&self, bench: Arc<dyn Bench>) -> BoxFuture<Outcome> {
        (self.run)(bench)
    }
}

macro_rules! cases {
    ($($module:ident :: $name:ident,)*) => {
        /// All cases. Cases that end a boot or panic come last.
        pub const CASES: &[Case] = &[
            $(Case { name: stringify!($name), run: |bench| Box::pin($module::$name(bench)) },)*
        ];
    };
}

cases! {
    disk::append_sync_reopen,
    disk::appends_get_offsets_of_their_own,
    disk::write_at_takes_several_extents,
    disk::make_durable_stores_what_was_read,
    disk::holes_read_as_zero,
    disk::a_read_is_short_at_the_end,
    disk::truncate_cuts_and_extends,
    disk::open_modes,
    disk::rename_replaces_its_target,
    disk::a_folder_is_renamed_with_all_in_it,
    disk::remove_spares_open_handles,
    disk::list_is_sorted_and_keeps_to_the_prefix,
    disk::a_locked_file_has_one_opener,
    disk::a_common_lock_excludes_other_hosts,
    disk::a_volume_is_a_folder_like_any_other,
    disk::a_part_of_a_node_sees_its_own_files,
    net::frames_arrive_once_and_in_order,
    net::half_close_delivers_everything,
    net::abort_is_seen_as_a_reset,
    net::a_full_window_makes_senders_wait,
    net::a_dropped_recv_loses_nothing,
    net::dialling_the_dead_ends_in_time,
    net::an_address_has_one_listener,
    silence::a_reset_before_it_is_accepted_keeps_nobody_waiting,
    silence::a_cut_is_noticed_and_over_once_it_heals,
    silence::a_peer_that_reads_nothing_is_given_up,
    silence::a_peer_at_leisure_is_not_given_up,
    net::datagrams_are_whole_and_never_wait,
    time::sleeps_are_never_early,
    time::timers_go_by_the_time_awake,
    time::sleeps_end_in_order,
    time::within_gives_up_in_time,
    time::alarms_can_be_moved,
    time::a_held_thread_polls_nobody_else,
    time::a_blocked_thread_polls_nobody_else,
    time::a_block_outlasts_a_run_in_it,
    memory::claims_count_and_go,
    memory::a_collection_leaves_what_is_claimed,
    life::tasks_can_be_joined,
    life::tasks_can_be_cancelled,
    life::random_streams_differ,
    life::stopping_is_told_and_remembered,
    life::a_new_boot_keeps_the_disk_and_nothing_else,
    disk::a_lock_ends_with_its_boot,
    memory::claims_of_an_ended_boot_do_nothing,
    life::a_panic_stays_in_its_host,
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
trait Said<T> {
    fn said(self, what: &str) -> Result<T, String>;
}

impl<T> Said<T> for io::Result<T> {
    fn said(self, what: &str) -> Result<T, String> {
        self.map_err(|why| format!("{what}: {why} ({:?})", why.kind()))
    }
}

/// The pending result of a task that was spawned on a host.
struct Reply<T> {
    what: &'static str,
    answer: oneshot::Receiver<Result<T, String>>,
}

/// Spawns a task on the host's `main` thread.
fn ask<T: Send + 'static>(
    host: &Host,
    what: &'static str,
    work: impl Future<Output = Result<T, String>> + Send + 'static,
) -> Reply<T> {
    let (tx, answer) = oneshot::channel();
    host.thread("main").spawn(what, async move {
        let _ = tx.send(work.await);
    });
    Reply { what, answer }
}

impl<T> Reply<T> {
    /// Waits for the result. `clock` must belong to the caller's host.
    async fn get(self, clock: &Clock) -> Result<T, String> {
        match clock.within(PATIENCE, self.answer).await {
            Some(Ok(answer)) => answer,
            Some(Err(_)) => Err(format!("{}: the task ended without a result", self.what)),
            None => Err(format!("{}: no result within {PATIENCE:?}", self.what)),
        }
    }
}
