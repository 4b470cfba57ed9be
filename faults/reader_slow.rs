//! The processes on the selected hosts (`on`) read their connections slowly, so many bytes a second over
//! all of them, or not at all: a thread that is busy elsewhere, a consumer that cannot keep up. What is
//! not read takes up the window of its sender until that is closed; then the sender waits, or drops.
//!
//! The host computes, writes and sends as always, so it looks alive to everybody who only listens to it.
//! When the last such fault is over everything that waits can be read at once. Of several rates the
//! lowest counts. An effect is a frame that waited to be read.
//!
//! Left out: slow reading of single connections. Source: the zero window of RFC 1122 section 4.2.2.17.

use host::unit::{Rate, show_rate};
use seed::fault::Fault;

use crate::{Selected, each};

host::settings! {
    /// The parameters of `reader_slow`.
    pub struct Params {
        /// How fast the process reads, over all its connections; zero: not at all.
        rate: Rate = "10KB/s";
    }
}

pub const ABOUT: &str = "The selected hosts' processes read their connections at a limited rate, or \
                         not at all, for `lasts`.";

pub fn make(p: Params) -> impl Fault {
    let told = format!(" at {}", show_rate(p.rate));
    each(Selected, told, move |c, h| c.slow_reader(h, p.rate), |c, h| c.unslow_reader(h))
        .over("reader_slow")
}
