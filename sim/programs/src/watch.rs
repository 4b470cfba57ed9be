//! A watchdog for threads that compute without making syscalls. The simulator blocks until a
//! running thread's next syscall, so the watchdog measures the time separately. After each second
//! of CPU time, it briefly stops the thread with a signal that cannot be blocked, and `machine`
//! decides what to do. The signal's timing depends on the real machine, so deterministic behaviour
//! must not depend on it.
//!
//! Shorter computations are not detected and take no virtual time.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI32, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, Once, Weak};
use std::time::Duration;

use crate::bell::lock;
use crate::os::{self, Real};

/// The signal that only the simulator sends.
pub const STOPS: i32 = libc::SIGSTOP;
/// Processor time is told in hundredths of a second. Source: proc(5), `sysconf(_SC_CLK_TCK)`.
const SECOND: u64 = 100;

/// Which thread of a program a thread of the simulator waits for, and for the how manieth time.
#[derive(Default)]
struct Turn {
    runs: AtomicI32,
    number: AtomicU64,
}

/// All of them. Only numbers of the operating system are here, which no run ever learns.
static TURNS: Mutex<Vec<Weak<Turn>>> = Mutex::new(Vec::new());

thread_local! {
    static OWN: RefCell<Option<Arc<Turn>>> = const { RefCell::new(None) };
}

/// Has a thread watched while `turn` lasts.
pub fn during<T>(thread: Real, turn: impl FnOnce() -> T) -> T {
    let own = OWN.with_borrow_mut(|own| own.get_or_insert_with(join).clone());
    own.number.fetch_add(1, Relaxed);
    own.runs.store(thread, Relaxed);
    let done = turn();
    own.runs.store(0, Relaxed);
    done
}

/// Sends the watchman to work, once for all. A run can't do it: madsim lets nobody start threads in it.
pub fn begin() {
    static WATCHMAN: Once = Once::new();
    WATCHMAN.call_once(|| drop(std::thread::spawn(watch)));
}

fn join() -> Arc<Turn> {
    let own = Arc::default();
    lock(&TURNS).push(Arc::downgrade(&own));
    own
}

fn watch() {
    // By turn: what its thread had used when it was last looked at.
    let mut seen: BTreeMap<(Real, u64), u64> = BTreeMap::new();
    loop {
        std::thread::sleep(Duration::from_secs(1));
        let turns: Vec<Arc<Turn>> = {
            let mut turns = lock(&TURNS);
            turns.retain(|turn| turn.strong_count() > 0);
            turns.iter().filter_map(Weak::upgrade).collect()
        };
        let mut now = BTreeMap::new();
        for turn in turns {
            let key = (turn.runs.load(Relaxed), turn.number.load(Relaxed));
            free(key.0);
            let Some(used) = used(key.0) else { continue };
            let before = seen.get(&key).copied().unwrap_or(used);
            let stops = used - before.min(used) >= SECOND;
            now.insert(key, if stops { used } else { before });
            if stops && turn.number.load(Relaxed) == key.1 {
                os::remind(key.0, STOPS);
            }
        }
        seen = now;
    }
}

/// Whoever waits for the first thread of a process that somebody outside has killed waits for ever, unless
/// the ends of its other threads are fetched. Source: ptrace(2), "Death under ptrace".
fn free(thread: Real) {
    let stat = std::fs::read_to_string(format!("/proc/{thread}/stat")).unwrap_or_default();
    if !stat.rsplit_once(')').is_some_and(|(_, rest)| rest.starts_with(" Z")) {
        return;
    }
    let all = std::fs::read_dir(format!("/proc/{thread}/task")).into_iter().flatten().flatten();
    let others = all.filter_map(|entry| entry.file_name().to_str()?.parse::<Real>().ok());
    for other in others.filter(|other| *other != thread) {
        drop(os::wait(other));
    }
}

/// The processor time that a thread has used.
fn used(thread: Real) -> Option<u64> {
    let stat = std::fs::read_to_string(format!("/proc/{thread}/stat")).ok()?;
    // The name in brackets may hold anything; behind it come the third field and those after.
    let mut fields = stat.rsplit_once(')')?.1.split_whitespace().skip(11);
    Some(fields.next()?.parse::<u64>().ok()? + fields.next()?.parse::<u64>().ok()?)
}
