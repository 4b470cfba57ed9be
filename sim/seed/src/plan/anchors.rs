//! What the faults of a plan were anchored to. Times replay a run only on the build that recorded
//! it; with anchors, another build can look for the same situation.
//!
//! In a file they are the key
//! `anchor` of a `[[fired]]` entry, and the table `[anchors]`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::time::Duration;

use config::doc::SettingsReader;
use host::settings::Text;
use host::unit::nanos;
use record::site::SiteId;

use super::names::is_node_name;
use super::values::{format_duration_ns, quote_toml_string};
use crate::Time;
use crate::failure_cause::{FailureCause, FaultFamily};

const CAUSE_TABLE: &str = "anchors.cause";

/// The anchors of a plan.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Anchors {
    /// By the index in `Plan::exact`. The failure does not need a fault without an anchor.
    pub by_fault: BTreeMap<usize, Anchor>,
    /// The sites of the recording build, by their [stem](record::site::site_stem). A site that is
    /// not among them may have replaced one that is.
    pub known_sites: BTreeSet<SiteId>,
    /// The files that the failing run changed while it served. A build that lacks one may lack the situation.
    pub files: BTreeSet<String>,
    /// How many varied runs were tried on the recording build.
    pub trial_count: u64,
    /// How many of those failed.
    pub hit_count: u64,
    /// The cause of the failure, which tells it from a known one that a varied run may meet.
    pub cause: Option<FailureCause>,
}

/// The situation in which one fault fired.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Anchor {
    /// When it fired, since the start of the load phase. This gives the order of the faults and
    /// the distances between them.
    pub offset_ns: Time,
    /// The host that was the leader.
    pub leader: Option<String>,
    /// What a node had just done.
    pub site: Option<SiteAnchor>,
}

/// The visit of a site that a fault followed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SiteAnchor {
    /// The name of the site.
    pub name: String,
    /// The visitor.
    pub host: String,
    /// Which of that host's visits since the previous fault it was, from 1.
    pub nth: u64,
    /// The time from the visit to the fault.
    pub after_ns: Time,
    /// Whether the failure was seen to depend on it. If not, it may be a coincidence.
    pub is_required: bool,
}

host::settings! {
    /// The key `anchor` of a `[[fired]]` entry.
    pub struct AnchorKeys {
        /// When the fault fired, since the start of the load phase.
        offset: Duration = "0ns", "0ns..24h";
        /// The host that was the leader.
        leader: Text = "";
        /// The site that a node had just visited.
        site: Text = "";
        /// That node.
        on: Text = "";
        /// Which of its visits since the previous fault it was.
        nth: u64 = "1", "1..1000000000";
        /// The time from the visit to the fault.
        after: Duration = "0ns", "0ns..24h";
        /// Whether the failure depends on the site.
        required: bool = "false";
    }

    /// The numbers in `[anchors]`.
    pub struct AnchorTrialKeys {
        /// How many varied runs were tried when the plan was saved.
        trials: u64 = "0", "0..1000000";
        /// How many of them failed.
        hits: u64 = "0", "0..1000000";
    }
}

impl Anchors {
    /// The anchors in the order in which their faults fired, each with its fault's index.
    pub fn in_order(&self) -> Vec<(usize, &Anchor)> {
        let mut anchors: Vec<_> = self.by_fault.iter().map(|(index, it)| (*index, it)).collect();
        anchors.sort_by_key(|(_, anchor)| anchor.offset_ns);
        anchors
    }

    /// Reads `[anchors]`, which every anchored plan has, and the anchor of each `[[fired]]`.
    pub(super) fn read(reader: &mut SettingsReader<'_>, nodes: u64) -> Option<Anchors> {
        let mut anchors = Anchors::default();
        for index in 0..reader.doc.count_tables("fired") {
            let section = format!("fired.{index}.anchor");
            if reader.doc.has_table(&section) {
                anchors.by_fault.insert(index, Anchor::read(reader, &section, nodes));
            }
        }
        if !reader.doc.has_table("anchors") {
            reader.declare_key("", "anchors");
            return (!anchors.by_fault.is_empty()).then_some(anchors);
        }
        let AnchorTrialKeys { trials, hits } = reader.read_settings("anchors", "");
        anchors.trial_count = trials;
        anchors.hit_count = hits.min(trials);
        for word in reader.read_scalar("anchors", "sites").unwrap_or_default().split_whitespace() {
            match SiteId::parse(word) {
                Some(id) => _ = anchors.known_sites.insert(id),
                None => reader.add_problem(
                    "anchors.sites",
                    format!("`{word}` is not the id of a site, which has 8 hexadecimal digits"),
                ),
            }
        }
        anchors.files = reader.read_list("anchors", "files").into_iter().collect();
        anchors.cause = reader.doc.has_table(CAUSE_TABLE).then(|| read_cause(reader));
        Some(anchors)
    }

    pub(super) fn write_table(&self, out: &mut String) {
        let sites: Vec<String> = self.known_sites.iter().map(SiteId::to_string).collect();
        let _ = writeln!(
            out,
            "\n[anchors]\ntrials = {}\nhits = {}\nsites = \"{}\"",
            self.trial_count,
            self.hit_count,
            sites.join(" ")
        );
        let files: Vec<String> = self.files.iter().map(|it| quote_toml_string(it)).collect();
        let _ = writeln!(out, "files = [{}]", files.join(", "));
        self.cause.iter().for_each(|cause| write_cause(cause, out));
    }
}

fn read_cause(reader: &mut SettingsReader<'_>) -> FailureCause {
    let [needs, may_need] = ["needs", "may_need"].map(|key| {
        let mut families = BTreeSet::new();
        for name in reader.read_list(CAUSE_TABLE, key) {
            match FaultFamily::ALL.into_iter().find(|family| family.name() == name) {
                Some(family) => _ = families.insert(family),
                None => reader.add_problem(
                    &format!("{CAUSE_TABLE}.{key}"),
                    format!("unknown family of faults `{name}`"),
                ),
            }
        }
        families
    });
    let [dropped, site, lost, crashed_in] =
        ["dropped", "site", "lost", "crashed_in"].map(|key| reader.read_scalar(CAUSE_TABLE, key));
    FailureCause { needs, may_need, dropped, site, lost, crashed_in }
}

fn write_cause(cause: &FailureCause, out: &mut String) {
    let _ = writeln!(out, "\n[{CAUSE_TABLE}]");
    for (key, families) in [("needs", &cause.needs), ("may_need", &cause.may_need)] {
        let names: Vec<_> = families.iter().map(|it| quote_toml_string(it.name())).collect();
        let _ = writeln!(out, "{key} = [{}]", names.join(", "));
    }
    for (key, value) in [
        ("dropped", &cause.dropped),
        ("site", &cause.site),
        ("lost", &cause.lost),
        ("crashed_in", &cause.crashed_in),
    ] {
        if let Some(value) = value {
            let _ = writeln!(out, "{key} = {}", quote_toml_string(value));
        }
    }
}

impl Anchor {
    fn read(reader: &mut SettingsReader<'_>, section: &str, nodes: u64) -> Anchor {
        let keys: AnchorKeys = reader.read_settings(section, "");
        let has_site = !keys.site.0.is_empty();
        let has_leader = !keys.leader.0.is_empty();
        for (key, host, is_set) in
            [("leader", &keys.leader.0, has_leader), ("on", &keys.on.0, has_site)]
        {
            if is_set && !is_node_name(host, nodes) {
                let text = format!("unknown host `{host}`; the hosts are n1 to n{nodes}");
                reader.add_problem(&format!("{section}.{key}"), text);
            }
        }
        Anchor {
            offset_ns: nanos(keys.offset),
            leader: has_leader.then_some(keys.leader.0),
            site: has_site.then(|| SiteAnchor {
                name: keys.site.0,
                host: keys.on.0,
                nth: keys.nth,
                after_ns: nanos(keys.after),
                is_required: keys.required,
            }),
        }
    }

    pub(super) fn write_key(&self, out: &mut String) {
        let _ = write!(out, "anchor = {{ offset = \"{}\"", format_duration_ns(self.offset_ns));
        if let Some(leader) = &self.leader {
            let _ = write!(out, ", leader = {}", quote_toml_string(leader));
        }
        if let Some(SiteAnchor { name, host, nth, after_ns, is_required }) = &self.site {
            let _ = write!(
                out,
                ", site = {}, on = {}, nth = {nth}, after = \"{}\", required = {is_required}",
                quote_toml_string(name),
                quote_toml_string(host),
                format_duration_ns(*after_ns)
            );
        }
        out.push_str(" }\n");
    }
}
