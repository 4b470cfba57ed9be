//! Tests of the simulator core with purpose-built nodes: the conformance suite on the simulated
//! backend, and a node that provokes each verdict.

mod conformance;
mod cores;
mod crash_models;
mod durability;
mod invariants;
mod madsim_code;
mod madsim_io;
mod overlapping_faults;
mod plans;
mod process_exit;
mod resets;
mod scenario_settings;
mod threads;
mod timers;
mod verdicts;
mod volumes;

use std::sync::{Arc, Mutex};

use config::doc::TomlDoc;
use host::{Host, Members};

use crate::outcome::Outcome;
use crate::registry::{NoParams, Registry, define_node, define_workload};
use crate::run::{Hooks, Options, leak, run_seed};
use crate::scenario::Scenario;
use crate::shared::MadsimPlugin;
use crate::workload::{Client, ClientFuture, Workload, WorkloadRun};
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
    fn start(&self) -> Arc<dyn WorkloadRun> {
        Arc::new(*self)
    }
}

impl WorkloadRun for IdleWorkload {
    fn load(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            client.record_invocation(0, "nothing", "k", 0);
            client.record_return(0, record::event::OpOutcome::Ok, 1, 0);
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
fn registry_with_node<F, R>(run: R) -> Registry
where
    F: Future<Output = std::io::Result<()>> + Send + 'static,
    R: Fn(Host, Members) -> F + Clone + Send + Sync + 'static,
{
    let run = move |host, _: NoParams, members| run(host, members);
    Registry {
        nodes: vec![define_node(
            "subject",
            "Under test.",
            &[("a_plant", "For tests.")],
            &[],
            |_| Ok(()),
            run,
        )],
        workloads: vec![
            define_workload("idle", "Ends at once.", |_: NoParams| {
                Ok(IdleWorkload { finishes: true })
            }),
            define_workload("waits", "Never ends.", |_: NoParams| {
                Ok(IdleWorkload { finishes: false })
            }),
        ],
        ..Registry::default()
    }
}

fn parse_scenario(registry: &Registry, text: &str) -> Arc<Scenario> {
    parse_with_profile_overrides(registry, text, "")
}

/// Parses a scenario whose profile is overridden by the TOML in `constants`.
fn parse_with_profile_overrides(registry: &Registry, text: &str, constants: &str) -> Arc<Scenario> {
    let text = format!("title = \"t\"\nprofile = \"p\"\n{text}");
    let mut doc = TomlDoc::parse("test.toml", &text, "").unwrap();
    let cost_toml = "[cost.conformance_hold.base]\nvalue = \"20ms\"\nabout = \"a\"\norigin = \"o\"\n\
                 fitted_on = []\n";
    let profile = include_str!("../../../profiles/dotnet_container.toml");
    doc.merge(TomlDoc::parse("dotnet_container.toml", profile, "profile").unwrap());
    doc.merge(TomlDoc::parse("here.toml", constants, "profile").unwrap());
    doc.merge(TomlDoc::parse("p.toml", cost_toml, "profile").unwrap());
    Arc::new(Scenario::read("test", &doc, registry).unwrap_or_else(|p| panic!("{p:?}")))
}

fn run_scenario_text(registry: Registry, text: &str, seed: u64) -> Outcome {
    let registry = leak(registry);
    let scenario = parse_scenario(registry, text);
    run_seed(&scenario, registry, &Options::seed(seed), Hooks::default()).unwrap()
}

/// The values that nodes report to their test.
type NodeReports<T> = Arc<Mutex<Vec<T>>>;

/// Runs `node` on `hosts` hosts under an idle workload, and returns the values that it reported in
/// all boots. `constants` overrides parts of the profile.
fn run_and_collect_reports<T, F>(
    (duration, hosts, seed, constants): (&str, u64, u64, &str),
    node: impl Fn(Host, NodeReports<T>) -> F + Clone + Send + Sync + 'static,
) -> Vec<T>
where
    T: Send + 'static,
    F: Future<Output = std::io::Result<()>> + Send + 'static,
{
    let reports = NodeReports::default();
    let node_reports = reports.clone();
    let registry = leak(registry_with_node(move |host, _| node(host, node_reports.clone())));
    let scenario =
        parse_with_profile_overrides(registry, &idle_scenario_text(duration, hosts), constants);
    run_seed(&scenario, registry, &Options::seed(seed), Hooks::default()).unwrap();
    std::mem::take(&mut *reports.lock().unwrap())
}

fn idle_scenario_text(duration: &str, hosts: u64) -> String {
    format!(
        "duration = \"{duration}\"\nsettle = \"1ms\"\n[cluster]\nnode = \"subject\"\nhosts = {hosts}\n\
         [[workload]]\nkind = \"waits\"\n"
    )
}

/// Runs a closure on the world from within a node, and wakes the engine.
fn with_world<T>(action: impl FnOnce(&mut World) -> T) -> T {
    let shared = *madsim::plugin::simulator::<MadsimPlugin>().shared;
    let mut world = shared.world();
    let result = action(&mut world);
    world.env.scheduler.wake_engine();
    result
}

/// Crashes a host's process and restarts it.
fn reboot(world: &mut World, host: usize) {
    world.crash_process(host);
    world.boot_host(host);
}
