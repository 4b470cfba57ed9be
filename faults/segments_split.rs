//! Splits the TCP writes between the selected hosts (`on`) and the others at any byte, so that a
//! reader gets part of a message. Without this fault, data is split only at segment boundaries.
//! A real stream is split elsewhere by a proxy, a smaller MTU, or a window that is nearly full.
//!
//! `share` is the probability that a write is split. Its rest may be split again. Each split counts
//! as an effect. Only programs and their clients are affected, because nodes exchange whole messages.
//!
//! Source: RFC 9293 section 3.7, by which segments need not match writes.

use std::time::Duration;

use host::unit::{Ratio, nanos, show_duration, show_ratio};
use seed::fault::{Fault, FaultControl};

use crate::per_target_fault;

crate::link_settings! {
    /// The parameters of `segments_split`.
    pub struct Params {
        /// The fraction of writes that are split.
        share: Ratio = "50%";
        /// The maximum time between the two parts.
        gap: Duration = "1ms", "1us..1min";
    }
}

pub const FAULT_DESCRIPTION: &str = "\
    Splits a fraction of the TCP writes between the selected programs and the others at any byte \
    for `lasts`, so that a read returns part of a message.";

pub fn make_fault(p: Params) -> impl Fault {
    let detail = format!(", {} up to {} apart", show_ratio(p.share), show_duration(p.gap));
    let inject =
        move |c: &mut FaultControl<'_>, (a, b)| c.split_segments(a, b, p.share, nanos(p.gap));
    per_target_fault(p.sides(), detail, inject, |c, (a, b)| c.end_message_fault(a, b))
        .with_end_event("segments_split")
}
