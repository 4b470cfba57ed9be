//! Tests how CI reports a change in a benchmark's instruction count.

#[path = "../benches/table.rs"]
mod table;

use table::{Figures, HEAD, change, line};

#[test]
fn changes_above_three_percent_are_reported() {
    let time = std::time::Duration::from_millis(5);
    let instructions = Some(200_000_000);
    let row = line("swarm", "30 ms", &Figures { time, instructions, counts: [1000, 0, 50_000] });
    assert_eq!(row, "| swarm | 5.00ms | 30 ms | 200000 | 200000 | - | 4000 |");
    let kept = format!("{HEAD}\r\n{row}\r\n");
    let says = |what, instructions| change(&kept, what, instructions).unwrap_or_default();
    assert_eq!(says("swarm", 205_000_000) + &says("swarm", 195_000_000), "");
    let more = "swarm: 3.5 % more instructions, 207000 thousand for 200000";
    assert_eq!(says("swarm", 207_000_000), more);
    assert!(says("swarm", 100_000_000).starts_with("swarm: 50.0 % fewer"));
    assert_eq!(says("swarm_three", 1), "swarm_three: no figure is kept");
}
