//! The `[swarm]` and `[tolerates]` tables, which constrain a scenario's faults as a whole.
//! `[swarm]` disables random kinds of faults in each seed and names the timeouts for
//! `lasts = "around"`. `[tolerates]` limits how many hosts may be corrupted permanently, so that a
//! check never reports an unavoidable data loss. Limits on a single fault are in its `[[fault]]`
//! entry.

use config::doc::SettingsReader;
use hardware::tolerance::CorruptionBudgets;
use host::settings::Text;
use host::unit::{Ratio, parse_duration_range};
use util::{Invalid, invalid};

use crate::plan::Swarm;
use crate::registry::did_you_mean;

host::settings! {
    /// The keys of `[swarm]` other than `around`.
    pub struct SwarmTable {
        /// The probability that a seed disables a kind of fault. Each kind is decided
        /// independently.
        kinds_off: Ratio = "0%";
    }

    /// Limits on how many hosts may be corrupted permanently, so that a check never reports an
    /// unavoidable data loss.
    pub struct ToleratesTable {
        /// How many hosts may have durable data corrupted in a way that checksums detect: a number,
        /// or `minority`.
        damages: Text = "minority";
        /// How many hosts may lose durable data undetectably. Plain Raft tolerates none.
        forgets: u64 = "0", "0..64";
    }
}

impl ToleratesTable {
    pub(super) fn to_corruption_budgets(&self, nodes: u64) -> Result<CorruptionBudgets, Invalid> {
        let nodes = nodes as usize;
        let damages = match self.damages.0.as_str() {
            "minority" => CorruptionBudgets::largest_minority(nodes),
            text => text.parse().ok().filter(|n| *n <= nodes).ok_or_else(|| {
                invalid!(
                    "`{text}` is not valid; expected `minority` or a number of hosts from 0 to \
                     {nodes}"
                )
            })?,
        };
        if self.forgets > nodes as u64 {
            return Err(invalid!(
                "`forgets = {}` exceeds the number of hosts ({nodes})",
                self.forgets
            ));
        }
        Ok(CorruptionBudgets::new(damages, self.forgets as usize))
    }
}

/// Reads `[swarm]`. Each key in `around` names a setting whose value is a timeout. A range
/// contributes both of its bounds.
pub(super) fn read_swarm_table(r: &mut SettingsReader<'_>) -> Swarm {
    let head: SwarmTable = r.read_settings("swarm", "");
    let mut around = Vec::new();
    for key in r.read_list("swarm", "around") {
        let Some(value) = r.effective.iter().find(|e| e.key == key).map(|e| e.value.clone()) else {
            let hint = did_you_mean(&key, r.effective.iter().map(|e| e.key.as_str()));
            let text =
                format!("`{key}` is not a top-level, profile, cluster or workload key{hint}");
            r.add_problem("swarm.around", text);
            continue;
        };
        match parse_duration_range(&value) {
            Ok(span) => around.extend([host::unit::nanos(span.min), host::unit::nanos(span.max)]),
            Err(why) => r.add_problem("swarm.around", format!("`{key}`: {why}")),
        }
    }
    around.retain(|timeout| *timeout > 0);
    around.sort_unstable();
    around.dedup();
    Swarm { kinds_off: head.kinds_off, around }
}
