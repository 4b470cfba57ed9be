//! Passes the events that matter to the series and to the tracer of critical paths.

use std::any::Any;

use host::Event;
use host::internal::LeaseChange;

use crate::world::World;

pub(super) fn record_for_reports(world: &mut World, host: usize, event: &dyn Event) {
    let now = world.now();
    let World { env, clocks, run_status, .. } = world;
    let any: &dyn Any = event;
    if let Some(event) = any.downcast_ref() {
        env.series.on_client_event(now, host, event);
        env.trace(|tracer| tracer.on_client_event(host, event));
    } else if let Some(event) = any.downcast_ref() {
        env.trace(|tracer| tracer.on_kernel_event(host, event, run_status.phase_times()));
    } else if let Some(LeaseChange { group, expiry }) = event.lease_change() {
        let expiry = expiry.map(|mono| clocks[host].virtual_time_at(mono));
        env.series.on_lease(now, host, group, expiry.unwrap_or(now));
        env.trace(|tracer| tracer.on_lease(host, group, expiry));
    }
}
