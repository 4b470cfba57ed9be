//! Measures the time and the memory of `merge` for 100 shards, with a million results and with a tenth of that.
//! The results are copies of a few real ones under other seeds. It needs GNU time, and 9 GB of disk.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use runner::result_store::{add_checksum, verify_and_strip_checksum};
use serde_json::Value;

const WAVETANK: &str = env!("CARGO_BIN_EXE_wavetank");
const SHARD_COUNT: u64 = 100;
const RESULT_COUNTS: [u64; 2] = [100_000, 1_000_000];
const REAL_SEEDS: &str = "0..97";
/// Stands for the seed in the text of a result.
const PLACEHOLDER: u64 = u64::MAX;

/// The envelope and the results of a real sweep.
struct Sample {
    envelope: Value,
    results: Vec<String>,
}

impl Sample {
    fn sweep(out: &Path) -> io::Result<Sample> {
        let mut sweep = Command::new(WAVETANK);
        sweep.args(["sweep", "swarm", "--seeds", REAL_SEEDS, "--out"]).arg(out);
        assert!(sweep.stdout(Stdio::null()).status()?.success(), "the real sweep has failed");
        let envelope = serde_json::from_slice(&std::fs::read(out.join("envelope.json"))?)?;
        let without_seed = |line: &str| -> io::Result<String> {
            let (_, text) = verify_and_strip_checksum(line).ok_or(io::ErrorKind::InvalidData)?;
            let mut result: Value = serde_json::from_str(&text)?;
            result["seed"] = PLACEHOLDER.into();
            Ok(result.to_string())
        };
        let lines = std::fs::read_to_string(out.join("results.jsonl"))?;
        Ok(Sample { envelope, results: lines.lines().map(without_seed).collect::<Result<_, _>>()? })
    }

    fn write_shard(&self, dir: &Path, number: u64, result_count: u64) -> io::Result<()> {
        std::fs::create_dir_all(dir)?;
        let mut envelope = self.envelope.clone();
        envelope["sweep"]["seeds"] = format!("0..{result_count}").into();
        envelope["sweep"]["shard"] = format!("{number}/{SHARD_COUNT}").into();
        std::fs::write(dir.join("envelope.json"), envelope.to_string())?;
        let mut file = BufWriter::new(File::create(dir.join("results.jsonl"))?);
        let seeds = (number - 1..result_count).step_by(SHARD_COUNT as usize);
        for (seed, result) in seeds.zip(self.results.iter().cycle().skip(number as usize)) {
            let text = result.replace(&PLACEHOLDER.to_string(), &seed.to_string());
            file.write_all(add_checksum(&text).as_bytes())?;
        }
        file.flush()
    }
}

/// Returns the wall time and the CPU time in seconds, and the peak memory in MB.
fn measure_merge(dirs: &[PathBuf], scratch: &Path, result_count: u64) -> io::Result<[f64; 3]> {
    let usage = scratch.join("usage");
    let mut merge = Command::new("time");
    merge.args(["--format", "%e %U %S %M", "--output"]).arg(&usage);
    merge.args([WAVETANK, "merge"]).args(dirs).arg("--out").arg(scratch.join("merged"));
    let output = merge.stderr(Stdio::inherit()).output()?;
    let summary = String::from_utf8_lossy(&output.stdout);
    let has_all_seeds = summary.replace(',', "").contains(&format!("{result_count} seeds"));
    assert!(output.status.success() && has_all_seeds, "the merge has failed:\n{summary}");
    let text = std::fs::read_to_string(usage)?;
    let numbers: Vec<f64> = text.split_whitespace().flat_map(str::parse).collect();
    let [wall, user, system, kib] = numbers[..] else {
        panic!("unexpected output of time: {text}")
    };
    Ok([wall, user + system, kib * 1024.0 / 1e6])
}

fn main() -> io::Result<()> {
    let scratch = Path::new(env!("CARGO_TARGET_TMPDIR")).join("merge");
    // An interrupted run may have left it.
    let _ = std::fs::remove_dir_all(&scratch);
    println!("| results | wall time | CPU time | memory |\n| ---: | ---: | ---: | ---: |");
    let mut rows = Vec::new();
    for result_count in RESULT_COUNTS {
        let sample = Sample::sweep(&scratch.join("real"))?;
        let dirs: Vec<_> =
            (1..=SHARD_COUNT).map(|it| scratch.join(format!("shard-{it}"))).collect();
        for (number, dir) in (1..).zip(&dirs) {
            sample.write_shard(dir, number, result_count)?;
        }
        let [wall, cpu, memory] = measure_merge(&dirs, &scratch, result_count)?;
        println!("| {result_count} | {wall:.1} s | {cpu:.1} s | {memory:.0} MB |");
        rows.push([wall, cpu, memory]);
        std::fs::remove_dir_all(&scratch)?;
    }
    let [wall, cpu, memory] = [0, 1, 2].map(|column| rows[1][column] / rows[0][column]);
    println!("| ratio | {wall:.1} | {cpu:.1} | {memory:.1} |");
    Ok(())
}
