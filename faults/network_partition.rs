//! The selected hosts (`on`) are cut off from all other nodes; among themselves they still talk.
//! Cut links are black holes: frames vanish without a reset, senders retry with growing delay. With
//! `direction = "out"` or `"in"` the cut is one-way, which is the harder half: a leader that nobody
//! hears and that hears everybody, or a follower that campaigns because it is deaf.
//!
//! With `between` the sides are drawn by hand, and who is not named reaches everybody.
//!
//! Clients reach both sides, as they do when a switch between racks fails; this is what tempts a
//! stale leader to answer. Cuts nest, so partitions may overlap and each end heals what it cut.
//!
//! Left out: links that are merely lossy or slow (`link_lossy`, `link_slow`), and bridges (two halves
//! that share one host). Shapes after Jepsen's partitioner and madsim's `clog`.

use seed::fault::{Control, Fault};
use seed::plan::Between;

use crate::{Direction, Others, Place, Sides, cut};

host::settings! {
    /// The parameters of `network_partition`.
    pub struct Params {
        /// Which frames vanish: all between the two sides, those that the selected hosts send, or
        /// those that are sent to them.
        direction: Direction = "both";
        /// In the place of `on`: one link, ["n1", "n3"], or all between groups, [["n1", "n2"], ["n3"]].
        between: Between = "";
    }
}

pub const ABOUT: &str = "The selected hosts and all other nodes no longer reach each other for \
                         `lasts`; `direction` makes it one-way.";

pub fn make(p: Params) -> impl Fault {
    cut(p)
}

impl Params {
    fn sides(&self) -> Sides {
        Sides { direction: self.direction, others: Others::Nodes, between: self.between.clone() }
    }
}

impl Place for Params {
    type At = (usize, usize);

    fn all(&self, control: &Control<'_>, hosts: &[usize]) -> Vec<(usize, usize)> {
        self.sides().all(control, hosts)
    }

    fn show(&self, control: &Control<'_>, hosts: &[usize]) -> String {
        self.sides().told(control, hosts, ["|", "-/->", "<-/-"])
    }
}
