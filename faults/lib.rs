//! The built-in faults. Each module implements one `kind` that a scenario's `[[fault]]` can name.
//!
//! A fault acts on hosts and hardware models, never on the protocol under test, so it works with
//! any node. It keeps no state between its start and its end, because instances are shared between
//! runs. Faults can overlap, so ending one undoes exactly what its start did to the same hosts.
//!
//! A fault's description for the timeline is hashed into the run's digest, so changing that text
//! changes digests.

use std::sync::Arc;

use host::Rng;
use host::settings::Text;
use seed::fault::{Control, Fault, Shows, Trouble};
use seed::plan::Between;
use seed::registry::{Word, fault};

/// Declares and registers the fault modules. Each has a description (`ABOUT`) and a constructor
/// (`make`). `cargo fmt` only finds modules inside a macro with this name and shape.
macro_rules! cfg_if {
    (if #[cfg(all())] { $(mod $word:ident;)* }) => {
        $(mod $word;)*

        /// Returns the registry entries of all built-in faults.
        pub fn words() -> Vec<Word<Arc<dyn Fault>>> {
            vec![$(fault(stringify!($word), $word::ABOUT, $word::make)),*]
        }
    };
}

cfg_if! {
    if #[cfg(all())] {
        mod bit_rot;
        mod class_lossy;
        mod clock_coarse;
        mod clock_drift;
        mod clock_step;
        mod clock_strobe;
        mod clock_suspended;
        mod connection_reset;
        mod cpu_steal;
        mod crash;
        mod crash_loop;
        mod dir_entry_lost;
        mod disk_fail_slow;
        mod disk_full;
        mod disk_restored;
        mod disk_slow;
        mod disk_stall;
        mod disk_wiped;
        mod frames_corrupted;
        mod frames_duplicated;
        mod frames_reordered;
        mod ids_duplicated;
        mod link_flaps;
        mod link_grey;
        mod link_half_open;
        mod link_holds;
        mod link_lossy;
        mod link_slow;
        mod network_bridge;
        mod network_partition;
        mod network_ring;
        mod pause;
        mod power_loss;
        mod rack_power_loss;
        mod read_error;
        mod reader_slow;
        mod retry_storm;
        mod sector_error;
        mod stop;
        mod suspend;
        mod sync_error;
        mod sync_lies;
        mod task_panic;
        mod thread_stall;
        mod timers_late;
        mod upgrade;
        mod write_error;
        mod write_lost;
        mod write_misdirected;
        mod write_torn;
    }
}

/// The targets of a fault: hosts, or directed links (from, to).
trait Place: Send + Sync + 'static {
    type At: Copy;

    /// Returns the targets for the `selected` hosts. The result is the same at the fault's start
    /// and end.
    fn all(&self, control: &Control<'_>, selected: &[usize]) -> Vec<Self::At>;

    /// Describes the targets for the timeline.
    fn show(&self, control: &Control<'_>, selected: &[usize]) -> String;
}

/// Targets the selected hosts themselves.
struct Selected;

impl Place for Selected {
    type At = usize;

    fn all(&self, _: &Control<'_>, selected: &[usize]) -> Vec<usize> {
        selected.to_vec()
    }

    fn show(&self, control: &Control<'_>, selected: &[usize]) -> String {
        names(control, selected)
    }
}

/// The result of injecting a fault on one target: `()` if it always applies, or a `bool` that is
/// false if the target was skipped.
trait Hits {
    fn hits(self) -> bool;
}

impl Hits for () {
    fn hits(self) -> bool {
        true
    }
}

impl Hits for bool {
    fn hits(self) -> bool {
        self
    }
}

type Act<At, R> = Box<dyn Fn(&mut Control<'_>, At) -> R + Send + Sync>;

/// A fault that applies the same action to each target and undoes it at the end. Most faults are of
/// this type.
struct Each<P: Place> {
    place: P,
    /// The text that follows the targets in the timeline.
    told: String,
    hit: Act<P::At, bool>,
    undo: Act<P::At, ()>,
    /// The fault kind for the `fault_over` event. Set if no other event shows that the fault has
    /// ended.
    over: Option<&'static str>,
}

fn each<P: Place, R: Hits>(
    place: P,
    told: impl Into<String>,
    hit: impl Fn(&mut Control<'_>, P::At) -> R + Send + Sync + 'static,
    undo: impl Fn(&mut Control<'_>, P::At) + Send + Sync + 'static,
) -> Each<P> {
    let hit = Box::new(move |control: &mut Control<'_>, at| hit(control, at).hits());
    Each { place, told: told.into(), hit, undo: Box::new(undo), over: None }
}

/// Returns a fault that partitions all target links and heals them at the end.
fn cut(place: impl Place<At = (usize, usize)>) -> impl Fault {
    each(place, "", |c, (from, to)| c.cut(from, to), |c, (from, to)| c.heal(from, to))
}

/// Returns an I/O fault on the selected hosts' files whose names start with `under`.
fn troubled(
    word: &'static str,
    told: impl Into<String>,
    under: &Text,
    trouble: Trouble,
) -> Each<Selected> {
    let under = under.0.clone();
    each(Selected, told, move |c, h| c.io(h, &under, trouble), |c, h| c.no_io(h)).over(word)
}

impl<P: Place> Each<P> {
    fn over(self, word: &'static str) -> Each<P> {
        Each { over: Some(word), ..self }
    }
}

impl<P: Place> Fault for Each<P> {
    fn begin(&self, control: &mut Control<'_>, hosts: &[usize]) -> String {
        let places = self.place.all(control, hosts);
        let hit: Vec<bool> = places.into_iter().map(|at| (self.hit)(control, at)).collect();
        if hit.iter().all(|hit| *hit) {
            return self.place.show(control, hosts) + &self.told;
        }
        // Only hosts can be skipped, never links, so the results line up with `hosts`.
        let those = |which: bool| {
            let those = hosts.iter().zip(&hit).filter(|(_, hit)| **hit == which);
            names(control, &those.map(|(host, _)| *host).collect::<Vec<_>>())
        };
        match hit.contains(&true) {
            true => format!("{}{}; spares {}", those(true), self.told, those(false)),
            false => format!("spares {}", those(false)),
        }
    }

    fn end(&self, control: &mut Control<'_>, hosts: &[usize]) {
        for at in self.place.all(control, hosts) {
            (self.undo)(control, at);
        }
        if let Some(word) = self.over {
            control.over(word, hosts);
        }
    }
}

/// Returns the hosts' names, separated by commas, for the timeline.
fn names(control: &Control<'_>, hosts: &[usize]) -> String {
    hosts.iter().map(|h| control.name(*h)).collect::<Vec<_>>().join(", ")
}

/// Shuffles `hosts` using `rng`.
fn shuffle(hosts: &mut [usize], rng: &mut Rng) {
    for i in (1..hosts.len()).rev() {
        hosts.swap(i, rng.below(i as u64 + 1) as usize);
    }
}

host::settings! {
    /// When corruption becomes visible to reads.
    pub enum Shown { Now = "now", Restart = "restart", PowerLoss = "power_loss" }
    /// The direction of the affected links: both ways, out of the selected hosts, or into them.
    pub enum Direction { Both = "both", Out = "out", In = "in" }
    /// The hosts on the other side of the affected links: the other nodes, the clients, or both.
    pub enum Others { Nodes = "nodes", Clients = "clients", All = "all" }
}

impl Shown {
    fn when(self) -> Shows {
        match self {
            Shown::Now => Shows::Now,
            Shown::Restart => Shows::Restart,
            Shown::PowerLoss => Shows::PowerLoss,
        }
    }
}

/// Returns a suffix such as ` of wal/`, or an empty string if all files are affected.
fn of(under: &Text) -> String {
    if under.0.is_empty() { String::new() } else { format!(" of {}", under.0) }
}

/// Returns a suffix such as ` to wal/`, or an empty string if all files are affected.
fn to(under: &Text) -> String {
    if under.0.is_empty() { String::new() } else { format!(" to {}", under.0) }
}

/// The sides of a link fault: the selected hosts and the others, or groups of the selected hosts.
struct Sides {
    direction: Direction,
    others: Others,
    between: Between,
}

/// Declares a link fault's parameters: its own, plus `direction`, `others` and `between`.
macro_rules! link_settings {
    ($(#[doc = $about:literal])* pub struct Params { $($own:tt)* }) => {
        host::settings! {
            $(#[doc = $about])*
            pub struct Params {
                $($own)*
                /// The affected messages: all between the two sides, those sent by the selected
                /// hosts, or those sent to them.
                direction: crate::Direction = "both";
                /// The hosts on the other side: the other nodes, the clients, or both.
                others: crate::Others = "nodes";
                /// Instead of `on`: one link, ["n1", "n3"], or all links between groups, [["n1",
                /// "n2"], ["n3"]].
                between: seed::plan::Between = "";
            }
        }

        impl Params {
            fn sides(&self) -> crate::Sides {
                let between = self.between.clone();
                crate::Sides { direction: self.direction, others: self.others, between }
            }
        }
    };
}
use link_settings;

impl Sides {
    /// Returns the affected directed links. The first `nodes` of all `hosts` are nodes, the rest
    /// clients. For each pair of groups, `Out` means from the earlier group to the later one.
    fn links(&self, selected: &[usize], nodes: usize, hosts: usize) -> Vec<(usize, usize)> {
        let others = match self.others {
            Others::Nodes => 0..nodes,
            Others::Clients => nodes..hosts,
            Others::All => 0..hosts,
        };
        let others: Vec<usize> = others.filter(|h| !selected.contains(h)).collect();
        let groups = match self.between.0.is_empty() {
            true => vec![selected, &others],
            false => self.between.groups(selected),
        };
        let mut links = Vec::new();
        for (i, group) in groups.iter().enumerate() {
            for inside in *group {
                for outside in groups[i + 1..].concat().into_iter().filter(|h| h != inside) {
                    if self.direction != Direction::In {
                        links.push((*inside, outside));
                    }
                    if self.direction != Direction::Out {
                        links.push((outside, *inside));
                    }
                }
            }
        }
        links
    }

    /// Describes the sides for the timeline, joined by the separator for the direction: both, out
    /// or in.
    fn told(
        &self,
        control: &Control<'_>,
        selected: &[usize],
        [both, out, into]: [&str; 3],
    ) -> String {
        let others = match self.others {
            Others::Nodes => "the others",
            Others::Clients => "the clients",
            Others::All => "all others",
        };
        let sides = match self.between.0.is_empty() {
            true => vec![names(control, selected), others.to_string()],
            false => self.between.groups(selected).iter().map(|g| names(control, g)).collect(),
        };
        let way = match self.direction {
            Direction::Both => both,
            Direction::Out => out,
            Direction::In => into,
        };
        sides.join(&format!(" {way} "))
    }
}

impl Place for Sides {
    type At = (usize, usize);

    fn all(&self, control: &Control<'_>, selected: &[usize]) -> Vec<(usize, usize)> {
        self.links(selected, control.nodes(), control.hosts())
    }

    fn show(&self, control: &Control<'_>, selected: &[usize]) -> String {
        self.told(control, selected, ["<->", "->", "<-"])
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use seed::registry::Params;

    use super::{Between, Direction::*, Others::*, Sides};

    #[test]
    fn only_links_between_the_sides_are_affected() {
        let links = |direction, others, selected: &[usize]| {
            Sides { direction, others, between: Between::default() }.links(selected, 4, 6)
        };
        let both = links(Both, Nodes, &[0, 1]);
        assert_eq!(both.len(), 8);
        assert!(both.iter().all(|(from, to)| (*from < 2) != (*to < 2) && *from < 4 && *to < 4));
        assert_eq!(links(Out, Nodes, &[3]), [(3, 0), (3, 1), (3, 2)]);
        assert_eq!(links(In, Nodes, &[3]), [(0, 3), (1, 3), (2, 3)]);
        assert_eq!(links(Out, Clients, &[3]), [(3, 4), (3, 5)]);
        assert_eq!(links(In, All, &[3]).len(), 5);
        assert!(links(Both, Nodes, &[0, 1, 2, 3]).is_empty());
    }

    #[test]
    fn only_links_between_groups_are_affected() {
        let links = |direction, groups, selected: &[usize]| {
            let between = host::settings::Setting::parse(groups, "").unwrap();
            Sides { direction, others: Nodes, between }.links(selected, 5, 6)
        };
        assert_eq!(links(Both, "n1,n3", &[0, 2]), [(0, 2), (2, 0)]);
        assert_eq!(links(Out, "n1 n2,n3", &[0, 1, 2]), [(0, 2), (1, 2)]);
        assert_eq!(links(In, "n4,n1,n2", &[3, 0, 1]), [(0, 3), (1, 3), (1, 0)]);
        assert!(links(Both, "leader,n1", &[0, 0]).is_empty());
    }

    #[test]
    fn every_fault_is_unique_documented_and_has_valid_defaults() {
        let words = super::words();
        let names: BTreeSet<&str> = words.iter().map(|w| w.word).collect();
        assert_eq!(names.len(), words.len());
        for word in words {
            assert!(!word.about.is_empty(), "{}", word.word);
            assert!(word.make(&Params::new()).is_ok(), "{}", word.word);
        }
    }

    #[test]
    fn misspelt_direction_is_rejected_with_a_suggestion() {
        let partition = super::words().into_iter().find(|w| w.word == "network_partition");
        let written = Params::from([("direction".to_string(), "bot".to_string())]);
        let (key, why) = partition
            .expect("the fault is registered")
            .make(&written)
            .err()
            .expect("the direction is rejected");
        assert_eq!(key, "direction");
        assert!(why.contains("did you mean `both`"), "{why}");
    }
}
