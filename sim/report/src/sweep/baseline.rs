//! `--baseline`: remembers a sweep's metrics, or compares them with those remembered, and says which are
//! worse and why.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use host::human::format_significant;
use performance::critical_path::Share;
use runner::error::Error;
use runner::files::{check_writable, update_locked};
use runner::session::Session;
use seed::history::Trace;
use seed::run::{Hooks, run_seed};
use sweep::SweepResult;
use sweep::baseline::{
    Baseline, BaselineComparison, BaselineFile, Regression, TracedOperations, TracedWait,
};
use util::statistics::quantile;

use super::summary::SweepSummary;
use crate::run::curves::format_millis;
use crate::run::labels::HostLabels;
use crate::run::why::wording::describe_share;
use crate::terminal::ColourMode;
use crate::text::{count_with_noun, format_quantity};

/// A share must account for this much of the growth of its latency to be named.
const GROWTH_SHARE_MIN: f64 = 0.2;

/// The file that `--baseline` names.
pub struct BaselineReporter {
    path: PathBuf,
    /// `None` if the sweep is to be remembered instead of compared.
    earlier: Option<BaselineFile>,
}

impl BaselineReporter {
    /// The baselines that a sweep is compared with, unless it is to be remembered.
    pub fn earlier(&self) -> Option<&BaselineFile> {
        self.earlier.as_ref()
    }

    /// Reads the file, or checks that it can be written, before any seed runs.
    pub fn new(path: &Path, remembers: bool) -> Result<BaselineReporter, Error> {
        if remembers {
            check_writable(
                path,
                path.extension()
                    .and_then(|it| it.to_str())
                    .filter(|it| *it != "toml")
                    .unwrap_or("jsonl"),
            )?;
        } else if !path.exists() {
            return Err(Error::usage(format!(
                "the baseline {} does not exist; write it with the same command and --remember, on the main branch",
                path.display()
            )));
        }
        // A file that is not a baseline must not be overwritten either.
        let earlier = path.exists().then(|| BaselineFile::read(path)).transpose()?;
        Ok(BaselineReporter { path: path.into(), earlier: earlier.filter(|_| !remembers) })
    }

    /// Remembers a finished sweep, or adds the comparison to it.
    pub fn apply(&self, session: &Session, result: &mut SweepResult) -> Result<(), Error> {
        // A shard has too few seeds, and would overwrite what the others remember. `merge` has them all.
        if result.requested_seeds.shard.shard_count > 1 || result.build_mismatch.is_some() {
            return Ok(());
        }
        let mut current = Baseline::of(&result.scenario, &result.tally);
        let Some(earlier) = &self.earlier else {
            let gap = (!result.merge_gaps.is_empty())
                .then(|| "not remembered: a shard is incomplete".into());
            if let Some(why) = gap.or(current.shortcoming()) {
                result.baseline = Some(BaselineComparison::not_made(why));
                return Ok(());
            }
            current.waits = trace(session, result, &current.traced_seeds)?
                .into_iter()
                .map(|(wait, _)| wait)
                .collect();
            update_locked(&self.path, || {
                let mut file = BaselineFile::read(&self.path)?;
                file.insert(current);
                Ok(file.to_text())
            })?;
            session.emit_diagnostic(&format!(
                "{}: remembered in {}\n",
                result.scenario.name,
                self.path.display()
            ));
            return Ok(());
        };
        let mut comparison = earlier.compare(&current);
        if let Some(before) = earlier.counterpart(&current)
            && comparison.regressions.iter().any(|it| it.explained_by.is_some())
        {
            let waits = trace(session, result, &before.traced_seeds)?;
            for regression in &mut comparison.regressions {
                regression.grown_share =
                    regression.explained_by.and_then(|it| grown_share(it, &before.waits, &waits));
            }
        }
        result.baseline = Some(comparison);
        Ok(())
    }
}

fn key_of(share: &Share) -> String {
    let queue = share.queue.as_ref().map(|it| (it.is_lock, &it.thread));
    serde_json::json!([share.wait, share.subject, share.thread, queue]).to_string()
}

/// The shares of the latencies of `seeds`, each with its description.
fn trace(
    session: &Session,
    result: &SweepResult,
    seeds: &[u64],
) -> Result<Vec<(TracedWait, String)>, Error> {
    let labels = HostLabels::of(&result.scenario);
    let mut by_key = BTreeMap::<(TracedOperations, String), (Vec<f64>, String)>::new();
    for (index, seed) in seeds.iter().enumerate() {
        let options = session.run_options(
            &result.scenario,
            Some(*seed),
            &result.run_spec.overrides,
            Trace::Off,
        )?;
        let breakdown =
            run_seed(&result.scenario, session.registry, &options, Hooks::with_breakdown())?
                .breakdown;
        for class in breakdown.iter().flat_map(|it| &it.operations) {
            let parts = TracedOperations::of(class.class)
                .into_iter()
                .flatten()
                .zip([&class.typical, &class.slowest]);
            for (operations, shares) in parts {
                for share in &shares.shares {
                    let first = || (vec![0.0; seeds.len()], describe_share(share, &labels));
                    by_key.entry((operations, key_of(share))).or_insert_with(first).0[index] +=
                        share.fraction * shares.latency_ns as f64 / 1e6;
                }
            }
        }
    }
    let summarise = |((operations, key), (mut millis, text)): (_, (Vec<f64>, String))| {
        millis.sort_by(f64::total_cmp);
        let ms = *quantile(&millis, 500_000).filter(|ms| **ms > 0.0)?;
        Some((TracedWait { operations, key, ms }, text))
    };
    Ok(by_key.into_iter().filter_map(summarise).collect())
}

fn grown_share(
    operations: TracedOperations,
    before: &[TracedWait],
    after: &[(TracedWait, String)],
) -> Option<String> {
    let before = before.iter().filter(|it| it.operations == operations);
    let after = after.iter().filter(|(it, _)| it.operations == operations);
    let earlier_ms =
        |wait: &TracedWait| before.clone().find(|it| it.key == wait.key).map_or(0.0, |it| it.ms);
    let growth = |wait: &TracedWait| wait.ms - earlier_ms(wait);
    let total = after.clone().map(|(it, _)| it.ms).sum::<f64>()
        - before.clone().map(|it| it.ms).sum::<f64>();
    let (wait, text) = after.max_by(|a, b| growth(&a.0).total_cmp(&growth(&b.0)))?;
    (total > 0.0 && growth(wait) >= GROWTH_SHARE_MIN * total).then(|| {
        format!("from {} to {}: {text}", format_millis(earlier_ms(wait)), format_millis(wait.ms))
    })
}

impl SweepSummary<'_> {
    fn render_regression(&self, regression: &Regression, label: &str) -> String {
        let Regression {
            metric, ratio, interval, seed, value, baseline_value, grown_share, ..
        } = regression;
        let unit = self.tally.metric_summary(metric).map_or("", |it| it.unit);
        let [ratio, low, high] =
            [*ratio, interval[0], interval[1]].map(|it| format_significant(it, 3));
        format!(
            "  {}  {metric} is {ratio} times its baseline (95%: {low} to {high}); {} against {} in seed {seed}\n{}         {} --why\n",
            label,
            format_quantity(*value, unit),
            format_quantity(*baseline_value, unit),
            grown_share.as_ref().map_or(String::new(), |text| format!("         grew {text}\n")),
            self.command_for_seed("run", *seed)
        )
    }

    /// Renders the comparison with the baseline, if there was one.
    pub(super) fn render_baseline(&self, colour: ColourMode) -> String {
        let Some(comparison) = &self.baseline else { return String::new() };
        if let Some(why) = &comparison.not_compared {
            return format!("  {}\n", colour.bad(why));
        }
        let worse = comparison
            .regressions
            .iter()
            .map(|it| self.render_regression(it, &colour.bad("WORSE")));
        let suspected =
            comparison.suspected.iter().map(|it| self.render_regression(it, &colour.warn("MAYBE")));
        let mut regressions: String = worse.chain(suspected).collect();
        if !comparison.suspected.is_empty() {
            regressions +=
                "  warning: MAYBE could be chance; more seeds on both sides would tell\n";
        }
        if !comparison.missing.is_empty() {
            regressions += &format!(
                "  warning: most seeds no longer have {}\n",
                comparison.missing.join(", ")
            );
        }
        format!(
            "{regressions}  baseline: {} of {} clearly worse, over {}. It sees waits, I/O and messages, and\n  \
             computation only where a profile charges it\n",
            comparison.regressions.len(),
            count_with_noun(comparison.metrics, "metrics"),
            count_with_noun(comparison.seeds, "seeds")
        )
    }
}
