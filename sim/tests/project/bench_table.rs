//! Tests how CI reports a change in a benchmark's instruction count.

#[path = "../../benches/table.rs"]
mod table;

use table::{SeedCost, TABLE_HEADER, describe_change, format_row};

#[test]
fn changes_above_three_percent_are_reported() {
    let cpu_time = std::time::Duration::from_millis(5);
    let instructions = Some(200_000_000);
    let row = format_row(
        "swarm",
        &SeedCost { cpu_time, instructions, messages_fsyncs_polls: [1000, 0, 50_000] },
    );
    assert_eq!(row, "| swarm | 5.00ms | 200000 | 200000 | - | 4000 |");
    let baseline = format!("{TABLE_HEADER}\r\n{row}\r\n");
    let report = |benchmark, instructions| {
        describe_change(&baseline, benchmark, instructions).unwrap_or_default()
    };
    assert_eq!(report("swarm", 205_000_000) + &report("swarm", 195_000_000), "");
    let expected = "swarm: 3.5% more instructions (207000 thousand, was 200000 thousand)";
    assert_eq!(report("swarm", 207_000_000), expected);
    assert!(report("swarm", 100_000_000).starts_with("swarm: 50.0% fewer"));
    assert_eq!(
        report("swarm_three", 1),
        "swarm_three: the saved table has no instruction count for this row"
    );
}
