//! Starts and stops the clients of a phase, and restarts one whose host a fault has taken down.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use host::Host;
use record::event::KernelEvent;

use super::Engine;
use crate::backend::SimBackend;
use crate::workload::{Client, ClientFuture, WorkloadRun};
use crate::world::ScheduledEvent;

/// What a client does in a phase.
type ClientMain = fn(Arc<dyn WorkloadRun>, Client) -> ClientFuture;

struct RunningClient {
    main: ClientMain,
    task: u64,
    has_finished: Arc<AtomicBool>,
}

/// The clients of the current phase, by host.
#[derive(Default)]
pub(super) struct RunningClients(BTreeMap<usize, RunningClient>);

impl Engine {
    pub(super) fn start_clients(&mut self, numbers: Vec<usize>, main: ClientMain) {
        self.run_handle.world().run_status.set_unfinished_clients(numbers.len());
        let first_host = self.run_handle.world().env.hosts.client_indices().start;
        self.clients.0.clear();
        for number in numbers {
            self.run_handle.world().revive_client(first_host + number);
            self.spawn_client(first_host + number, main);
        }
    }

    pub(super) fn stop_clients(&mut self) {
        let mut world = self.run_handle.world();
        for client in std::mem::take(&mut self.clients.0).into_values() {
            world.cancel_task(client.task);
        }
        world.env.hosts.bump_client_generation();
        world.run_status.set_unfinished_clients(0);
    }

    /// Boots a client's host after a fault. The client continues, unless its phase is over for it.
    pub(super) fn restart_client(&mut self, host: usize) {
        let Some(boot) = self.run_handle.world().start_process(host) else { return };
        self.run_handle.emit_event(
            &mut self.run_handle.world(),
            host,
            &KernelEvent::Booted { boot },
        );
        if let Some(client) = self.clients.0.get(&host)
            && !client.has_finished.load(Ordering::Relaxed)
        {
            self.spawn_client(host, client.main);
        }
    }

    fn spawn_client(&mut self, host: usize, main: ClientMain) {
        let run_handle = self.run_handle;
        let world = run_handle.world();
        let hosts = &world.env.hosts;
        let number = host - hosts.client_indices().start;
        let boot = hosts[host].boot_number();
        let name = hosts[host].name().to_string();
        let members = hosts.members(host);
        let is_cut = matches!(self.phase, super::RunPhase::CutOff { .. });
        let cut_off = self.config.cut_off_nodes.iter().filter(|_| is_cut);
        let cut_off_hosts = cut_off.map(|node| hosts[*node].name().to_string()).collect();
        drop(world);
        let (workload, first) = self.config.client_workloads[number].clone();
        let client = Client {
            host: Host::new(Arc::new(SimBackend::new(run_handle, host, boot, name))),
            number: number as u64,
            index: number as u64 - first,
            members,
            skipped_ops: self.config.operation_mask.clone(),
            run_handle,
            host_index: host,
            settle: Duration::from_nanos(self.config.settle_phase_ns),
            load_duration: Duration::from_nanos(self.config.load_phase_ns),
            scenario_duration: self.config.scenario_duration,
            must_be_served: self.config.probes_service,
            cut_off_hosts,
            requires_fresh_reads: self.config.requires_fresh_reads,
            first_start: self.config.first_start,
            is_renewed: matches!(self.phase, super::RunPhase::RenewedLoad(_)),
        };
        let has_finished = Arc::new(AtomicBool::new(false));
        let finished = has_finished.clone();
        let root = async move {
            // Called inside the task, so that what it spawns on madsim belongs to this host.
            main(workload, client).await;
            let mut world = run_handle.world();
            if world.env.hosts[host].is_stopping() {
                let exit = ScheduledEvent::NodeExited { host, boot, error: None };
                return world.env.scheduler.schedule_in(0, exit);
            }
            finished.store(true, Ordering::Relaxed);
            world.run_status.finish_client();
            if world.run_status.unfinished_clients() == 0 {
                world.env.scheduler.wake_engine();
            }
        };
        let task = self.spawn_root_task(host, Box::pin(root));
        self.clients.0.insert(host, RunningClient { main, task, has_finished });
    }
}
