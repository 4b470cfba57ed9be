//! What a merged sweep lacks, and the commands that finish it. A shard of a range lacks seeds. One with
//! a time budget has no fixed seeds, and is incomplete until its envelope says that the time is spent.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use runner::seeds::{SeedSet, Shard};
use util::shell::shell_quote;

use super::lines::MergedLines;
use super::shards::{ShardDirectory, Shards};
use crate::outcome::MissingSweepPart;
use crate::spec::ScenarioRunSpec;

/// The maximum number of missing seeds that are listed.
const MISSING_SEEDS_LISTED_MAX: usize = 10;

pub(super) fn find_gaps(
    shards: &Shards,
    lines: &MergedLines,
    spec: &ScenarioRunSpec,
    program: &str,
) -> Vec<MissingSweepPart> {
    let mut gaps = Vec::new();
    let has_budget = shards.envelope.sweep.budget.is_some();
    let missing_count = shards.range.end - shards.range.start - lines.seeds().count() as u64;
    if !has_budget && missing_count > 0 {
        let absent = shards.range.clone().filter(|seed| !lines.contains(*seed));
        let first_seeds = absent.take(MISSING_SEEDS_LISTED_MAX).collect();
        gaps.push(MissingSweepPart::MissingSeeds { count: missing_count, first_seeds });
    }
    // The directories may be of several ranges, each split in its own way.
    let mut splits = BTreeMap::<_, Vec<&ShardDirectory>>::new();
    for shard in &shards.all {
        let SeedSet { range, shard: Shard { shard_count, .. }, .. } = &shard.seeds;
        splits.entry((range.start, range.end, *shard_count)).or_default().push(shard);
    }
    // Without a budget, other directories may have the seeds of a shard, and a whole sweep has no shards.
    let is_plain = splits.len() == 1 && shards.all[0].seeds.shard.shard_count > 1;
    for dirs in splits.values().filter(|_| has_budget || is_plain) {
        gaps.extend(Split { shards, dirs, spec, program }.find_gaps(lines));
    }
    gaps.extend(shards.dirs_without_sweep.iter().cloned().map(MissingSweepPart::DirWithoutSweep));
    gaps
}

/// The directories of one range with the same number of shards.
struct Split<'a> {
    shards: &'a Shards,
    dirs: &'a [&'a ShardDirectory],
    spec: &'a ScenarioRunSpec,
    program: &'a str,
}

impl Split<'_> {
    fn find_gaps(&self, lines: &MergedLines) -> Vec<MissingSweepPart> {
        let SeedSet { range, shard: Shard { shard_count, .. }, .. } = &self.dirs[0].seeds;
        let mut counts = vec![0; *shard_count as usize];
        for seed in lines.seeds().filter(|seed| range.contains(seed)) {
            counts[(seed % shard_count) as usize] += 1;
        }
        let has_budget = self.dirs.iter().any(|dir| dir.budget.is_some());
        let gap = |(number, finished_seeds): (u64, u64)| {
            let shard = Shard { number, shard_count: *shard_count };
            let total_seeds = SeedSet::from_range(range.clone(), shard).count();
            let mut own = self.dirs.iter().filter(|dir| dir.seeds.shard == shard);
            let is_spent = own.any(|dir| dir.budget.as_ref().is_some_and(|it| it.is_spent));
            if finished_seeds == total_seeds || is_spent {
                return None;
            }
            let resume_command = self.resume_command(shard);
            Some(if has_budget {
                MissingSweepPart::UnspentBudget { shard, finished_seeds, resume_command }
            } else {
                MissingSweepPart::IncompleteShard {
                    shard,
                    finished_seeds,
                    total_seeds,
                    resume_command,
                }
            })
        };
        (1..).zip(counts).filter_map(gap).collect()
    }

    fn resume_command(&self, shard: Shard) -> String {
        let invocation = &self.shards.envelope.sweep;
        let first = self.dirs[0];
        // One command finishes all scenarios of a node.
        let group = invocation.group.as_ref();
        let out_of = |it: &ShardDirectory| {
            it.dir.parent().filter(|_| group.is_some()).unwrap_or(&it.dir).to_path_buf()
        };
        let dir = match self.dirs.iter().find(|dir| dir.seeds.shard == shard) {
            Some(own) => out_of(own),
            None => sibling_shard_dir(&out_of(first), first.seeds.shard.number, shard.number),
        };
        let target = shell_quote(group.map_or(&self.spec.scenario, |group| &group.name));
        let mut command = format!("{} sweep {target}{}", self.program, self.spec.shell_arguments());
        // `--search` is the last argument.
        command.extend(invocation.sites_file.iter().map(|file| format!("={}", shell_quote(file))));
        let budget = self.dirs.iter().find_map(|dir| dir.budget.as_ref());
        if budget.is_none() && group.is_some_and(|group| !group.has_common_seeds) {
            command += " --ci";
        } else {
            command += &format!(" --seeds {:?}", first.seeds.range);
        }
        command.extend(budget.map(|budget| format!(" --budget {}", budget.time)));
        format!("{command} --shard {shard} --out {}", shell_quote(&dir.display().to_string()))
    }
}

/// Guesses the directory of shard `other`, given that `dir` is the directory of shard `own`.
fn sibling_shard_dir(dir: &Path, own: u64, other: u64) -> PathBuf {
    let name = dir.file_name().unwrap_or_default().to_string_lossy();
    let stem = name.trim_end_matches(|c: char| c.is_ascii_digit());
    let is_numbered = name[stem.len()..].parse() == Ok(own);
    dir.with_file_name(if is_numbered {
        format!("{stem}{other}")
    } else {
        format!("shard-{other}")
    })
}
