//! Causes. One file is one word that a scenario's `[[fault]]` may name; this list is all of them.
//!
//! A fault acts on hosts and models, never on the protocol that runs there, so each works for any
//! node. It keeps nothing between its beginning and its end: it is shared between runs, and faults
//! overlap, so an end undoes exactly what the beginning did to the same hosts.

use std::sync::Arc;

use host::Rng;
use host::settings::Text;
use seed::fault::{Control, Fault, Shows, Trouble};
use seed::plan::Between;
use seed::registry::{Word, fault};

/// Declares and registers the words: each is a file, which says what goes wrong (`ABOUT`) and makes it from
/// its parameters (`make`). `cargo fmt` looks for files in macros of this name and shape only.
macro_rules! cfg_if {
    (if #[cfg(all())] { $(mod $word:ident;)* }) => {
        $(mod $word;)*

        /// Every fault.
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

/// Where a fault acts: on hosts, or on directed links (from, to).
trait Place: Send + Sync + 'static {
    type At: Copy;

    /// All places, when these hosts were selected; the same at the beginning and at the end.
    fn all(&self, control: &Control<'_>, selected: &[usize]) -> Vec<Self::At>;

    /// For the story.
    fn show(&self, control: &Control<'_>, selected: &[usize]) -> String;
}

/// The selected hosts themselves.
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

/// What an act says of itself: nothing, or whether the place was hit and not spared.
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

/// What most faults are: the same is done to each place, and taken back at the end.
struct Each<P: Place> {
    place: P,
    /// What the story says behind the places.
    told: String,
    hit: Act<P::At, bool>,
    undo: Act<P::At, ()>,
    /// The word under which the story says that it is over, where nothing else does.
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

/// Cuts all links of a place; they heal at the end.
fn cut(place: impl Place<At = (usize, usize)>) -> impl Fault {
    each(place, "", |c, (from, to)| c.cut(from, to), |c, (from, to)| c.heal(from, to))
}

/// Trouble with the selected hosts' files whose names begin with `under`.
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
        // Only hosts are ever spared.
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

/// The hosts' names, for the story.
fn names(control: &Control<'_>, hosts: &[usize]) -> String {
    hosts.iter().map(|h| control.name(*h)).collect::<Vec<_>>().join(", ")
}

/// Puts the hosts into an order that the draws decide.
fn shuffle(hosts: &mut [usize], rng: &mut Rng) {
    for i in (1..hosts.len()).rev() {
        hosts.swap(i, rng.below(i as u64 + 1) as usize);
    }
}

host::settings! {
    /// When damage shows.
    pub enum Shown { Now = "now", Restart = "restart", PowerLoss = "power_loss" }
    /// Of the links between two sides, those both ways, out of the selected hosts, or in to them.
    pub enum Direction { Both = "both", Out = "out", In = "in" }
    /// Who is on the other side: the other nodes, the clients, or all of them.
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

/// ` of wal/`, or nothing where all files are meant.
fn of(under: &Text) -> String {
    if under.0.is_empty() { String::new() } else { format!(" of {}", under.0) }
}

/// ` to wal/`, or nothing.
fn to(under: &Text) -> String {
    if under.0.is_empty() { String::new() } else { format!(" to {}", under.0) }
}

/// The sides of a fault on links: the selected hosts and others, or groups among the selected ones.
struct Sides {
    direction: Direction,
    others: Others,
    between: Between,
}

/// Declares the parameters of a fault on links: its own, and the two sides.
macro_rules! link_settings {
    ($(#[doc = $about:literal])* pub struct Params { $($own:tt)* }) => {
        host::settings! {
            $(#[doc = $about])*
            pub struct Params {
                $($own)*
                /// Which frames: all between the two sides, those that the selected hosts send, or those that
                /// are sent to them.
                direction: crate::Direction = "both";
                /// Who is on the other side: the other nodes, the clients, or all of them.
                others: crate::Others = "nodes";
                /// In the place of `on`: one link, ["n1", "n3"], or all between groups, [["n1", "n2"],
                /// ["n3"]].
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
    /// With that many nodes among that many hosts. Of two groups the earlier is the inside.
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

    /// For the story, with one of these signs between the sides: both ways, out, in.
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
    fn links_between_the_sides_are_all_that_is_hit() {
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
    fn of_groups_only_the_links_from_one_to_another_are_hit() {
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
    fn each_word_stands_once_explains_itself_and_works_as_it_is() {
        let words = super::words();
        let names: BTreeSet<&str> = words.iter().map(|w| w.word).collect();
        assert_eq!(names.len(), words.len());
        for word in words {
            assert!(!word.about.is_empty(), "{}", word.word);
            assert!(word.make(&Params::new()).is_ok(), "{}", word.word);
        }
    }

    #[test]
    fn a_misspelt_direction_is_refused_with_the_nearest_word() {
        let partition = super::words().into_iter().find(|w| w.word == "network_partition");
        let written = Params::from([("direction".to_string(), "bot".to_string())]);
        let (key, why) = partition.expect("a word").make(&written).err().expect("refused");
        assert_eq!(key, "direction");
        assert!(why.contains("did you mean `both`"), "{why}");
    }
}
