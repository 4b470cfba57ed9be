//! The nodes fall into two halves that reach each other only through the selected hosts (`on`): these
//! talk to everybody, the others only to their own half and to them. A partial partition, which a
//! protocol that forwards nothing sees as two overlapping clusters: with one bridge of five nodes each
//! half forms a majority with it, and both may elect.
//!
//! Who belongs to which half is drawn, by the line of the scenario. Clients reach everybody. Cuts nest,
//! and the end heals what it cut. An effect is a frame or request that vanished.
//!
//! Left out: bridges that forward. Source: Jepsen's `bridge`; Alfatafta et al., "Toward a generic fault
//! tolerance technique for partial network partitioning" (OSDI 2020).

use seed::fault::{Control, Fault};
use seed::registry::NoParams;

use crate::{Place, cut, names, shuffle};

pub const ABOUT: &str = "The other nodes fall into two halves that reach each other only through the \
                         selected hosts, for `lasts`.";

pub fn make(_: NoParams) -> impl Fault {
    cut(Bridge)
}

struct Bridge;

/// The two halves of the nodes beside the bridge; the same at the beginning and at the end.
fn halves(control: &Control<'_>, bridge: &[usize]) -> (Vec<usize>, Vec<usize>) {
    let mut rest: Vec<usize> = (0..control.nodes()).filter(|h| !bridge.contains(h)).collect();
    shuffle(&mut rest, &mut control.choice("network_bridge"));
    let mut other = rest.split_off(rest.len() / 2);
    rest.sort_unstable();
    other.sort_unstable();
    (rest, other)
}

impl Place for Bridge {
    type At = (usize, usize);

    /// Both directions of each link between the halves.
    fn all(&self, control: &Control<'_>, bridge: &[usize]) -> Vec<(usize, usize)> {
        let (one, other) = halves(control, bridge);
        let pairs = one.iter().flat_map(|a| other.iter().map(move |b| (*a, *b)));
        pairs.flat_map(|(a, b)| [(a, b), (b, a)]).collect()
    }

    fn show(&self, control: &Control<'_>, bridge: &[usize]) -> String {
        let (one, other) = halves(control, bridge);
        [&one, bridge, &other].map(|hosts| names(control, hosts)).join(" - ")
    }
}
