//! Frames between the selected hosts (`on`) and the others take longer: a detour, a full buffer in a
//! switch, a tunnel that is too narrow. `adds` is put on the way of every frame; `bandwidth`, if it
//! is given, is a ceiling for each link in each direction. Nothing is lost, and a stream's frames
//! stay in order, also when the fault ends and later frames travel faster.
//!
//! Where such faults overlap on a link, what they add is summed up and the lowest bandwidth counts;
//! each takes back only its own. Clients are spared unless `others` says otherwise, as in
//! `network_partition`. An effect is a frame that was sent over such a link.
//!
//! Left out: jitter beyond the link's own, and frames that are under way when the fault begins or
//! ends. Source: `tc netem delay` and `rate`.

use std::time::Duration;

use host::unit::{Rate, nanos, show, show_rate};
use seed::fault::{Control, Fault};

use crate::each;

crate::link_settings! {
    /// The parameters of `link_slow`.
    pub struct Params {
        /// How much longer a frame travels.
        adds: Duration = "20ms", "0ns..1min";
        /// The bandwidth of each link, at most; zero leaves it as it is.
        bandwidth: Rate = "0B/s";
    }
}

pub const ABOUT: &str =
    "Frames between the selected hosts and the others travel longer for `lasts`.";

pub fn make(p: Params) -> impl Fault {
    let narrow = match p.bandwidth {
        Rate(0) => String::new(),
        rate => format!(", at most {}", show_rate(rate)),
    };
    let told = format!(", {} more{narrow}", show(p.adds));
    let hit = move |c: &mut Control<'_>, (a, b)| c.slow_link(a, b, nanos(p.adds), p.bandwidth);
    each(p.sides(), told, hit, |c, (a, b)| c.unslow_link(a, b)).over("link_slow")
}
