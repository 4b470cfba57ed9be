//! Tests of the simulator core with purpose-built nodes: the conformance suite on the simulated
//! backend, and a node that provokes each verdict.

mod conformance;
mod cores;
mod durability;
mod madsim_code;
mod overlapping_faults;
mod plans;
mod resets;
mod threads;
mod timers;
mod verdicts;
mod volumes;

use std::sync::{Arc, Mutex};

use host::{Host, Members};

use crate::doc::Doc;
use crate::outcome::Outcome;
use crate::registry::{NoParams, Registry, node, workload};
use crate::run::{Options, leak, run};
use crate::scenario::Scenario;
use crate::shared::Plugin;
use crate::workload::{Client, ClientFuture, Load, Workload};
use crate::world::World;

/// A workload whose one client performs a single dummy operation and then finishes or waits
/// forever.
#[derive(Clone, Copy)]
struct IdleWorkload {
    finishes: bool,
}

impl Workload for IdleWorkload {
    fn clients(&self) -> u64 {
        1
    }
    fn start(&self) -> Arc<dyn Load> {
        Arc::new(*self)
    }
}

impl Load for IdleWorkload {
    fn load(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            client.invoked(0, "nothing", "k", 0);
            client.returned(0, crate::event::OpEnd::Ok, 1, 0);
            if !self.finishes {
                std::future::pending::<()>().await;
            }
        })
    }
    fn read_back(self: Arc<Self>, _: Client) -> ClientFuture {
        Box::pin(async {})
    }
}

/// Returns a registry with one node, `subject`, that runs `run`.
fn registry<F, R>(run: R) -> Registry
where
    F: Future<Output = std::io::Result<()>> + Send + 'static,
    R: Fn(Host, Members) -> F + Clone + Send + Sync + 'static,
{
    let run = move |host, _: NoParams, members| run(host, members);
    Registry {
        nodes: vec![node(
            "subject",
            "Under test.",
            &[("a_plant", "For tests.")],
            &[],
            |_| Ok(()),
            run,
        )],
        workloads: vec![
            workload("idle", "Ends at once.", |_: NoParams| Ok(IdleWorkload { finishes: true })),
            workload("waits", "Never ends.", |_: NoParams| Ok(IdleWorkload { finishes: false })),
        ],
        ..Registry::default()
    }
}

fn scenario(registry: &Registry, text: &str) -> Arc<Scenario> {
    scenario_with_constants(registry, text, "")
}

/// Parses a scenario whose profile is overridden by the TOML in `constants`.
fn scenario_with_constants(registry: &Registry, text: &str, constants: &str) -> Arc<Scenario> {
    let text = format!("title = \"t\"\nprofile = \"p\"\n{text}");
    let mut doc = Doc::parse("test.toml", &text, "").unwrap();
    let price = "[cost.conformance_hold.base]\nvalue = \"20ms\"\nabout = \"a\"\norigin = \"o\"\n\
                 fitted_on = []\n";
    let profile = include_str!("../../../profiles/dotnet_container.toml");
    doc.merge(Doc::parse("dotnet_container.toml", profile, "profile").unwrap());
    doc.merge(Doc::parse("here.toml", constants, "profile").unwrap());
    doc.merge(Doc::parse("p.toml", price, "profile").unwrap());
    Arc::new(Scenario::read("test", &doc, registry).unwrap_or_else(|p| panic!("{p:?}")))
}

fn outcome(registry: Registry, text: &str, seed: u64) -> Outcome {
    let registry = leak(registry);
    let scenario = scenario(registry, text);
    run(&scenario, registry, &Options::seed(seed)).unwrap()
}

/// The values that nodes report to their test.
type Reports<T> = Arc<Mutex<Vec<T>>>;

/// Runs `node` on `hosts` hosts under an idle workload, and returns the values that it reported in
/// all boots. `constants` overrides parts of the profile.
fn collect_reports<T, F>(
    (duration, hosts, seed, constants): (&str, u64, u64, &str),
    node: impl Fn(Host, Reports<T>) -> F + Clone + Send + Sync + 'static,
) -> Vec<T>
where
    T: Send + 'static,
    F: Future<Output = std::io::Result<()>> + Send + 'static,
{
    let reports = Reports::default();
    let node_reports = reports.clone();
    let registry = leak(registry(move |host, _| node(host, node_reports.clone())));
    let scenario = scenario_with_constants(registry, &idle_scenario(duration, hosts), constants);
    run(&scenario, registry, &Options::seed(seed)).unwrap();
    std::mem::take(&mut *reports.lock().unwrap())
}

fn idle_scenario(duration: &str, hosts: u64) -> String {
    format!(
        "duration = \"{duration}\"\nsettle = \"1ms\"\n[cluster]\nnode = \"subject\"\nhosts = {hosts}\n\
         [[workload]]\nkind = \"waits\"\n"
    )
}

/// Runs a closure on the world from within a node, and wakes the engine.
fn with_world<T>(action: impl FnOnce(&mut World) -> T) -> T {
    let shared = *madsim::plugin::simulator::<Plugin>().shared;
    let mut world = shared.world();
    let result = action(&mut world);
    world.env.scheduler.wake_engine();
    result
}

/// Crashes a host's process and restarts it.
fn reboot(world: &mut World, host: usize) {
    world.crash(host);
    world.boot(host);
}
