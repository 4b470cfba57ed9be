//! Metrics of what the nodes hold: disk space, open files and connections, each as the exact peak on
//! one node; and of what power losses have discarded. They are absent if the nodes use madsim's files
//! or sockets, which the models do not see.

use performance::series::Quantity;
use record::event::KernelEvent;
use seed::check::{Check, CheckView, Finding, Measure, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::common::entry::{define_metric_group, make_without_argument};
use crate::common::metric;

pub const CHECK_DEFINITION: CheckDefinition = define_metric_group(
    "measures what one node holds at most: disk_used_max, files_max, open_files_max, \
     connections_max; and power losses: tails_lost (those that discarded bytes), lost_bytes (total discarded)",
    make_without_argument::<UsageMetrics>,
);

#[derive(Default)]
struct UsageMetrics {
    lossy_power_losses: u64,
    lost_bytes: u64,
}

impl Check for UsageMetrics {
    hears!(KernelEvent);

    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        if let Some(KernelEvent::PowerLost { lost, .. }) = observed.get() {
            self.lossy_power_losses += u64::from(*lost > 0);
            self.lost_bytes += lost;
        }
        Ok(())
    }

    fn measures(&self, view: &CheckView<'_>) -> Vec<Measure> {
        let peak =
            |quantity| (0..view.node_count()).filter_map(|node| view.peak_of(node, quantity)).max();
        let disk_used = peak(Quantity::DiskUsed);
        let metrics = [
            disk_used.map(|bytes| metric::bytes("disk_used_max", bytes)),
            peak(Quantity::FileCount).map(|count| metric::count("files_max", count)),
            peak(Quantity::OpenFiles).map(|count| metric::count("open_files_max", count)),
            peak(Quantity::Connections).map(|count| metric::count("connections_max", count)),
            disk_used.map(|_| metric::count("tails_lost", self.lossy_power_losses)),
            disk_used.map(|_| metric::bytes("lost_bytes", self.lost_bytes)),
        ];
        metrics.into_iter().flatten().collect()
    }
}
