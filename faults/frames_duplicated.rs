//! Delivers messages between the selected hosts (`on`) and the others twice. A datagram's copy
//! arrives up to `within` later. Sequence numbers prevent duplicates within a stream. Instead, the
//! start of a connection that closed without a response is replayed as a new connection, up to
//! `within` after the close. This models a proxy that retries, or early data in TCP Fast Open or
//! TLS 1.3. The listener receives stale messages again, and its responses are discarded. A
//! connection that got a response is not replayed, because there would be no reason to retry it.
//!
//! `share` applies to datagrams, and to streams opened during the fault. Copies still pending when
//! the fault ends are dropped. Each duplicate message counts as an effect.
//!
//! Not modelled: duplicates of what a listener sends on a stream. Sources: `tc netem duplicate`,
//! RFC 7413 section 6.3, RFC 8446 section 8, VOPR's packet replay.

use std::time::Duration;

use host::unit::{Ratio, nanos, show_ratio};
use seed::fault::{Fault, FaultControl};

use crate::per_target_fault;

crate::link_settings! {
    /// The parameters of `frames_duplicated`.
    pub struct Params {
        /// The fraction of datagrams, and of newly opened streams, that are duplicated.
        share: Ratio = "20%";
        /// The maximum delay of the copy.
        within: Duration = "200ms", "1us..1min";
    }
}

pub const FAULT_DESCRIPTION: &str = "\
    Duplicates a fraction of the datagrams, and of the newly opened streams, between the selected \
    hosts and the others for `lasts`.";

pub fn make_fault(p: Params) -> impl Fault {
    let sides = p.sides();
    let detail = format!(", {} twice", show_ratio(p.share));
    let inject =
        move |c: &mut FaultControl<'_>, (a, b)| c.duplicate_frames(a, b, p.share, nanos(p.within));
    per_target_fault(sides, detail, inject, |c, (a, b)| c.end_message_fault(a, b))
        .with_end_event("frames_duplicated")
}
