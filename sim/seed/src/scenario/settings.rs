//! The scenario keys that the released tables have no field for. A new key is a field of one of the
//! structs here, and needs nothing else to be read, validated, shown, explained and `--set`.
//!
//! An omitted key is not listed among the effective values, so it does not change the hash of a
//! scenario.

use std::time::Duration;

use filesystem::PersistenceModel;
use host::LinePattern;
use host::internal::is_set_by_flag;
use host::settings::{SettingField, Settings, Text};
use host::unit::Ratio;

use super::TopLevelKeys;
use super::bounds::{BOUNDS_KEY, Bound};
use super::date::StartDate;
use super::names::{Choices, pick_value};
use crate::aim::Aim;
use crate::check::{CheckSettings, FinalFault, SteadyPeriod};
use crate::doc::{EffectiveSetting, RawValue, SettingsReader};
use crate::draw::RandomStreams;
use crate::profile::OptionalConstants;
use crate::registry::{BootFn, Definition, Params};

host::settings! {
    /// The fault injected into all nodes simultaneously before clients read their data back.
    pub enum FinalFaultSetting { PowerLoss = "power_loss", Crash = "crash", Nothing = "none" }

    /// Whether the computation of programs takes virtual time.
    pub enum ComputationSetting { Ignored = "ignored", Charged = "charged" }

    /// The keys in `[check]`.
    pub struct OptionalCheckKeys {
        /// The data model of the operations that clients print: one of the `judge` models, such as
        /// `cas-register`, `set` or `list-append`. By default it is inferred from the operations.
        model: Text = "";
        /// The consistency level to check: `linearizable`, `serializable`, `snapshot-isolation`,
        /// `read-committed`, `eventual` or `stale-reads`. Setting it adds the check `consistent`,
        /// which replaces `linearizable`. With `durable`, `acked_durable` replaces it instead.
        consistency: Text = "";
        /// The fault injected into all nodes simultaneously before clients read their data back:
        /// `power_loss`, `crash` or `none`.
        final_fault: FinalFaultSetting = "power_loss";
        /// The share of seeds that have the final fault. It restarts a background worker that is
        /// stuck, so only the other seeds can show one. `storm --compose` sets 60%.
        final_fault_chance: Ratio = "100%";
        /// Moves the steady state, which `requests_succeed` and similar checks examine, from the
        /// second half of `recovery` into the load phase: it begins this long after the start of
        /// that phase. The cluster must then serve its clients despite the faults that are active.
        steady_from: Duration = "0ns", "0ns..1d";
        /// Adds the check `service_recovers`: after all faults are healed, and again after the
        /// read-back, a newly started client must get a write acknowledged.
        service_recovers: bool = "off";
        /// With `service_recovers`: in half of the seeds, a minority of the nodes is cut off from the
        /// rest when the other faults end, and the rest must serve new clients. A client command
        /// gets their names in `WAVETANK_CUT_OFF`, and must be able to use another host.
        majority_serves: bool = "off";
        /// Adds the check `service_healthy`: requests must not fail without faults, nor more often after
 /// them than without. The run also watches jobs and services with a restart policy for 60 s at its end, and some seeds
 /// soak.
 service_healthy: bool = "off";
 /// The share of operations that may end with a server error under `service_healthy`.
 error_share: Ratio = "0%";
 /// With `service_healthy`, one seed in 100 (18, 118 and so on) continues its load after the heal,
 /// for this long or for 1,000 operations, and its servers stay up for all of that time. With 0s
 /// no seed does.
 soak: Duration = "2min", "0ns..1d";
 /// Replaces `linearizable` with `reads_valid`, for a system that may serve old data.
        allow_stale_reads: bool = "off";
        /// A regular expression that no line of a server's output may match.
        never_printed: LinePattern = "";
        /// A regular expression for the lines with which a program, or its client, announces a change
 /// that is meant to happen, such as a transfer of leadership. Warnings treat it like a fault.
 maintenance_when: LinePattern = "";
 /// A command that runs on a client's host at the end of the run, and must exit with 0
        /// within `settle`. Otherwise its output is the violation.
        final_command: Text = "";
    }

    /// The keys at the top level.
    pub struct OptionalTopLevelKeys {
        /// Each seed lengthens `duration` by a random amount up to this percentage, so that the
        /// load phase does not always end at the same point of a periodic flush. The default for
        /// programs is 25%.
        duration_jitter: Ratio = "0%";
        /// Guesses the leader from what the nodes log or send, for the targets `leader` and
        /// `follower` and the event `leader_guessed`. The targets prefer a role that a node has
        /// reported. No check or metric sees the guess.
        guess_leader: bool = "off";
        /// The faults that a search has added to a seed. The command that replays a failure of a
        /// search sets it.
        aim: Aim = "";
        /// With `charged`, the CPU time of the programs on the cluster's hosts is measured, and passes
        /// as virtual time on their cores. The profile's `cpu_second` scales it. A run then depends
        /// on what was measured, besides its seed.
        computation: ComputationSetting = "ignored";
        /// A file with the costs that a run with `computation = "charged"` has measured. The command
        /// that replays such a run sets it.
        costs: Text = "";
        /// The date and time at which the run starts, in UTC: `2030-06-15`, `2030-06-15T12:00:00Z`, or
        /// `@` and the seconds since 1970. If it is not set, it moves to a time at which the certificates among
        /// the scenario's files are valid.
        date: StartDate = "2026-01-01";
    }

    /// The keys in `[ci]`.
    pub struct OptionalCiKeys {
        /// The scenario's share of the time of `sweep NODE`, relative to the node's other
        /// scenarios. With 0 it is omitted. `like` does not inherit it.
        weight: u64 = "0", "0..1000";
    }

    /// The keys in `[cluster.config]` that every node has, unless it defines them itself.
    pub struct OptionalNodeKeys {
        /// What a power loss can do to a Rust node's unsynced operations: `strict`, or one of the
        /// models of Linux, `ext4`, `btrfs` and `posix`.
        crash_model: PersistenceModel = "strict";
    }
}

const NODE_TABLE: &str = "cluster.config";
const DRAW_TABLE: &str = "cluster.draw";

/// The values of the optional keys.
#[derive(Clone, Debug, Default)]
pub(crate) struct OptionalKeys {
    pub top_level: OptionalTopLevelKeys,
    pub check: OptionalCheckKeys,
    pub ci: OptionalCiKeys,
    node: OptionalNodeKeys,
    /// The keys of `node` that each seed draws.
    pub(super) node_choices: Choices,
    /// Whether `check.service_recovers` is set. It then overrides the lists of checks.
    pub sets_service_recovers: bool,
    /// Likewise for `check.service_healthy`.
    pub sets_service_healthy: bool,
    pub bounds: Vec<Bound>,
    /// Whether the node's default checks apply, because the scenario lists none.
    pub has_default_checks: bool,
}

/// The full names of the optional keys, which `--set` accepts even if a scenario omits them.
pub fn optional_key_names() -> impl Iterator<Item = String> {
    let tables = [
        (String::new(), OptionalTopLevelKeys::fields()),
        ("check.".to_string(), OptionalCheckKeys::fields()),
        ("ci.".to_string(), OptionalCiKeys::fields()),
        (format!("{NODE_TABLE}."), OptionalNodeKeys::fields()),
    ];
    tables
        .into_iter()
        .flat_map(|(table, fields)| fields.into_iter().map(move |it| format!("{table}{}", it.name)))
        .chain([BOUNDS_KEY.into()])
        .chain(
            OptionalConstants::fields().into_iter().map(|it| format!("profile.{}.value", it.name)),
        )
}

impl OptionalKeys {
    /// Validates the keys, and adds those that are set to the effective values.
    pub(super) fn read(
        r: &mut SettingsReader<'_>,
        node: Option<&Definition<BootFn>>,
    ) -> OptionalKeys {
        let own_fields = node.map_or(&[][..], |node| &node.fields);
        let mut keys = OptionalKeys {
            top_level: read_present_keys(r, "", &[]),
            check: read_present_keys(r, "check", &[]),
            ci: read_present_keys(r, "ci", &[]),
            node: read_present_keys(r, NODE_TABLE, own_fields),
            node_choices: read_choices(
                r,
                &fields_except::<OptionalNodeKeys>(own_fields),
                |name, value| OptionalNodeKeys::default().set(name, value),
            ),
            sets_service_recovers: r.doc.get("check.service_recovers").is_some(),
            sets_service_healthy: r.doc.get("check.service_healthy").is_some(),
            bounds: Vec::new(),
            has_default_checks: false,
        };
        if !keys.top_level.costs.0.is_empty() && !keys.charges_computation() {
            r.add_problem("costs", "stored costs apply only with `computation = \"charged\"`");
        }
        let key = "duration_jitter";
        if let Some(node) = node.filter(|_| r.doc.get(key).is_none())
            && let Some(jitter) = node.default_duration_jitter
        {
            if let Err(why) = keys.top_level.set(key, jitter) {
                r.add_problem(key, why);
            }
            let origin = format!("default of {}", node.word);
            r.effective.push(EffectiveSetting { key: key.into(), value: jitter.into(), origin });
        }
        keys
    }

    pub(crate) fn charges_computation(&self) -> bool {
        self.top_level.computation == ComputationSetting::Charged
    }

    /// The keys in `[cluster.config]`, with this seed's choices.
    pub(crate) fn node_keys_of_seed(&self, streams: &RandomStreams) -> OptionalNodeKeys {
        let mut keys = self.node.clone();
        for (name, value) in pick_values(&self.node_choices, streams) {
            set_if_known(&mut keys, &name, &value);
        }
        keys
    }

    /// Sets a key by its full name. Other keys and invalid values are ignored.
    pub(super) fn set(&mut self, key: &str, value: &str) {
        self.sets_service_recovers |= key == "check.service_recovers";
        match key.rsplit_once('.') {
            _ if key == BOUNDS_KEY => self.bounds = Bound::parse_list(value).flatten().collect(),
            None => set_if_known(&mut self.top_level, key, value),
            Some(("check", name)) => set_if_known(&mut self.check, name, value),
            Some(("ci", name)) => set_if_known(&mut self.ci, name, value),
            Some((NODE_TABLE, name)) => set_if_known(&mut self.node, name, value),
            Some((DRAW_TABLE, name)) => {
                self.node_choices.insert(name.into(), value.split(" | ").map(Into::into).collect());
            }
            Some(_) => {}
        }
    }

    pub(super) fn check_settings(&self, head: &TopLevelKeys) -> CheckSettings {
        let keys = &self.check;
        let non_empty = |text: String| Some(text).filter(|text| !text.is_empty());
        CheckSettings {
            model_name: non_empty(keys.model.0.clone()),
            consistency: non_empty(keys.consistency.0.clone()),
            final_fault: match keys.final_fault {
                FinalFaultSetting::PowerLoss => FinalFault::PowerLoss,
                FinalFaultSetting::Crash => FinalFault::Crash,
                FinalFaultSetting::Nothing => FinalFault::None,
            },
            never_printed: non_empty(host::settings::Setting::show(&keys.never_printed)),
            final_command: non_empty(keys.final_command.0.clone()),
            service_recovers: self.sets_service_recovers.then_some(keys.service_recovers),
            maintenance_when: non_empty(host::settings::Setting::show(&keys.maintenance_when)),
            error_share_ppm: keys.error_share.0,
            settle: head.settle,
            allows_stale_reads: keys.allow_stale_reads,
            uses_default_checks: self.has_default_checks && keys.consistency.0.is_empty(),
            steady_state: steady_state(keys.steady_from, head),
        }
    }
}

fn set_if_known<S: Settings>(settings: &mut S, name: &str, value: &str) {
    if S::fields().iter().any(|field| field.name == name) {
        _ = settings.set(name, value);
    }
}

fn steady_state(from: Duration, head: &TopLevelKeys) -> Option<SteadyPeriod> {
    if !from.is_zero() {
        let length = head.duration.saturating_sub(from);
        return Some(SteadyPeriod { is_under_faults: true, delay: from, length });
    }
    let half = head.recovery / 2;
    (!half.is_zero()).then_some(SteadyPeriod { is_under_faults: false, delay: half, length: half })
}

/// Reads the keys of `S` that `section` sets, except those that `others` already define.
fn read_present_keys<S: Settings>(
    r: &mut SettingsReader<'_>,
    section: &str,
    others: &[SettingField],
) -> S {
    host::internal::read_if_present(r, section, "", fields_except::<S>(others))
}

fn fields_except<S: Settings>(others: &[SettingField]) -> Vec<SettingField> {
    let mut fields = S::fields();
    fields.retain(|field| others.iter().all(|other| other.name != field.name));
    fields
}

/// Reads the lists that `[cluster.draw]` has for `fields`.
pub(super) fn read_choices(
    r: &mut SettingsReader<'_>,
    fields: &[SettingField],
    validate: impl Fn(&str, &str) -> Result<(), String>,
) -> Choices {
    let mut choices = Choices::new();
    for field in fields {
        let key = r.declare_key(DRAW_TABLE, field.name);
        let Some(item) = r.doc.get(&key).cloned() else { continue };
        let values = match item.value {
            RawValue::Many(values) if !values.is_empty() => values,
            _ => {
                r.add_problem(
                    &key,
                    "expected a non-empty list of values, from which each seed picks one",
                );
                continue;
            }
        };
        for why in values.iter().filter_map(|value| validate(field.name, value).err()) {
            r.add_problem(&key, why);
        }
        r.effective.push(EffectiveSetting { key, value: values.join(" | "), origin: item.place });
        // A value given with `--set` applies to every seed.
        let fixed = r.doc.get(&format!("{NODE_TABLE}.{}", field.name));
        if !fixed.is_some_and(|item| is_set_by_flag(&item.place)) {
            choices.insert(field.name.to_string(), values);
        }
    }
    choices
}

pub(super) fn pick_values(choices: &Choices, streams: &RandomStreams) -> Params {
    let pick = |(key, values): (&String, &Vec<String>)| {
        (key.clone(), pick_value(streams, key, values).clone())
    };
    choices.iter().map(pick).collect()
}
