//! Notices code that never yields. Nothing can interrupt it, but the test can fail instead of hanging.

use std::cell::OnceCell;
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::sync::{Arc, Weak};

use host::Mutex;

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
        let run = Arc::new(RunThread { name, host: 0.into(), inspections: 0.into() });
        let mut runs = self.0.lock();
        runs.retain(|run| run.strong_count() > 0);
        runs.push(Arc::downgrade(&run));
        run
    }

    /// Returns a run and its host that have not yielded during the last `limit` calls. Counting
    /// calls, and not time, leaves out the time for which a debugger stops the process.
    pub fn inspect(&self, limit: u32) -> Option<(String, Ipv4Addr)> {
        self.0.lock().iter().filter_map(Weak::upgrade).find_map(|run| {
            let host = run.host.load(Relaxed);
            let is_stuck = host != 0 && run.inspections.fetch_add(1, Relaxed) >= limit;
            is_stuck.then(|| (run.name.clone(), host.into()))
        })
    }
}
