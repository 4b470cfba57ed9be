//! Frames of one class between the selected hosts (`on`) and the others vanish, all or a `share`, and
//! every other frame gets through: a filter that chokes on one kind of message, a queue that sheds what
//! it holds to be unimportant. They vanish from within a stream too, as if they had never been sent, so
//! this is no loss on the wire but somewhere above it.
//!
//! The class of a frame is a word that the node chose when it sent it, such as `heartbeat`, `vote` or
//! `append`; the fault knows no protocol. A class that nobody uses has no effects. An effect is a frame
//! that vanished. Left out: selection by content. Source: VOPR's and hashicorp/raft's message filters.

use host::settings::Text;
use host::unit::{Ratio, show_ratio};
use seed::fault::{Control, Fault};

use crate::each;

crate::link_settings! {
    /// The parameters of `class_lossy`.
    pub struct Params {
        /// The class word that the node sends such frames with.
        class: Text = "heartbeat";
        /// The share of them that vanishes.
        share: Ratio = "100%";
    }
}

pub const ABOUT: &str = "Frames of one class between the selected hosts and the others vanish for \
                         `lasts`. Nodes name the classes: the store's are heartbeat, vote, append, \
                         raft, answer, hello, snapshot and client.";

pub fn make(p: Params) -> impl Fault {
    let sides = p.sides();
    let told = format!(", {} of `{}` lost", show_ratio(p.share), p.class.0);
    let hit = move |c: &mut Control<'_>, (a, b)| c.drop_class(a, b, &p.class.0, p.share);
    each(sides, told, hit, |c, (a, b)| c.spare_frames(a, b)).over("class_lossy")
}
