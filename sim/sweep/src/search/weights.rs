//! How many tries a kind of fault deserves at a site, relative to other pairs.

use record::site::{BootStage, ReachedSite, SiteKind};
use seed::fault::properties::Onset;

/// Zero if a fault that begins in this way is never aimed at the site.
pub(super) fn weight(onset: Onset, site: &ReachedSite) -> u32 {
    // Recovery has about as many sites as the rest, and each restart offers all of them.
    base_weight(onset, site) * if site.stage == BootStage::Serving { 2 } else { 1 }
}

fn base_weight(onset: Onset, site: &ReachedSite) -> u32 {
    use Onset::{
        Ambient, ConnectionReset, Crash, DiskStall, FailedFsync, FailedWrite, Partition, Pause,
        PowerLoss, Stop, TornWrite,
    };
    use SiteKind::{
        Accept, Call, Event, Fsync, Fsynced, Log, Metadata, Receive, Request, Resume, Send, Serve,
        Write,
    };
    let is_serving = site.stage == BootStage::Serving;
    match (onset, site.kind) {
        // Few writes can be torn, and recovery from that is seldom tested.
        (PowerLoss, _) if site.can_tear && is_serving => 40,
        // The message may acknowledge what is then lost.
        (PowerLoss, Send) => 40,
        // Random faults hardly ever lose a request, or leave its caller waiting without a reset.
        (ConnectionReset, Call) | (PowerLoss, Serve) => 32,
        (_, Send | Call | Serve) => 0,
        (PowerLoss | TornWrite, Write | Fsync | Fsynced | Metadata) if site.has_unsynced => 16,
        // A cluster has ten times as many sites in its files as in its protocol.
        (Crash | Partition, Resume) => 48,
        (Pause, Resume) | (Crash | Partition | Pause, Receive) => 16,
        (Crash, Accept) => 16,
        (Crash, Metadata) => 8,
        (Crash, Write | Fsynced) | (PowerLoss | Crash, Event) => 4,
        // A server has about as many log lines as other sites together.
        (PowerLoss | Crash, Log | Fsync | Fsynced) => 1,
        (PowerLoss | Crash, _) => 2,
        (FailedFsync, Fsync) => 4,
        (FailedWrite | DiskStall, Metadata) => 2,
        (FailedWrite, Write) | (DiskStall, Fsync) => 2,
        // The rest disturb the exchange with other hosts, which has not begun.
        _ if !is_serving => 0,
        (Pause | Partition, Accept | Request | Event) => 4,
        (ConnectionReset, Resume | Receive | Accept) => 8,
        (Pause | Partition, Log) => 1,
        (Pause | Partition | Stop, Metadata) => 2,
        (_, Event) => u32::from(onset != Ambient),
        _ => 0,
    }
}
