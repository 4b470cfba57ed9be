//! Runs the conformance suite on the simulated backend. The node on each of the two hosts only
//! registers its `Host` with the test bench.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use conformance::{BoxFuture, CASES, ConformanceCase, ConformanceEnv, PartitionableLink};
use host::{Addr, Host};

use super::{idle_scenario_text, reboot, registry_with_node, run_scenario_text, with_world};
use crate::shared::MadsimPlugin;

type HostsByName = Arc<Mutex<BTreeMap<String, Host>>>;

struct SimConformanceTestbed {
    hosts: HostsByName,
}

impl SimConformanceTestbed {
    fn host_index(name: &str) -> usize {
        if name == "n1" { 0 } else { 1 }
    }
}

impl ConformanceEnv for SimConformanceTestbed {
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
            with_world(|world| reboot(world, Self::host_index(&name)));
            let clock = hosts.lock().unwrap()["n1"].clock();
            loop {
                if let Some(host) = hosts.lock().unwrap().get(&name) {
                    return host.clone();
                }
                clock.sleep(Duration::from_millis(1)).await;
            }
        })
    }

    fn way(&self, port: u16) -> Option<Arc<dyn PartitionableLink>> {
        Some(Arc::new(SimLink(self.addr("n2", port))))
    }

    /// Virtual time is precise, so the slack is small enough to detect madsim's 1 ms minimum sleep.
    fn sleep_slack(&self) -> Duration {
        Duration::from_micros(200)
    }

    fn ask_stop(&self, name: &str) {
        with_world(|world| world.env.request_node_stop(Self::host_index(name), 0));
    }
}

/// The link between the two hosts. Partitioning it affects all ports.
struct SimLink(Addr);

impl PartitionableLink for SimLink {
    fn addr(&self) -> Addr {
        self.0.clone()
    }

    fn cut(&self, cut: bool) {
        with_world(|w| {
            if cut {
                w.network.cut_link(&mut w.env, (0, 1), 0)
            } else {
                w.network.heal_link(&mut w.env, (0, 1), 0)
            }
        });
    }
}

fn run_conformance_case(case: &'static ConformanceCase, seed: u64) -> Result<(), String> {
    let result: Arc<Mutex<Option<Result<(), String>>>> = Arc::default();
    let hosts: HostsByName = Arc::default();
    let result_slot = result.clone();
    let node = move |host: Host, _| {
        let hosts = hosts.clone();
        let result_slot = result_slot.clone();
        async move {
            madsim::plugin::simulator::<MadsimPlugin>()
                .shared
                .world()
                .env
                .termination
                .tolerate_node_failures();
            let first = host.name() == "n1" && !hosts.lock().unwrap().contains_key("n1");
            hosts.lock().unwrap().insert(host.name().to_string(), host.clone());
            if first {
                let clock = host.clock();
                while !hosts.lock().unwrap().contains_key("n2") {
                    clock.sleep(Duration::from_millis(1)).await;
                }
                let testbed = Arc::new(SimConformanceTestbed { hosts: hosts.clone() });
                host.thread("main").spawn("case", async move {
                    *result_slot.lock().unwrap() = Some(case.run(testbed).await);
                });
            }
            std::future::pending::<std::io::Result<()>>().await
        }
    };
    let outcome = run_scenario_text(registry_with_node(node), &idle_scenario_text("120s", 2), seed);
    result
        .lock()
        .unwrap()
        .take()
        .unwrap_or_else(|| Err(format!("the case never finished: {:?}", outcome.violations)))
}

#[test]
fn simulated_backend_passes_the_conformance_suite() {
    assert_conforms(0..1);
}

#[test]
#[ignore = "slow tier"]
fn simulated_backend_passes_the_conformance_suite_in_more_seeds() {
    assert_conforms(1..5);
}

fn assert_conforms(seeds: std::ops::Range<u64>) {
    let broken: Vec<String> = CASES
        .iter()
        .flat_map(|case| seeds.clone().map(move |seed| (case, seed)))
        .filter_map(|(case, seed)| {
            let why = run_conformance_case(case, seed).err()?;
            Some(format!("{} (seed {seed}): {why}", case.name))
        })
        .collect();
    assert!(broken.is_empty(), "{}", broken.join("\n"));
}
