//! Masks: the workload operations that a plan skips. An operation is identified by its client,
//! counted from 0 over the whole run, and by its number within its workload. A mask lists either
//! the operations to skip or those to keep. A shrunk plan keeps a few out of many hundreds, so
//! listing those takes only a few lines.
//!
//! A client's operation numbers have gaps, because a workload assigns them to its clients
//! round-robin. A range is inclusive and covers only that client's operations.
//!
//! Not supported: selecting operations by their content.

use std::collections::{BTreeMap, BTreeSet};

use config::doc::SettingsReader;

/// An operation: (client, op).
pub type ClientOpId = (u64, u64);

/// Inclusive ranges of operation numbers, by client.
pub type OpRangesByClient = BTreeMap<u64, Vec<(u64, u64)>>;

/// The workload operations that a plan skips.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SkippedOps {
    /// Skips only the listed operations.
    Skips(OpRangesByClient),
    /// Skips all operations except the listed ones.
    Keeps(OpRangesByClient),
}

impl Default for SkippedOps {
    /// A mask that skips nothing.
    fn default() -> SkippedOps {
        SkippedOps::Skips(OpRangesByClient::new())
    }
}

impl SkippedOps {
    /// Creates a mask that keeps only the operations that are in both `kept` and `known`.
    /// Operations that are adjacent in `known` are merged into a range.
    pub fn keeping(kept: &BTreeSet<ClientOpId>, known: &BTreeSet<ClientOpId>) -> SkippedOps {
        let mut ranges = OpRangesByClient::new();
        let known: Vec<ClientOpId> = known.iter().copied().collect();
        let runs = known.chunk_by(|a, b| a.0 == b.0 && kept.contains(a) == kept.contains(b));
        for run in runs.filter(|run| kept.contains(&run[0])) {
            let (client, first) = run[0];
            ranges.entry(client).or_default().push((first, run[run.len() - 1].1));
        }
        SkippedOps::Keeps(ranges)
    }

    /// Whether the mask skips this operation.
    pub fn skips(&self, client: u64, op: u64) -> bool {
        let is_listed = |ranges: &OpRangesByClient| {
            ranges
                .get(&client)
                .is_some_and(|list| list.iter().any(|(a, b)| (*a..=*b).contains(&op)))
        };
        match self {
            SkippedOps::Skips(ranges) => is_listed(ranges),
            SkippedOps::Keeps(ranges) => !is_listed(ranges),
        }
    }

    /// Formats the mask as the TOML tables of an artifact, with a newline before each table.
    pub(crate) fn to_skip_or_keep_toml(&self) -> String {
        let (table_name, ranges) = match self {
            SkippedOps::Skips(ranges) => ("skip", ranges),
            SkippedOps::Keeps(ranges) => ("keep", ranges),
        };
        let format_range = |(a, b): &(u64, u64)| match a == b {
            true => format!("\"{a}\""),
            false => format!("\"{a}..{b}\""),
        };
        let table = |(client, list): (&u64, &Vec<(u64, u64)>)| {
            let ops: Vec<String> = list.iter().map(format_range).collect();
            format!("\n[[{table_name}]]\nclient = {client}\nops = [{}]\n", ops.join(", "))
        };
        match self {
            // A mask that keeps nothing still needs a table, or it would be read as skipping
            // nothing.
            SkippedOps::Keeps(ranges) if ranges.is_empty() => {
                "\n[[keep]]\nclient = 0\nops = []\n".into()
            }
            _ => ranges.iter().map(table).collect(),
        }
    }

    /// Reads the tables `[[skip]]` or `[[keep]]` of an artifact.
    pub(crate) fn read_tables(reader: &mut SettingsReader<'_>) -> SkippedOps {
        let [skips, keeps] = ["skip", "keep"].map(|table_name| {
            let mut ranges = OpRangesByClient::new();
            let count = reader.doc.count_tables(table_name);
            for i in 0..count {
                read_skip_or_keep_table(reader, table_name, i, &mut ranges);
            }
            if count == 0 {
                reader.declare_key("", table_name);
            }
            (count, ranges)
        });
        if skips.0 > 0 && keeps.0 > 0 {
            reader.add_problem(
                "keep.0",
                "a plan may have `[[skip]]` or `[[keep]]` tables, but not both",
            );
        }
        if keeps.0 > 0 { SkippedOps::Keeps(keeps.1) } else { SkippedOps::Skips(skips.1) }
    }
}

fn read_skip_or_keep_table(
    reader: &mut SettingsReader<'_>,
    table_name: &str,
    i: usize,
    ranges: &mut OpRangesByClient,
) {
    let section = format!("{table_name}.{i}");
    let problems_before = reader.problems.len();
    let client = reader.read_scalar(&section, "client").and_then(|text| text.parse::<u64>().ok());
    let single_op = reader.read_scalar(&section, "op");
    let texts: Vec<String> =
        single_op.into_iter().chain(reader.read_list(&section, "ops")).collect();
    let mut list = Vec::new();
    for text in &texts {
        let (a, b) = text.split_once("..").unwrap_or((text, text));
        match (a.trim().parse::<u64>(), b.trim().parse::<u64>()) {
            (Ok(a), Ok(b)) if a <= b => list.push((a, b)),
            (Ok(_), Ok(_)) => {
                reader.add_problem(
                    &format!("{section}.ops"),
                    format!("`{text}` is not a valid range: its start is greater than its end"),
                );
            }
            _ => {
                let problem =
                    format!("`{text}` is neither an operation number nor a range such as 3..17");
                reader.add_problem(&format!("{section}.ops"), problem);
            }
        }
    }
    let (true, Some(client)) = (reader.problems.len() == problems_before, client) else {
        if reader.problems.len() == problems_before {
            reader.add_problem(
                &section,
                format!("a `[[{table_name}]]` table needs `client` and `op` as numbers"),
            );
        }
        return;
    };
    ranges.entry(client).or_default().extend(list);
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn adjacent_operations_of_a_client_merge_into_a_range() {
        let known: BTreeSet<ClientOpId> = [(0, 0), (0, 5), (0, 10), (0, 15), (1, 1), (1, 6)].into();
        let kept = [(0, 5), (0, 10), (1, 1), (1, 6)].into();
        let mask = SkippedOps::keeping(&kept, &known);
        assert_eq!(
            mask.to_skip_or_keep_toml(),
            "\n[[keep]]\nclient = 0\nops = [\"5..10\"]\n\n[[keep]]\nclient = 1\nops = [\"1..6\"]\n"
        );
        assert!(mask.skips(0, 15) && mask.skips(7, 5) && !mask.skips(0, 10));
    }

    proptest! {
        #[test]
        fn mask_keeps_exactly_the_chosen_operations(
            known in prop::collection::btree_set((0u64..4, 0u64..40), 0..60),
            chosen in prop::collection::vec(any::<bool>(), 60),
        ) {
            let kept: BTreeSet<ClientOpId> =
                known.iter().zip(chosen).filter(|(_, keep)| *keep).map(|(op, _)| *op).collect();
            let mask = SkippedOps::keeping(&kept, &known);
            for (client, op) in &known {
                prop_assert_eq!(!mask.skips(*client, *op), kept.contains(&(*client, *op)));
            }
        }
    }
}
