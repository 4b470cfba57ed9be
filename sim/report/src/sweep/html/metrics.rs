//! The table of a sweep's metrics: how each is distributed, and the command for its worst seed.

use sweep::tally::MetricSummary;

use crate::glossary::{checked_glossary_term, require_defined_headings};
use crate::html::{Html, copyable_command, escaped_text, sortable_number, sortable_table};
use crate::run::metrics::listed_metrics;
use crate::sweep::summary::SweepSummary;
use crate::text::{count_with_noun, format_quantity};

/// The scenario's own metrics come first. One that is zero in every seed is left out.
pub(super) fn render_metrics(summary: &SweepSummary<'_>, is_open: bool) -> Option<Html> {
    let listed = listed_metrics(&summary.scenario);
    let others = summary.tally.metric_names().filter(|name| !listed.contains(name));
    let row = |name: &str| {
        let metric = summary.tally.metric_summary(name)?;
        let MetricSummary { min, p50, p99, max, unit, worst_seed, .. } = metric;
        let numbers =
            [min, p50, p99, max].map(|it| sortable_number(it, &format_quantity(it, unit)));
        let command = summary.command_for_seed("run", worst_seed);
        let worst = [
            sortable_number(worst_seed as f64, &summary.tally.search.label(worst_seed)),
            copyable_command(&format!("{command} --why --report seed-{worst_seed}.html")),
        ];
        let cells = [escaped_text(name), render_histogram(&metric)].into_iter().chain(numbers);
        (max > 0.0 || listed.contains(&name)).then(|| cells.chain(worst).collect())
    };
    let rows: Vec<Vec<Html>> = listed.iter().copied().chain(others).filter_map(row).collect();
    if rows.is_empty() {
        return None;
    }
    let columns = const {
        require_defined_headings([
            "metrics",
            "distribution",
            "min",
            "p50",
            "p99",
            "max",
            "worst seed",
            "rerun",
        ])
    };
    let handle = Html::text_element("summary", "", const { checked_glossary_term("metrics") });
    let attributes: [(&str, &dyn std::fmt::Display); 2] = [("class", &"metrics"), ("open", &"")];
    let attributes = &attributes[..if is_open { 2 } else { 1 }];
    Some(Html::element_with_attributes(
        "details",
        attributes,
        [handle, sortable_table(&columns, rows)],
    ))
}

fn render_histogram(metric: &MetricSummary<'_>) -> Html {
    let tallest = metric.histogram.iter().copied().max().unwrap_or(0).max(1);
    let width = (metric.max - metric.min) / metric.histogram.len() as f64;
    let bar = |(bin, count): (usize, &u64)| {
        // A single seed must stay visible beside thousands.
        let percent = if *count == 0 { 0 } else { (count * 100 / tallest).max(12) };
        let from =
            format_quantity((1e3 * (metric.min + bin as f64 * width)).round() / 1e3, metric.unit);
        let title = format!("{} from {from}", count_with_noun(count, "seeds"));
        let style = format!("height:{percent}%");
        let attributes: [(&str, &dyn std::fmt::Display); 2] =
            [("style", &style), ("title", &title)];
        Html::element_with_attributes("i", &attributes[..if *count == 0 { 0 } else { 2 }], [])
    };
    Html::element("span", "histogram", metric.histogram.iter().enumerate().map(bar))
}
