//! Limits the total rate at which each selected host (`on`) reads from its connections, or stops it
//! reading. Models a busy thread or a consumer that cannot keep up. Unread data fills the sender's
//! window, and the sender then blocks or drops messages.
//!
//! The host still computes, writes and sends normally, so it looks healthy to peers that only
//! receive from it. If faults overlap, the lowest rate applies. When the last one ends, all pending
//! data can be read immediately. Each message that had to wait counts as an effect.
//!
//! Not modelled: slow reads on individual connections. Source: the zero window of RFC 1122 section
//! 4.2.2.17.

use host::unit::{Rate, show_rate};
use seed::fault::Fault;

use crate::{SelectedHosts, per_target_fault};

host::settings! {
    /// The parameters of `reader_slow`.
    pub struct ReaderSlowParams {
        /// The process's total read rate over all connections. Zero stops all reads.
        rate: Rate = "10KB/s";
    }
}

pub const FAULT_DESCRIPTION: &str = "\
    The selected hosts' processes read their connections at a limited rate, or not at all, for \
    `lasts`.";

pub fn make_fault(p: ReaderSlowParams) -> impl Fault {
    let detail = format!(" at {}", show_rate(p.rate));
    per_target_fault(
        SelectedHosts,
        detail,
        move |c, h| c.slow_reader(h, p.rate),
        |c, h| c.unslow_reader(h),
    )
    .with_end_event("reader_slow")
}
