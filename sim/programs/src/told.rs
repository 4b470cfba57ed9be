//! The `siginfo_t` of a signal: its cause, sender and value. The real kernel would report the
//! simulator as the sender, with a pid that differs between runs. The simulated host therefore
//! stores its own `siginfo_t` until the signal is delivered or dequeued. Source: sigaction(2).
//!
//! Not modelled: a child's CPU time.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Mutex;

use crate::bell::lock;
use crate::call::{Fields, int};
use crate::process::Ending;
use crate::system::USER;

/// The length of a `siginfo_t`.
pub const LEN: usize = 128;
/// From this number on each signal counts, however many of its kind wait. Source: signal(7).
const REAL_TIME: i32 = 32;

/// A `siginfo_t`.
pub type Info = Vec<u8>;

/// The `siginfo_t` of each pending signal, keyed by target tid (0 for any thread) and signal
/// number.
#[derive(Default)]
pub struct PendingSigInfo(Mutex<BTreeMap<(u32, i32), VecDeque<Info>>>);

impl PendingSigInfo {
    pub fn put(&self, thread: u32, signal: i32, info: Info) {
        let mut waiting = lock(&self.0);
        let waiting = waiting.entry((thread, signal)).or_default();
        if signal < REAL_TIME {
            waiting.clear();
        }
        waiting.push_back(info);
    }

    /// For a signal that has come to a thread. `None`: the kernel sent it, and has said why.
    pub fn take(&self, thread: u32, signal: i32) -> Option<Info> {
        let mut waiting = lock(&self.0);
        let first = |key| waiting.get_mut(&key).and_then(VecDeque::pop_front);
        [(thread, signal), (0, signal)].into_iter().find_map(first)
    }
}

/// A process has sent it.
pub fn sent(signal: i32, code: i32, from: u32) -> Info {
    head(signal, code).int(from).int(USER).to(LEN).0
}

/// A timer has: its number and the program's own value. The timer that every process has tells of neither.
pub fn timer(signal: i32, id: i32, value: u64) -> Info {
    match id {
        0.. => head(signal, libc::SI_TIMER).int(id as u32).int(0).long(value).to(LEN).0,
        _ => head(signal, libc::SI_KERNEL).to(LEN).0,
    }
}

/// A child has ended; `waitid` says the same.
pub fn child(id: u32, ending: Ending) -> Info {
    let (code, status) = match ending & 0x7f {
        0 => (libc::CLD_EXITED, ending >> 8),
        signal => (libc::CLD_KILLED, signal),
    };
    head(libc::SIGCHLD, code).int(id).int(USER).int(status as u32).to(LEN).0
}

/// Number, error, code, and a gap.
fn head(signal: i32, code: i32) -> Fields {
    Fields::default().int(signal as u32).int(0).int(code as u32).int(0)
}

/// The same as whoever reads a descriptor of signals gets it, a `signalfd_siginfo`.
pub fn for_reader(info: &Info) -> Vec<u8> {
    let word = |at: usize| int(&info[at..at + 4]);
    let status = if word(0) == libc::SIGCHLD as u32 { word(24) } else { 0 };
    // Number, error, code, sender, user; four that nobody asked for; a fault's; then status and value.
    let fields = [word(0), word(4), word(8), word(16), word(20), 0, 0, 0, 0, 0, status, word(24)];
    let fields = fields.into_iter().fold(Fields::default(), Fields::int);
    fields.int(word(24)).int(word(28)).to(LEN).0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usual_signals_are_one_and_those_of_real_time_are_many() {
        let told = PendingSigInfo::default();
        for from in [7, 8] {
            told.put(0, libc::SIGUSR1, sent(libc::SIGUSR1, libc::SI_USER, from));
            told.put(5, 40, sent(40, libc::SI_QUEUE, from));
        }
        assert_eq!(told.take(5, libc::SIGUSR1).unwrap()[16], 8);
        assert_eq!(told.take(5, libc::SIGUSR1), None);
        assert_eq!(told.take(6, 40), None);
        assert_eq!([5, 5].map(|thread| told.take(thread, 40).unwrap()[16]), [7, 8]);
    }
}
