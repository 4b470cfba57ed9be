//! The results of all shards in seed order. Only an index of the lines is in memory, so a merge needs
//! 24 bytes for each seed here, however long its result is.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use runner::error::{Error, worst_exit_code};
use runner::json;
use runner::result_store::{index_lines_by_seed, parse_checksummed_lines};
use runner::session::Session;

use super::shards::Shards;
use crate::directory::parse_seed_result;
use crate::rerun;

/// The files of further shards are opened for each line, because a process may have only 1,024 open.
const OPEN_FILES_MAX: usize = 512;

#[derive(Clone, Copy)]
struct Line {
    seed: u64,
    offset: u64,
    length: u32,
    source: u32,
}

struct Source {
    dir: PathBuf,
    file: Option<File>,
}

pub(super) struct MergedLines {
    sources: Vec<Source>,
    /// By seed, and then in the order of the directories.
    lines: Vec<Line>,
}

impl MergedLines {
    pub fn index(session: &Session, shards: &Shards) -> Result<MergedLines, Error> {
        let mut merged = MergedLines { sources: Vec::new(), lines: Vec::new() };
        for shard in &shards.all {
            let path = shard.dir.join("results.jsonl");
            if !path.exists() {
                continue;
            }
            let file = File::open(&path).map_err(|error| Error::io(&path, &error))?;
            let index = index_lines_by_seed(&file).map_err(|error| Error::io(&path, &error))?;
            if index.corrupt_count > 0 {
                let corrupt = host::human::count_with_noun(index.corrupt_count, "corrupt lines");
                session.emit_diagnostic(&format!("{}: skipped {corrupt}\n", shard.dir.display()));
            }
            let source = merged.sources.len() as u32;
            merged.lines.extend(index.spans.range(shards.range.clone()).map(
                |(&seed, &(offset, length))| Line { seed, offset, length: length as u32, source },
            ));
            let file = (merged.sources.len() < OPEN_FILES_MAX).then_some(file);
            merged.sources.push(Source { dir: shard.dir.clone(), file });
        }
        merged.lines.sort_unstable_by_key(|line| (line.seed, line.source));
        Ok(merged)
    }

    /// Each seed that has a result, in order.
    pub fn seeds(&self) -> impl Iterator<Item = u64> {
        self.lines.chunk_by(|one, other| one.seed == other.seed).map(|lines| lines[0].seed)
    }

    pub fn contains(&self, seed: u64) -> bool {
        self.lines.binary_search_by_key(&seed, |line| line.seed).is_ok()
    }

    /// Calls `visit` with each seed, its result, and the directory that the result is from.
    pub fn for_each(
        &self,
        mut visit: impl FnMut(u64, &str, &Path) -> Result<(), Error>,
    ) -> Result<(), Error> {
        for lines in self.lines.chunk_by(|one, other| one.seed == other.seed) {
            let mut chosen = lines[0];
            let mut text = self.read(chosen)?;
            for line in &lines[1..] {
                let other = self.read(*line)?;
                text = combine(line.seed, text, &other)?;
                if text == other {
                    chosen = *line;
                }
            }
            visit(chosen.seed, &text, &self.sources[chosen.source as usize].dir)?;
        }
        Ok(())
    }

    fn read(&self, line: Line) -> Result<String, Error> {
        let Source { dir, file } = &self.sources[line.source as usize];
        let mut bytes = vec![0; line.length as usize];
        let mut read_from = |file: &File| file.read_exact_at(&mut bytes, line.offset);
        let read = match file {
            Some(file) => read_from(file),
            None => File::open(dir.join("results.jsonl")).and_then(|file| read_from(&file)),
        };
        read.map_err(|error| Error::io(&dir.join("results.jsonl"), &error))?;
        let text =
            parse_checksummed_lines(&bytes, |(seed, text)| (seed == line.seed).then_some(text));
        text.0.into_iter().next().ok_or_else(|| {
            Error::invalid_at(dir, "changed during the merge; merge again when its sweep has ended")
        })
    }
}

/// Combines two results of one seed. If they contradict each other, the seed is flaky.
fn combine(seed: u64, first_text: String, second_text: &str) -> Result<String, Error> {
    if first_text == second_text {
        return Ok(first_text);
    }
    let first = parse_seed_result(seed, &first_text)?;
    let second = parse_seed_result(seed, second_text)?;
    if first.aimed != second.aimed {
        return Err(Error::invalid_data(format!(
            "two searches have used the number {seed} for different runs; merge only searches of \
             different seeds or shards"
        )));
    }
    if first.has_charged_computation() {
        // Each has measured its own costs, so both runs are possible.
        let codes = [first.exit_code(), second.exit_code()];
        return Ok(if worst_exit_code(codes) == codes[0] {
            first_text
        } else {
            second_text.into()
        });
    }
    Ok(json::to_json_string(&rerun::combine_with_rerun_result(first, &second)))
}

#[cfg(test)]
mod tests {
    use seed::outcome::Verdict;

    use super::*;
    use explain::result::SeedResult;

    #[test]
    fn conflicting_results_make_a_seed_flaky() {
        let line = |digest: &str| {
            let result = SeedResult::empty("swarm", 3, Verdict::Pass);
            json::to_json_string(&SeedResult { digest: digest.to_string(), ..result })
        };
        assert_eq!(combine(3, line("aa"), &line("aa")).unwrap(), line("aa"));
        let combined = combine(3, line("cc"), &line("dd")).unwrap();
        assert_eq!(SeedResult::parse(&combined).unwrap().verdict, Verdict::Flaky);
    }
}
