//! Runs the conformance suite on the simulated backend. The node on each of the two hosts only
//! registers its `Host` with the test bench.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::conformance::{Bench, BoxFuture, CASES, Case, Way};
use host::{Addr, Host};

use super::{act, outcome, reboot, registry, waits};
use crate::shared::Plugin;

type Hosts = Arc<Mutex<BTreeMap<String, Host>>>;

struct SimBench {
    hosts: Hosts,
}

impl SimBench {
    fn number(name: &str) -> usize {
        if name == "n1" { 0 } else { 1 }
    }
}

impl Bench for SimBench {
    fn host(&self, name: &str) -> Host {
        self.hosts.lock().unwrap()[name].clone()
    }

    fn addr(&self, host: &str, port: u16) -> Addr {
        Addr(format!("{host}:{port}"))
    }

    fn dead_addr(&self) -> Addr {
        Addr("n2:9".to_string())
    }

    fn reboot(&self, name: &str) -> BoxFuture<Host> {
        let name = name.to_string();
        let hosts = self.hosts.clone();
        Box::pin(async move {
            hosts.lock().unwrap().remove(&name);
            act(|world| reboot(world, Self::number(&name)));
            let clock = hosts.lock().unwrap()["n1"].clock();
            loop {
                if let Some(host) = hosts.lock().unwrap().get(&name) {
                    return host.clone();
                }
                clock.sleep(Duration::from_millis(1)).await;
            }
        })
    }

    fn way(&self, port: u16) -> Option<Arc<dyn Way>> {
        Some(Arc::new(SimWay(self.addr("n2", port))))
    }

    /// Virtual time is precise, so the slack is small enough to detect madsim's 1 ms minimum sleep.
    fn sleep_slack(&self) -> Duration {
        Duration::from_micros(200)
    }

    fn ask_stop(&self, name: &str) {
        act(|world| world.env.request_stop(Self::number(name), 0));
    }
}

/// The link between the two hosts. Partitioning it affects all ports.
struct SimWay(Addr);

impl Way for SimWay {
    fn addr(&self) -> Addr {
        self.0.clone()
    }

    fn cut(&self, cut: bool) {
        act(|w| {
            if cut {
                w.network.cut(&mut w.env, (0, 1), 0)
            } else {
                w.network.heal(&mut w.env, (0, 1), 0)
            }
        });
    }
}

fn check(case: &'static Case, seed: u64) -> Result<(), String> {
    let answer: Arc<Mutex<Option<Result<(), String>>>> = Arc::default();
    let hosts: Hosts = Arc::default();
    let told = answer.clone();
    let node = move |host: Host, _| {
        let hosts = hosts.clone();
        let told = told.clone();
        async move {
            madsim::plugin::simulator::<Plugin>()
                .shared
                .world()
                .env
                .status
                .tolerate_node_failures();
            let first = host.name() == "n1" && !hosts.lock().unwrap().contains_key("n1");
            hosts.lock().unwrap().insert(host.name().to_string(), host.clone());
            if first {
                let clock = host.clock();
                while !hosts.lock().unwrap().contains_key("n2") {
                    clock.sleep(Duration::from_millis(1)).await;
                }
                let bench = Arc::new(SimBench { hosts: hosts.clone() });
                host.thread("main").spawn("case", async move {
                    *told.lock().unwrap() = Some(case.run(bench).await);
                });
            }
            std::future::pending::<std::io::Result<()>>().await
        }
    };
    let outcome = outcome(registry(node), &waits("120s", 2), seed);
    answer
        .lock()
        .unwrap()
        .take()
        .unwrap_or_else(|| Err(format!("the case never finished: {:?}", outcome.violations)))
}

#[test]
fn simulated_backend_passes_the_conformance_suite() {
    let broken: Vec<String> = CASES
        .iter()
        .flat_map(|case| (0..5).map(move |seed| (case, seed)))
        .filter_map(|(case, seed)| {
            let why = check(case, seed).err()?;
            Some(format!("{} (seed {seed}): {why}", case.name))
        })
        .collect();
    assert!(broken.is_empty(), "{}", broken.join("\n"));
}
