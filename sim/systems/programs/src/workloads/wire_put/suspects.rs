//! Notices a host that has stopped serving while the others work. The next restart or change of the
//! leader would repair it, so some seeds end their load there, and leave the verdict to the inspection.

use std::collections::BTreeMap;
use std::time::Duration;

use host::unit::nanos;

/// All times are virtual.
#[derive(Default)]
pub(super) struct Suspects {
    /// Since when each host has owed a client an answer, without an excuse.
    silent_since_ns: BTreeMap<String, u64>,
    failed_at_ns: BTreeMap<String, u64>,
    last_success_ns: u64,
}

impl Suspects {
    pub fn on_request(&mut self, host: &str, now_ns: u64) {
        if !self.silent_since_ns.contains_key(host) {
            self.silent_since_ns.insert(host.to_string(), now_ns);
        }
    }

    /// The host has served a request, or has referred it to another.
    pub fn on_answer(&mut self, host: &str) {
        self.silent_since_ns.remove(host);
    }

    /// Restarts the time of the hosts whose silence has a reason.
    pub fn excuse(&mut self, now_ns: u64, has_reason: impl Fn(&str) -> bool) {
        for (_, since_ns) in self.silent_since_ns.iter_mut().filter(|(host, _)| has_reason(host)) {
            *since_ns = now_ns;
        }
    }

    pub fn on_failure(&mut self, host: &str, now_ns: u64) {
        self.failed_at_ns.insert(host.to_string(), now_ns);
    }

    /// Returns whether another host has failed a request after a silence of `patience`. One that no
    /// client has asked since its restart is not stuck.
    pub fn on_success(&mut self, now_ns: u64, patience: Duration) -> bool {
        // One host is always the first to be back after an outage of all.
        let was_outage = now_ns - self.last_success_ns > nanos(patience) / 2;
        self.excuse(now_ns, |_| was_outage);
        self.last_success_ns = now_ns;
        self.silent_since_ns.iter().any(|(host, since_ns)| {
            self.failed_at_ns.get(host).is_some_and(|at_ns| *at_ns >= since_ns + nanos(patience))
        })
    }
}

#[test]
fn only_an_unexplained_silence_is_suspect() {
    let mut suspects = Suspects::default();
    let stuck_at = |suspects: &mut Suspects, times: [u64; 3]| {
        times.map(|now_ns| suspects.on_success(now_ns, Duration::from_nanos(10)))
    };
    suspects.on_request("n2", 0);
    assert_eq!(stuck_at(&mut suspects, [20, 24, 28]), [false; 3], "an outage of all");
    suspects.excuse(29, |host| host == "n2");
    suspects.on_failure("n2", 30);
    assert_eq!(stuck_at(&mut suspects, [32, 36, 40]), [false; 3], "no client has asked again");
    suspects.on_failure("n2", 41);
    assert_eq!(stuck_at(&mut suspects, [41, 42, 43]), [true; 3]);
    suspects.on_answer("n2");
    assert_eq!(stuck_at(&mut suspects, [44, 48, 52]), [false; 3]);
}
