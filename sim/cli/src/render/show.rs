//! The output of `show`: the effective values of a scenario, under the keys that `--set` takes, or
//! the cells of a study.

use hardware::draw::RandomStreams;
use report::table::{render_table, table_row, truncate_line, wrap_text};
use report::terminal::ColourMode;
use report::text::humanise_units;
use seed::plan::{Plan, PlannedFault};
use seed::registry::Params;
use seed::scenario::Scenario;
use study::Study;

/// Renders every effective value and its origin. With a seed, also renders the configuration and
/// the plan that the seed samples; the plan's selectors and triggers are not yet resolved.
pub(crate) fn render_scenario_definition(scenario: &Scenario, seed: Option<u64>) -> String {
    let mut text = format!(
        "{}   {}\n\n",
        ColourMode::for_stdout().bold(&scenario.name),
        scenario.head.title.0
    );
    let mut rows = vec![table_row(["key", "value", "origin"])];
    for e in &scenario.effective {
        // Checks decide the verdict, so wrap their lists instead of truncating them.
        let lines = if e.key.starts_with("check.") {
            wrap_text(&e.value, 0, 60)
        } else {
            truncate_line(&e.value, 60)
        };
        let (first, rest) = lines.trim_end().split_once('\n').unwrap_or((lines.trim_end(), ""));
        rows.push(table_row([&e.key, first, &e.origin]));
        rows.extend(rest.lines().map(|line| table_row(["", line, ""])));
    }
    text.push_str(&render_table(rows, 2, None));
    if let Some(seed) = seed {
        text.push_str(&render_sampled_values(scenario, seed));
    }
    text
}

/// Renders the cells of a study as its file defines them.
pub(crate) fn render_study_definition(study: &Study) -> String {
    let head = ColourMode::for_stdout().bold(&study.name);
    let mut text = format!("{head}   {}\n\n", study.title);
    text.push_str(&format!("  each cell runs {} with these settings\n", study.scenario));
    let common = study.sets.iter().map(|(key, value)| table_row([key, value]));
    let mut rows: Vec<Vec<String>> = common.collect();
    for param in &study.params {
        rows.push(vec![param.keys.join(", "), param.name.clone()]);
    }
    text.push_str(&render_table(rows, 4, None));
    let mut rows = vec![study.params.iter().map(|p| p.name.clone()).collect()];
    rows.extend(study.cells(&[]));
    text.push_str(&format!("\n{}", render_table(rows, 2, None)));
    text
}

fn render_sampled_values(scenario: &Scenario, seed: u64) -> String {
    let streams = RandomStreams::new(seed);
    let mut text = format!("\nsampled for seed {seed}\n");
    let tables = [
        ("cluster.config", scenario.drawn_node_settings(&streams)),
        ("vars", scenario.drawn_variables(&streams)),
    ];
    let rows_of = |(table, values): &(&str, Params)| -> Vec<Vec<String>> {
        values.iter().map(|(key, value)| table_row([&format!("{table}.{key}"), value])).collect()
    };
    let rows: Vec<Vec<String>> = tables.iter().flat_map(rows_of).collect();
    if !rows.is_empty() {
        text.push_str(&render_table(rows, 2, None));
    }
    let plan = Plan::draw(&scenario.faults, &scenario.swarm, &streams);
    if plan.drawn.is_empty() {
        text.push_str("  no faults\n");
    } else {
        text.push_str(&render_table(plan.drawn.iter().map(planned_fault_cells).collect(), 2, None));
    }
    text
}

/// Returns the table cells of a planned fault: kind, hosts, trigger, duration and parameters.
fn planned_fault_cells(fault: &PlannedFault) -> Vec<String> {
    let lasts = match fault.lasts {
        0 => "until healed".to_string(),
        ns => format!("for {} ms", host::unit::show_millis(ns)),
    };
    let params: Vec<String> =
        fault.params.iter().map(|(k, v)| format!("{k} {}", humanise_units(v))).collect();
    table_row([
        &fault.kind,
        &fault.on.show(),
        &fault.timing.to_string(),
        &lasts,
        &params.join(", "),
    ])
}
