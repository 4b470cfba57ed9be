//! The output of `show`: the effective values of a scenario, under the keys that `--set` takes, or the cells
//! of a study.

use kernel::draw::Draws;
use kernel::plan::{Drawn, Plan};
use kernel::scenario::Scenario;
use kernel::study::Study;

use crate::table::{row, table, truncated, wrapped};
use crate::terminal::Paint;
use crate::text::humanise_units;

/// Renders every effective value and its origin. With a seed, also renders the configuration and
/// the plan that the seed samples; the plan's selectors and triggers are not yet resolved.
pub fn scenario(scenario: &Scenario, seed: Option<u64>) -> String {
    let mut text =
        format!("{}   {}\n\n", Paint::stdout().bold(&scenario.name), scenario.head.title.0);
    let mut rows = vec![row(["key", "value", "origin"])];
    for e in &scenario.effective {
        // Checks decide the verdict, so wrap their lists instead of truncating them.
        let lines = if e.key.starts_with("check.") {
            wrapped(&e.value, 0, 60)
        } else {
            truncated(&e.value, 60)
        };
        let (first, rest) = lines.trim_end().split_once('\n').unwrap_or((lines.trim_end(), ""));
        rows.push(row([&e.key, first, &e.origin]));
        rows.extend(rest.lines().map(|line| row(["", line, ""])));
    }
    text.push_str(&table(rows, 2, None));
    if let Some(seed) = seed {
        text.push_str(&sampled_for_seed(scenario, seed));
    }
    text
}

/// Renders the cells of a study as its file defines them.
pub fn study(study: &Study) -> String {
    let head = Paint::stdout().bold(&study.name);
    let mut text = format!("{head}   {}\n\n", study.title);
    text.push_str(&format!("  each cell runs {} with these settings\n", study.scenario));
    let common = study.sets.iter().map(|(key, value)| row([key, value]));
    let mut rows: Vec<Vec<String>> = common.collect();
    for param in &study.params {
        rows.push(vec![param.keys.join(", "), param.name.clone()]);
    }
    text.push_str(&table(rows, 4, None));
    let mut rows = vec![study.params.iter().map(|p| p.name.clone()).collect()];
    rows.extend(study.cells(&[]));
    text.push_str(&format!("\n{}", table(rows, 2, None)));
    text
}

fn sampled_for_seed(scenario: &Scenario, seed: u64) -> String {
    let draws = Draws::new(seed);
    let mut text = format!("\nsampled for seed {seed}\n");
    let config = scenario.drawn_config(&draws);
    let choice = |(key, value): (&String, &String)| row([&format!("cluster.config.{key}"), value]);
    let rows: Vec<Vec<String>> = config.iter().map(choice).collect();
    if !rows.is_empty() {
        text.push_str(&table(rows, 2, None));
    }
    let plan = Plan::draw(&scenario.faults, &scenario.swarm, &draws);
    if plan.drawn.is_empty() {
        text.push_str("  no faults\n");
    } else {
        text.push_str(&table(plan.drawn.iter().map(planned_fault_cells).collect(), 2, None));
    }
    text
}

/// Returns the table cells of a planned fault: kind, hosts, trigger, duration and parameters.
fn planned_fault_cells(fault: &Drawn) -> Vec<String> {
    let lasts = match fault.lasts {
        0 => "until healed".to_string(),
        ns => format!("for {} ms", host::unit::millis(ns)),
    };
    let params: Vec<String> =
        fault.params.iter().map(|(k, v)| format!("{k} {}", humanise_units(v))).collect();
    row([&fault.kind, &fault.on.show(), &fault.when.show(), &lasts, &params.join(", ")])
}
