//! How many tries a kind of fault deserves at a site, relative to other pairs.

use seed::internal::{BootStage, ReachedSite, SiteKind};

/// The faults that change conditions for a while. The moment at which they begin hardly matters.
const AMBIENT_PREFIXES: [&str; 8] = [
    "clock_",
    "compute_slow",
    "cpu_steal",
    "disk_slow",
    "disk_fail_slow",
    "link_slow",
    "thread_holds",
    "timers_",
];

/// Zero if the fault is never aimed at the site.
pub(super) fn weight(fault: &str, site: &ReachedSite) -> u32 {
    // Recovery has about as many sites as the rest, and each restart offers all of them.
    base_weight(basic_kind(fault), site) * if site.stage == BootStage::Serving { 2 } else { 1 }
}

/// The fault that `fault` resembles at the moment at which it begins.
pub(super) fn basic_kind(fault: &str) -> &str {
    match fault {
        "crash_loop" => "crash",
        "rack_power_loss" => "power_loss",
        "suspend" => "pause",
        "link_flaps" | "network_bridge" | "network_ring" => "network_partition",
        _ => fault,
    }
}

fn base_weight(fault: &str, site: &ReachedSite) -> u32 {
    use SiteKind::{
        Accept, Event, Fsync, Fsynced, Log, Metadata, Receive, Request, Resume, Send, Write,
    };
    let is_serving = site.stage == BootStage::Serving;
    match (fault, site.kind) {
        // Few writes can be torn, and recovery from that is seldom tested.
        ("power_loss", _) if site.can_tear && is_serving => 40,
        // The message may acknowledge what is then lost.
        ("power_loss", Send) => 40,
        (_, Send) => 0,
        ("power_loss" | "write_torn", Write | Fsync | Fsynced | Metadata) if site.has_unsynced => {
            16
        }
        // A cluster has ten times as many sites in its files as in its protocol.
        ("crash" | "network_partition", Resume) => 48,
        ("pause", Resume) | ("crash" | "network_partition" | "pause", Receive) => 16,
        ("crash", Accept) => 16,
        ("crash", Metadata) => 8,
        ("crash", Write | Fsynced) | ("power_loss" | "crash", Event) => 4,
        // A server has about as many log lines as other sites together.
        ("power_loss" | "crash", Log | Fsync | Fsynced) => 1,
        ("power_loss" | "crash", _) => 2,
        ("sync_error", Fsync) => 4,
        ("disk_full" | "write_error" | "disk_stall", Metadata) => 2,
        ("disk_full" | "write_error", Write) | ("disk_stall", Fsync) => 2,
        // The rest disturb the exchange with other hosts, which has not begun.
        _ if !is_serving => 0,
        ("pause" | "network_partition", Accept | Request | Event) => 4,
        ("connection_reset", Resume | Receive | Accept) => 8,
        ("pause" | "network_partition", Log) => 1,
        ("pause" | "network_partition" | "stop", Metadata) => 2,
        (_, Event) => u32::from(!AMBIENT_PREFIXES.iter().any(|it| fault.starts_with(it))),
        _ => 0,
    }
}
