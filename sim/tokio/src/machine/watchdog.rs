//! Notices code that never yields. Nothing can interrupt it, but the test can fail instead of hanging.

use std::cell::OnceCell;
use std::net::Ipv4Addr;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock, Weak};

use harness::mode::USE_PROCESSES;
use harness::names::HostNames;
use host::Mutex;
use seed::heartbeat::MadsimHeartbeat;

/// The seconds of real time for which code may run without yielding.
const HANG_SECONDS: u32 = 30;
/// The same after an escape, which has already decided the result.
const HANG_SECONDS_AFTER_ESCAPE: u32 = 2;

thread_local! {
    static THIS_RUN: OnceCell<Arc<RunThread>> = const { OnceCell::new() };
}

struct RunThread {
    /// `seed N`.
    name: String,
    /// The address of the host whose code is running, or 0.
    host: AtomicU32,
    /// The number of inspections since that code was entered.
    inspections: AtomicU32,
    madsim: MadsimHeartbeat,
    first_escape: OnceLock<String>,
}

/// Keeps the message of an escape. A loop around a refused sleep never ends, so the run cannot
/// report it.
pub(crate) fn record_escape(message: &str) {
    _ = THIS_RUN.try_with(|run| run.get().map(|run| run.first_escape.set(message.into())));
}

impl RunThread {
    fn inspect(&self, names: &HostNames) -> Option<String> {
        let (culprit, seconds) = match names.host_at(Ipv4Addr::from(self.host.load(Relaxed)).into())
        {
            Some(host) => (host, self.inspections.fetch_add(1, Relaxed)),
            None => ("a madsim task".to_string(), self.madsim.inspect()),
        };
        let run = &self.name;
        if let Some(escape) = self.first_escape.get() {
            return (seconds >= HANG_SECONDS_AFTER_ESCAPE).then(|| format!("{run}: {escape}"));
        }
        (seconds >= HANG_SECONDS).then(|| {
            format!(
                "{run}: {culprit} has not yielded for {HANG_SECONDS} s of real time. Look for a \
                 loop without `.await`, or a `std::sync` lock that is held across one. A \
                 `spawn_blocking` that waits for a task is valid, but needs a thread: \
                 {USE_PROCESSES}. To see the place, run the same test in a debugger and \
                 interrupt the thread `{run}`."
            )
        })
    }
}

/// The runs of one test.
#[derive(Default)]
pub(crate) struct Watchdog(Mutex<Vec<Weak<RunThread>>>);

impl Watchdog {
    /// Runs code of the host at `ip`.
    pub fn watch<T>(&self, ip: Ipv4Addr, work: impl FnOnce() -> T) -> T {
        struct Leave<'a>(&'a RunThread);

        impl Drop for Leave<'_> {
            fn drop(&mut self) {
                self.0.host.store(0, Relaxed);
            }
        }

        THIS_RUN.with(|run| {
            let run = Leave(run.get_or_init(|| self.add_this_thread()));
            run.0.inspections.store(0, Relaxed);
            run.0.host.store(ip.into(), Relaxed);
            work()
        })
    }

    fn add_this_thread(&self) -> Arc<RunThread> {
        let name = std::thread::current().name().unwrap_or_default().to_string();
        let run = Arc::new(RunThread {
            name,
            host: 0.into(),
            inspections: 0.into(),
            madsim: MadsimHeartbeat::of_this_run(),
            first_escape: OnceLock::new(),
        });
        let mut runs = self.0.lock();
        runs.retain(|run| run.strong_count() > 0);
        runs.push(Arc::downgrade(&run));
        run
    }

    /// Describes a run that hangs. Call it once a second: counting calls, and not time, leaves out
    /// the time for which a debugger stops the process.
    pub fn inspect(&self, names: &HostNames) -> Option<String> {
        self.0.lock().iter().filter_map(Weak::upgrade).find_map(|run| run.inspect(names))
    }
}
