//! Passes the events that matter to the series and to the tracer of critical paths.

use std::any::Any;

use host::{Event, LeaseChange};

use crate::world::World;

/// `is_redundant` is the answer of [`crate::command_runs::CommandRuns`] for the event.
pub(super) fn record_for_reports(
    world: &mut World,
    host: usize,
    event: &dyn Event,
    is_redundant: bool,
) {
    let now = world.now();
    let World { env, clocks, run_status, .. } = world;
    let any: &dyn Any = event;
    if let Some(event) = any.downcast_ref() {
        env.series.on_client_event(now, host, event, is_redundant);
        env.trace(|tracer| tracer.on_client_event(host, event, is_redundant));
    } else if let Some(event) = any.downcast_ref() {
        env.trace(|tracer| tracer.on_kernel_event(host, event, run_status.phase_times()));
    } else if let Some(LeaseChange { group, expiry_ns }) = event.lease_change() {
        let expiry = expiry_ns.map(|ns| clocks[host].virtual_time_at(host::Mono(ns)));
        env.series.on_lease(now, host, group, expiry.unwrap_or(now));
        env.trace(|tracer| tracer.on_lease(host, group, expiry));
    }
}
