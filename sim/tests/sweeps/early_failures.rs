//! A sweep announces its failures while it runs, and a search does not repeat all of them.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::programs::clusters::{assert_output, wavetank_in, write_cluster};

/// Each seed fails in one of two ways.
fn failing_scenario(name: &str) -> PathBuf {
    let cluster = "[cluster]\nhosts = 1\nprogram = \"sh -c 'sleep 1.5; exit $(shuf -i 1-2 -n 1)'\"";
    write_cluster(name, cluster)
}

#[test]
fn each_kind_is_announced_before_any_second_run() {
    let directory = failing_scenario("announced");
    let line = "\"$0\" sweep s.toml --seeds 0..8 --jobs 1 --out out --format json 2>&1";
    let mut command = Command::new("sh");
    command.args(["-c", line, env!("CARGO_BIN_EXE_wavetank")]).current_dir(&directory);
    let output = String::from_utf8(command.output().unwrap().stdout).unwrap();
    // A result is printed after its second run, and those follow all first runs.
    let (before_results, _) = output.split_once("\n{").unwrap();
    assert_eq!(output.matches("  failing  ").count(), 2, "{output}");
    for text in ["run s.toml --seed 0\n", "exited with 1", "exited with 2"] {
        assert!(before_results.contains(text), "{output}");
    }
}

#[test]
fn a_known_kind_is_not_announced_if_it_is_excused() {
    let directory = failing_scenario("announced_known");
    let count = |options: &str| {
        let line = format!("sweep s.toml --known known.jsonl {options}");
        wavetank_in(&directory, &line).1.matches("  failing  ").count()
    };
    assert_eq!(count("--seeds 0..1 --out a --remember"), 1);
    assert_eq!(count("--seeds 0..8 --out b --new-only"), 1);
    assert_eq!(count("--seeds 0..8 --out c"), 2);
}

#[test]
fn a_search_repeats_the_same_few_failures_whatever_its_jobs_and_interrupts() {
    let directory = failing_scenario("search_reruns");
    let results = |out: &str| Path::new(&directory).join(out).join("results.jsonl");
    let search = |out: &str, jobs: u32| {
        let line = format!("sweep s.toml --search --seeds 0..12 --out {out} --jobs {jobs}");
        assert_output(&directory, &line, 3, &["12 of 12 failed"]);
        fs::read_to_string(results(out)).unwrap()
    };
    let stored = search("one", 1);
    let repeated: Vec<&str> =
        stored.lines().filter(|it| it.contains(r#""again":"same""#)).collect();
    assert!(repeated.len() <= 5, "{}", repeated.len());
    for kind in ["exited with 1", "exited with 2"] {
        assert!(repeated.iter().any(|line| line.contains(kind)), "{kind}");
    }
    assert!(search("four", 4) == stored);
    for kept in [0b0000_0001_1111, 0b1010_1010_1010] {
        let lines = stored.split_inclusive('\n').enumerate().filter(|(at, _)| kept >> at & 1 == 1);
        fs::write(results("one"), lines.map(|(_, line)| line).collect::<String>()).unwrap();
        assert!(search("one", 2) == stored);
    }
}
