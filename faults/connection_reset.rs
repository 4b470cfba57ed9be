//! A share of the streams between the selected hosts (`on`) and the others is reset, in the middle of
//! whatever was on its way: a load balancer that restarts, an operator's `tcpkill`. Both ends see it at
//! once; frames under way are gone, and neither side knows how many of its last ones were read.
//!
//! With `every` this is repeated for as long as the fault lasts, so that what was dialled anew is reset
//! too; without, it happens once. With `direction` only connections that were dialled by the selected
//! hosts, or by the others, are hit. An effect is a connection that was reset. There is nothing to undo.
//!
//! Left out: resets that only one side hears (`link_half_open` has the silence). Source: RFC 793,
//! FoundationDB's connection failures.

use std::time::Duration;

use host::unit::{Ratio, nanos, show, show_ratio};
use seed::fault::{Control, Fault};

use crate::{Direction, Others, Place, Sides};

host::settings! {
    /// The parameters of `connection_reset`.
    pub struct Params {
        /// The share of the connections that is reset.
        share: Ratio = "100%";
        /// How long until it happens again; zero: it happens once.
        every: Duration = "0ns", "0ns..1h";
        /// Which connections: all between the two sides, those that the selected hosts dialled, or
        /// those that the others did.
        direction: Direction = "both";
        /// Who is on the other side: the other nodes, the clients, or all of them.
        others: Others = "nodes";
        /// In the place of `on`: one link, ["n1", "n3"], or all between groups, [["n1", "n2"], ["n3"]].
        between: seed::plan::Between = "";
    }
}

pub const ABOUT: &str = "A share of the connections between the selected hosts and the others is \
                         reset, once or again and again for `lasts`.";

pub fn make(p: Params) -> impl Fault {
    p
}

impl Params {
    fn sides(&self) -> Sides {
        Sides { direction: self.direction, others: self.others, between: self.between.clone() }
    }
}

impl Fault for Params {
    fn begin(&self, control: &mut Control<'_>, hosts: &[usize]) -> String {
        self.again(control, hosts, 0);
        let again = match self.every {
            Duration::ZERO => String::new(),
            every => format!(" every {}", show(every)),
        };
        let share = show_ratio(self.share);
        format!("{}, {share} of the connections{again}", self.sides().show(control, hosts))
    }

    fn again(&self, control: &mut Control<'_>, hosts: &[usize], number: u64) {
        for (from, to) in self.sides().all(control, hosts) {
            control.reset_connections(from, to, self.share);
        }
        if !self.every.is_zero() {
            control.again(nanos(self.every), number + 1);
        }
    }

    fn end(&self, control: &mut Control<'_>, hosts: &[usize]) {
        control.over("connection_reset", hosts);
    }
}
