//! The built-in faults. Each module implements one `kind` that a scenario's `[[fault]]` can name.
//!
//! A fault acts on hosts and hardware models, never on the protocol under test, so it works with
//! any node. It keeps no state between its start and its end, because instances are shared between
//! runs. Faults can overlap, so ending one undoes exactly what its start did to the same hosts.
//!
//! A fault's description for the timeline is hashed into the run's digest, so changing that text
//! changes digests.
//!
//! # Supported API
//!
//! The list of definitions for a registry, the faults' names and settings, and the types of the
//! settings that they share.
//!
//! # Example
//!
//! This scenario entry kills the leader's process 1 to 3 s into the load phase, and restarts it 0.5
//! to 2 s later. The seed picks a value from each range.
//!
//! ```toml
//! [[fault]]
//! kind = "crash"
//! on = "leader"
//! when = "1s..3s"
//! lasts = "500ms..2s"
//! ```

use std::sync::Arc;

use host::Rng;
use host::settings::Text;
use seed::fault::properties::FaultProperties;
use seed::fault::{DamageOnset, Fault, FaultControl, IoEffect};
use seed::plan::HostGroups;
use seed::registry::{Definition, define_fault};

/// Declares and registers the fault modules. Each has a description (`FAULT_DESCRIPTION`), a
/// constructor (`make_fault`), and optionally `PROPERTIES`. `cargo fmt` only finds modules inside a
/// macro with this name and shape.
macro_rules! cfg_if {
    (if #[cfg(all())] { $(mod $word:ident;)* }) => {
        $(mod $word;)*

        /// Returns the registry entries of all built-in faults.
        pub fn words() -> Vec<Definition<Arc<dyn Fault>>> {
            const PROPERTIES: FaultProperties = FaultProperties::NONE;
            vec![$({
                // The module's own `PROPERTIES` hide the default.
                use $word::*;
                define_fault(stringify!($word), FAULT_DESCRIPTION, make_fault).with_properties(PROPERTIES)
            }),*]
        }
    };
}

cfg_if! {
    if #[cfg(all())] {
        mod address_change;
        mod bit_rot;
        mod class_lossy;
        mod clock_coarse;
        mod clock_drift;
        mod clock_step;
        mod clock_strobe;
        mod clock_suspended;
        mod compute_slow;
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
        mod dns_error;
        mod dns_slow;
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
        mod requests_late;
        mod retry_storm;
        mod rollout;
        mod sector_error;
        mod segments_split;
        mod stop;
        mod suspend;
        mod sync_error;
        mod sync_lies;
        mod task_panic;
        mod thread_holds;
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
trait FaultTargets: Send + Sync + 'static {
    type Target: Copy;

    /// Returns the targets for the `selected` hosts. The result is the same at the fault's start
    /// and end.
    fn resolve(&self, control: &FaultControl<'_>, selected: &[usize]) -> Vec<Self::Target>;

    /// Describes the targets for the timeline.
    fn describe(&self, control: &FaultControl<'_>, selected: &[usize]) -> String;
}

/// Targets the selected hosts themselves.
struct SelectedHosts;

impl FaultTargets for SelectedHosts {
    type Target = usize;

    fn resolve(&self, _: &FaultControl<'_>, selected: &[usize]) -> Vec<usize> {
        selected.to_vec()
    }

    fn describe(&self, control: &FaultControl<'_>, selected: &[usize]) -> String {
        join_host_names(control, selected)
    }
}

/// The result of injecting a fault on one target: `()` if it always applies, or a `bool` that is
/// false if the target was skipped.
trait InjectResult {
    fn was_injected(self) -> bool;
}

impl InjectResult for () {
    fn was_injected(self) -> bool {
        true
    }
}

impl InjectResult for bool {
    fn was_injected(self) -> bool {
        self
    }
}

type TargetAction<At, R> = Box<dyn Fn(&mut FaultControl<'_>, At) -> R + Send + Sync>;

/// A fault that applies the same action to each target and undoes it at the end. Most faults are of
/// this type.
struct PerTargetFault<P: FaultTargets> {
    targets: P,
    /// The text that follows the targets in the timeline.
    timeline_detail: String,
    inject: TargetAction<P::Target, bool>,
    undo: TargetAction<P::Target, ()>,
    /// The fault kind for the `fault_over` event. Set if no other event shows that the fault has
    /// ended.
    end_event_kind: Option<&'static str>,
}

fn per_target_fault<P: FaultTargets, R: InjectResult>(
    targets: P,
    detail: impl Into<String>,
    inject: impl Fn(&mut FaultControl<'_>, P::Target) -> R + Send + Sync + 'static,
    undo: impl Fn(&mut FaultControl<'_>, P::Target) + Send + Sync + 'static,
) -> PerTargetFault<P> {
    let inject =
        Box::new(move |control: &mut FaultControl<'_>, at| inject(control, at).was_injected());
    PerTargetFault {
        targets,
        timeline_detail: detail.into(),
        inject,
        undo: Box::new(undo),
        end_event_kind: None,
    }
}

/// Returns a fault that partitions all target links and heals them at the end.
fn link_partition_fault(targets: impl FaultTargets<Target = (usize, usize)>) -> impl Fault {
    per_target_fault(targets, "", |c, (from, to)| c.cut(from, to), |c, (from, to)| c.heal(from, to))
}

/// Returns an I/O fault on the selected hosts' files whose names start with `under`.
fn io_fault(
    kind: &'static str,
    detail: impl Into<String>,
    under: &Text,
    effect: IoEffect,
) -> PerTargetFault<SelectedHosts> {
    let under = under.0.clone();
    per_target_fault(
        SelectedHosts,
        detail,
        move |c, h| c.inject_io_fault(h, &under, effect),
        |c, h| c.clear_io_fault(h),
    )
    .with_end_event(kind)
}

impl<P: FaultTargets> PerTargetFault<P> {
    fn with_end_event(self, kind: &'static str) -> PerTargetFault<P> {
        PerTargetFault { end_event_kind: Some(kind), ..self }
    }
}

impl<P: FaultTargets> Fault for PerTargetFault<P> {
    fn begin(&self, control: &mut FaultControl<'_>, hosts: &[usize]) -> String {
        let targets = self.targets.resolve(control, hosts);
        let injected: Vec<bool> =
            targets.into_iter().map(|at| (self.inject)(control, at)).collect();
        if injected.iter().all(|injected| *injected) {
            return self.targets.describe(control, hosts) + &self.timeline_detail;
        }
        // Only hosts can be skipped, never links, so the results line up with `hosts`.
        let host_names = |was_injected: bool| {
            let host_names =
                hosts.iter().zip(&injected).filter(|(_, injected)| **injected == was_injected);
            join_host_names(control, &host_names.map(|(host, _)| *host).collect::<Vec<_>>())
        };
        match injected.contains(&true) {
            true => format!(
                "{}{}; spares {}",
                host_names(true),
                self.timeline_detail,
                host_names(false)
            ),
            false => format!("spares {}", host_names(false)),
        }
    }

    fn end(&self, control: &mut FaultControl<'_>, hosts: &[usize]) {
        for at in self.targets.resolve(control, hosts) {
            (self.undo)(control, at);
        }
        if let Some(kind) = self.end_event_kind {
            control.emit_fault_ended(kind, hosts);
        }
    }
}

/// Returns the hosts' names, separated by commas, for the timeline.
fn join_host_names(control: &FaultControl<'_>, hosts: &[usize]) -> String {
    hosts.iter().map(|h| control.host_name(*h)).collect::<Vec<_>>().join(", ")
}

/// Shuffles `hosts` using `rng`.
fn shuffle(hosts: &mut [usize], rng: &mut Rng) {
    for i in (1..hosts.len()).rev() {
        hosts.swap(i, rng.below(i as u64 + 1) as usize);
    }
}

host::settings! {
    /// When corruption becomes visible to reads.
    pub enum CorruptionOnset { Now = "now", Restart = "restart", PowerLoss = "power_loss" }
    /// The direction of the affected links: both ways, out of the selected hosts, or into them.
    pub enum Direction { Both = "both", Out = "out", In = "in" }
    /// The hosts on the other side of the affected links: the other nodes, the clients, or both.
    pub enum LinkPeers { Nodes = "nodes", Clients = "clients", All = "all" }
}

impl CorruptionOnset {
    fn to_damage_visibility(self) -> DamageOnset {
        match self {
            CorruptionOnset::Now => DamageOnset::Now,
            CorruptionOnset::Restart => DamageOnset::Restart,
            CorruptionOnset::PowerLoss => DamageOnset::PowerLoss,
        }
    }
}

/// Returns a suffix such as ` of wal/`, or an empty string if all files are affected.
fn format_of_path_phrase(under: &Text) -> String {
    if under.0.is_empty() { String::new() } else { format!(" of {}", under.0) }
}

/// Returns a suffix such as ` to wal/`, or an empty string if all files are affected.
fn format_to_path_phrase(under: &Text) -> String {
    if under.0.is_empty() { String::new() } else { format!(" to {}", under.0) }
}

/// The sides of a link fault: the selected hosts and the others, or groups of the selected hosts.
struct LinkSides {
    direction: Direction,
    others: LinkPeers,
    host_groups: HostGroups,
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
                others: crate::LinkPeers = "nodes";
                /// Instead of `on`: one link, `["n1", "n3"]`, or all links between groups,
                /// `[["n1", "n2"], ["n3"]]`. Other links are unaffected. `leader` and `follower` may
                /// replace a name, and `direction = "out"` means left to right.
                between: seed::plan::HostGroups = "";
            }
        }

        impl Params {
            fn sides(&self) -> crate::LinkSides {
                let between = self.between.clone();
                crate::LinkSides { direction: self.direction, others: self.others, host_groups: between }
            }
        }
    };
}
use link_settings;

impl LinkSides {
    /// Returns the affected directed links. The first `nodes` of all `hosts` are nodes, the rest
    /// clients. For each pair of groups, `Out` means from the earlier group to the later one.
    fn affected_links(
        &self,
        selected: &[usize],
        nodes: usize,
        hosts: usize,
    ) -> Vec<(usize, usize)> {
        let others = match self.others {
            LinkPeers::Nodes => 0..nodes,
            LinkPeers::Clients => nodes..hosts,
            LinkPeers::All => 0..hosts,
        };
        let others: Vec<usize> = others.filter(|h| !selected.contains(h)).collect();
        let groups = match self.host_groups.0.is_empty() {
            true => vec![selected, &others],
            false => self.host_groups.split_hosts(selected),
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
    fn describe_with_arrows(
        &self,
        control: &FaultControl<'_>,
        selected: &[usize],
        [both, out, into]: [&str; 3],
    ) -> String {
        let others = match self.others {
            LinkPeers::Nodes => "the others",
            LinkPeers::Clients => "the clients",
            LinkPeers::All => "all others",
        };
        let sides = match self.host_groups.0.is_empty() {
            true => vec![join_host_names(control, selected), others.to_string()],
            false => self
                .host_groups
                .split_hosts(selected)
                .iter()
                .map(|g| join_host_names(control, g))
                .collect(),
        };
        let separator = match self.direction {
            Direction::Both => both,
            Direction::Out => out,
            Direction::In => into,
        };
        sides.join(&format!(" {separator} "))
    }
}

impl FaultTargets for LinkSides {
    type Target = (usize, usize);

    fn resolve(&self, control: &FaultControl<'_>, selected: &[usize]) -> Vec<(usize, usize)> {
        self.affected_links(selected, control.node_count(), control.host_count())
    }

    fn describe(&self, control: &FaultControl<'_>, selected: &[usize]) -> String {
        self.describe_with_arrows(control, selected, ["<->", "->", "<-"])
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use seed::registry::Params;

    use super::{Direction::*, HostGroups, LinkPeers::*, LinkSides};

    #[test]
    fn only_links_between_the_sides_are_affected() {
        let links = |direction, others, selected: &[usize]| {
            LinkSides { direction, others, host_groups: HostGroups::default() }
                .affected_links(selected, 4, 6)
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
            let host_groups = host::settings::Setting::parse(groups, "").unwrap();
            LinkSides { direction, others: Nodes, host_groups }.affected_links(selected, 5, 6)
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
