//! Tests human-readable output: the failure report for an injected bug (a golden file), the
//! transcripts in the manual, and the layout of the tour. It also extracts and runs every command
//! printed in the manual, the help, the tour or a run's report. `sim/regenerate` rewrites the
//! golden file, the transcripts and the quoted seeds.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Output;

use crate::debugging::recorded;
use crate::program::{self, project_root, run_json, scratch_dir, wavetank_command};
use crate::project::tidy;
use crate::{pages, seeds};

fn run_wavetank(arguments: &[&str]) -> Output {
    program::run_wavetank(arguments)
}

fn stdout_text(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// The command prefix of the manual. In this repository, the program prints `cargo` before it.
const COMMAND_PREFIX: &str = "wavetank ";
/// The command that runs the tour. It takes no arguments.
const TOUR_COMMAND: &str = "cargo run";

/// The options with which `swarm` runs until a forgotten vote does harm.
const FORGOTTEN_VOTE: &str = "--plant vote_before_fsync --mute fsync_before_use";

fn run_failing_seed(seed: u64) -> Output {
    let line = format!("run swarm --seed {seed} {FORGOTTEN_VOTE}");
    run_wavetank(&line.split(' ').collect::<Vec<_>>())
}

/// Finds the failing seed that the manual and other tests use. It needs a forgotten vote as its
/// only violation, a timeline that shows the power loss, an undisturbed first term, and adjacent
/// seeds that pass.
#[test]
#[ignore = "slow tier"]
fn vote_is_forgotten_in_some_seed() {
    let run = |seed: u64| program::run_scenario(&format!("swarm --seed {seed} {FORGOTTEN_VOTE}"));
    let seed = seeds::seed_with_property("forgotten_vote", 1..3000, |seed| {
        let outcome = run(seed);
        let violations = outcome["violations"].as_array().expect("a list");
        let [violation] = &violations[..] else { return false };
        violation["check"] == "one_vote_per_term"
            && violation.to_string().contains("after its power loss")
            && stdout_text(&run_failing_seed(seed)).contains("power lost")
            && recorded::has_stable_start_and_lost_messages(seed)
            && [seed - 1, seed + 1].iter().all(|other| run(*other)["verdict"] == "pass")
    });
    seeds::assert_docs_cite_seed("swarm --seed {} --plant vote_before_fsync", seed);
    seeds::assert_docs_cite_seed("diff swarm@{} swarm@{} --plant vote_before_fsync", seed);
}

#[test]
fn failure_report_of_an_injected_bug_is_golden() {
    let output = run_failing_seed(seeds::recorded_seed("forgotten_vote"));
    assert_eq!(output.status.code(), Some(1));
    let mask = |line: &str| {
        format!(
            "{}\n",
            if line.starts_with("  origin ") { "  origin     ............" } else { line }
        )
    };
    let masked: String = stdout_text(&output).trim_end().lines().map(mask).collect();
    program::assert_golden("vote_before_fsync.txt", &masked);
}

#[test]
fn transcripts_in_the_manual_are_golden() {
    assert_transcripts(|arguments| simulated_program(arguments).is_none());
}

#[test]
#[ignore = "slow tier: needs the manual's servers"]
fn transcripts_of_servers_are_golden() {
    assert_transcripts(|arguments| simulated_program(arguments).is_some());
}

fn assert_transcripts(is_selected: impl Fn(&[&str]) -> bool) {
    let tour = pages::find_transcripts(project_root(), TOUR_COMMAND)
        .into_iter()
        .filter(|t| t.arguments.is_empty());
    let all: Vec<_> =
        pages::find_transcripts(project_root(), COMMAND_PREFIX).into_iter().chain(tour).collect();
    assert!(all.len() >= 2);
    for transcript in all {
        let args: Vec<&str> = transcript.arguments.split_whitespace().collect();
        if !is_selected(&args) || runs_readers_program(&args) {
            continue;
        }
        let printed = match args[..] {
            // A study takes half a minute, so use its stored output. `update-results --check`
            // verifies that file.
            ["study", name] => {
                let result = format!("results/studies/{name}.txt");
                fs::read_to_string(project_root().join(result)).unwrap()
            }
            _ => stdout_text(&run_wavetank(&args)),
        };
        transcript.assert_excerpt_of(&printed);
    }
}

/// Writes the manual's first scenario to `mine.toml`, its name in the manual, in the scratch
/// directory `dir`. Returns the path.
fn write_starter_scenario(dir: &str) -> String {
    let page = fs::read_to_string(project_root().join("sim/docs/scenarios.md")).unwrap();
    let path = scratch_dir(dir).join("mine.toml").display().to_string();
    fs::write(&path, pages::code_blocks(&page, "toml")[0]).unwrap();
    path
}

/// The starter scenario injects two faults. If its load phase ends early, so do its faults, as the
/// manual states.
#[test]
fn first_scenario_of_the_manual_injects_two_faults() {
    let path = write_starter_scenario("manual");
    let report = |sets: &[&str]| {
        let output = run_wavetank(&[&["run", &path, "--no-cure"], sets].concat());
        assert!(output.status.success(), "{output:?}");
        stdout_text(&output)
    };
    let full = report(&[]);
    let early = report(&["--set", "duration=10s"]);
    assert!(full.contains("2 faults injected") && !full.contains("healed after"), "{full}");
    assert!(early.contains("for 60000.000 ms   healed after "), "{early}");
}

/// Every complete scenario, study and plan in the manual is valid.
#[test]
fn files_in_the_manual_are_accepted() {
    let path = scratch_dir("manual_files").join("mine.toml").display().to_string();
    let out = scratch_dir("manual_study").display().to_string();
    let stand_ins = scratch_dir("manual_programs");
    let mut file_count = 0;
    for (name, page) in pages::read_doc_pages(project_root()) {
        for block in pages::code_blocks(&page, "toml") {
            let command: &[&str] = match block {
                plan if plan.starts_with("[plan]") => &["run", "leader_crash", "--plan", &path],
                part if !part.starts_with("title = ") => continue,
                study if study.contains("\nscenario = ") => {
                    &["study", &path, "--seeds", "0..1", "--out", &out]
                }
                _ => &["show", &path],
            };
            file_count += 1;
            fs::write(&path, block).unwrap();
            let output = program::run_with_fake_redis(&stand_ins, command);
            assert!(output.status.success(), "{name}: {output:?}\n{block}");
        }
    }
    assert!(file_count >= 5, "{file_count} files");
}

/// The picture's comment has the command of the run that it shows, and its first symptom.
#[test]
fn readme_picture_shows_the_run_of_its_command() {
    let readme = fs::read_to_string(project_root().join("README.md")).unwrap();
    let line = readme.lines().find_map(|line| line.strip_suffix("# the run in the picture"));
    let command = line.and_then(|line| line.trim().strip_prefix(COMMAND_PREFIX)).unwrap();
    let command = command.split_once(" --report").unwrap().0;
    let symptom = &run_json(command)[0]["shown"][0]["value"];
    let comment = format!("{command}; {}", symptom.as_str().unwrap());
    let picture = fs::read(project_root().join("sim/docs/report.png")).unwrap();
    assert!(
        String::from_utf8_lossy(&picture).contains(&comment),
        "the picture does not show `{comment}`; run sim/regenerate picture"
    );
}

/// `output.md` documents every field of a run and of a sweep's summary.
#[test]
fn manual_documents_every_output_field() {
    let page = fs::read_to_string(project_root().join("sim/docs/output.md")).unwrap();
    let out = scratch_dir("manual_sweep").display().to_string();
    let lines = run_json(&format!("sweep leader_crash --seeds 0..1 --out {out}"));
    let summary = lines.last().expect("a summary")["summary"].as_object().unwrap();
    for field in lines[0].as_object().unwrap().keys().chain(summary.keys()) {
        assert!(page.contains(&format!("`{field}`")), "sim/docs/output.md lacks `{field}`");
    }
}

/// The links, directories and files that the manual mentions exist. So do the functions that
/// `architecture.md` names when it follows a put through the layers.
#[test]
fn links_paths_and_functions_in_the_manual_exist() {
    let read = |path: &PathBuf| fs::read_to_string(path).unwrap();
    let sources: String = tidy::files_with_extension("rs").iter().map(read).collect();
    let tops = ["sim/", "nodes/", "workloads/", "faults/", "results/", ".ci/"];
    for (name, page) in pages::read_doc_pages(project_root()) {
        let mut missing = Vec::new();
        let links = page.split("](").skip(1).filter_map(|rest| rest.split([')', '#']).next());
        let links = links.filter(|link| !link.is_empty() && !link.starts_with("http"));
        missing.extend(links.filter(|l| !Path::new(&name).with_file_name(l).exists()));
        for code in page.split('`').skip(1).step_by(2) {
            let example =
                code.contains(['*', ' ', '\n']) || code.contains("NAME") || code.contains("mine");
            let path = !example && tops.iter().any(|top| code.starts_with(top));
            let function = code.split_once("::").filter(|_| name.ends_with("architecture.md"));
            let unknown = |(_, name): (&str, &str)| {
                !sources.contains(&format!("fn {name}("))
                    && !sources.contains(&format!("mod {name};"))
            };
            if path && !project_root().join(code).exists() || function.is_some_and(unknown) {
                missing.push(code);
            }
        }
        assert!(missing.is_empty(), "{name} refers to items that do not exist: {missing:?}");
    }
}

/// Returns the program that a command would simulate.
fn simulated_program<'a>(words: &[&'a str]) -> Option<&'a str> {
    let program = words.iter().position(|w| *w == "--").and_then(|at| words.get(at + 1));
    program.or(words.get(1).filter(|_| words[0] == "check-program")).copied()
}

/// A relative path stands for the reader's own program.
fn runs_readers_program(words: &[&str]) -> bool {
    simulated_program(words).is_some_and(|name| name.starts_with("./"))
}

/// Extracts every `wavetank` command without placeholders from `text`. Skips transcripts, which
/// another test compares.
fn extract_commands(text: &str) -> Vec<Vec<String>> {
    let mut found = Vec::new();
    let starts_command = |before: &str| before.ends_with(['\n', '`']) || before.ends_with("cargo ");
    for (i, _) in text.match_indices(COMMAND_PREFIX).filter(|(i, _)| starts_command(&text[..*i])) {
        let rest = &text[i + COMMAND_PREFIX.len()..];
        let end = rest.find(['`', '\n', '#']).unwrap_or(rest.len());
        let words: Vec<&str> = rest[..end].split_whitespace().collect();
        let placeholder =
            |w: &&str| w.chars().all(|c| c.is_ascii_uppercase()) || w.contains(['<', '[']);
        if !words.is_empty() && !words.iter().any(placeholder) && !runs_readers_program(&words) {
            found.push(words.iter().map(|w| (*w).to_string()).collect());
        }
    }
    found
}

/// Commands with these arguments are not run here, because they write to the work tree, need a file
/// or take minutes. CI's step `results` runs `update-results --check`, which reproduces each report,
/// and other tests cover the rest.
const ARGS_TESTED_ELSEWHERE: [&str; 6] =
    ["update-results", "reproduce", "--keep", "--update-results", "FILE.jsonl", "--baseline"];

/// Returns whether a command needs the reader's files or machine, or a suite that `.ci/suites` runs.
fn needs_setup(words: &[String]) -> bool {
    let is_file = |w: &String| w.starts_with("./") || w.ends_with(".toml") && w != "mine.toml";
    ["probe", "compare", "completions", "man"].contains(&&*words[0])
        || words
            .get(1)
            .is_some_and(|suite| ["etcd", "postgresql", "redis_sentinel"].contains(&&**suite))
        || words.iter().any(|w| is_file(w) || w.starts_with("--search="))
}

/// Studies for which even two seeds of every cell are too slow. `study.rs` runs a few cells of the
/// last three.
const LONG_STUDIES: [&str; 5] =
    ["timeout_table", "metastorage_apart", "lost_leases", "snapshot_elections", "wal_bloat"];

#[test]
#[ignore = "slow tier: needs the manual's servers"]
fn every_printed_command_runs() {
    let run_report = stdout_text(&run_wavetank(&["run", "leader_crash", "--seed", "1"]));
    let failing = fs::read_to_string(project_root().join("sim/tests/golden/vote_before_fsync.txt"));
    let mut texts: Vec<String> =
        pages::read_doc_pages(project_root()).into_iter().map(|(_, page)| page).collect();
    let printed =
        [stdout_text(&run_wavetank(&["--help"])), stdout_text(&run_wavetank(&[])), run_report];
    texts.extend(printed.into_iter().chain(failing));
    let all_commands: BTreeSet<Vec<String>> =
        texts.iter().flat_map(|text| extract_commands(text)).collect();
    assert!(all_commands.len() >= 20, "{all_commands:?}");
    let scenario_path = write_starter_scenario("printed");
    for mut words in all_commands {
        if needs_setup(&words) || words.iter().any(|w| ARGS_TESTED_ELSEWHERE.contains(&w.as_str()))
        {
            continue;
        }
        // Run slow commands as printed, with extra options that reduce the work. An invalid name or
        // option is still rejected.
        let limits: &[&str] = match words[0].as_str() {
            "plants" => &["--seeds", "0..20", "--budget", "1ns"],
            "calibrate" => &["--rounds", "3"],
            "tune" => &["--seeds", "0..2"],
            "storm" if !words.iter().any(|word| word.starts_with("--seed")) => &["--seeds", "0..4"],
            // The system's SQLite may have the shipped bugs, which are both in WAL mode.
            "sweep" if words[1] == "sqlite" => &["--set", "journal_mode=delete"],
            _ => &[],
        };
        let end = words.iter().position(|word| word == "--").unwrap_or(words.len());
        words.splice(end..end, limits.iter().map(|word| (*word).to_string()));
        if words[0] == "study" && LONG_STUDIES.contains(&&*words[1]) {
            // `show` reads a study and its scenario as `study` does.
            words[0] = "show".to_string();
            words.truncate(2);
        }
        if ["sweep", "study"].contains(&words[0].as_str()) {
            // The command line is what is tested here, not a thousand seeds.
            match words.iter_mut().find(|w| w.contains("..") && !w.contains('=')) {
                Some(range) => *range = "0..2".to_string(),
                None => words.extend(["--seeds", "0..2"].map(str::to_string)),
            }
            let out = scratch_dir(&format!("printed-{}", words[1])).display().to_string();
            words.extend(["--out".to_string(), out]);
        }
        let substituted =
            words.iter().map(|word| if word == "mine.toml" { &scenario_path } else { word });
        let arguments: Vec<&str> = substituted.map(String::as_str).collect();
        let code = run_wavetank(&arguments).status.code();
        // `diff` exits with 4 if the runs diverge, which is expected here.
        let expected_code = match words[0].as_str() {
            "diff" => Some(4),
            // The 1 ns budget is too short to find any bug.
            "plants" => Some(5),
            // The manual's example fails in some seeds.
            "storm" => Some(1),
            "check-program" => code.filter(|code| [0, 5].contains(code)),
            "calibrate" if cfg!(debug_assertions) => Some(64),
            "run" | "sweep" if words.iter().any(|w| w == "--plant") => Some(1),
            _ => Some(0),
        };
        assert_eq!(code, expected_code, "{COMMAND_PREFIX}{}", words.join(" "));
    }
}

/// Returns the scenarios of the tour, as (position, scenario, fix).
fn tour_scenarios() -> Vec<(u64, String, String)> {
    let mut scenarios = Vec::new();
    let entries = fs::read_dir(project_root().join("sim/scenarios")).unwrap();
    for path in entries.map(|entry| entry.unwrap().path()).filter(|path| path.is_file()) {
        let text = fs::read_to_string(&path).unwrap();
        let value = |key: &str| {
            let line = text.lines().find_map(|l| l.strip_prefix(key)?.trim().strip_prefix('='));
            line.map(|v| v.trim().trim_matches('"').to_string())
        };
        let name = path.file_stem().unwrap().to_string_lossy().into_owned();
        if let Some(position) = value("tour") {
            scenarios.push((
                position.parse().unwrap(),
                name,
                value("cure").expect("every tour scenario has a fix"),
            ));
        }
    }
    scenarios.sort();
    scenarios
}

#[test]
#[ignore = "slow tier"]
fn tour_shows_each_scenario_above_its_fix_and_suggests_commands() {
    let output = run_wavetank(&[]);
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    let text = stdout_text(&output);
    let table = text.lines().skip_while(|l| !l.contains(" result ")).take_while(|l| !l.is_empty());
    let rows: Vec<Vec<&str>> = table
        .filter(|l| l.contains(" reproduced ") || l.contains(" fixed "))
        .map(|l| l.split_whitespace().skip_while(|word| word.ends_with('.')).take(2).collect())
        .collect();
    let scenarios = tour_scenarios();
    let pairs =
        scenarios.iter().flat_map(|(_, failing, fix)| [(failing, "reproduced"), (fix, "fixed")]);
    let expected: Vec<Vec<&str>> =
        pairs.map(|(name, result)| vec![name.as_str(), result]).collect();
    assert_eq!(rows, expected, "{text}");
    for explanation in ["1. A slow snapshot", "2. Infrequent snapshots", "3. A stalled fsync"] {
        assert!(text.contains(explanation), "{text}");
    }
    let is_timeline_row = |l: &&str| l.starts_with("    ") || l.starts_with("  ! ");
    let timeline = text.lines().skip_while(|l| !l.starts_with("  timeline ")).skip(1);
    assert_eq!(
        timeline.take_while(is_timeline_row).count(),
        7 + 1,
        "expected 7 lines and a legend\n{text}"
    );
    assert_eq!(extract_commands(&text).len(), 3, "{text}");
    assert!(text.lines().count() <= 48, "{text}");
    assert!(text.lines().all(|l| l.chars().count() <= 110), "{text}");
    let explicit = run_wavetank(&["tour"]);
    assert_eq!(
        text,
        stdout_text(&explicit),
        "`tour` should print the same as running without arguments"
    );
    let lines = run_json("tour");
    let actual: Vec<(&str, &str)> = lines
        .iter()
        .map(|l| (l["scenario"].as_str().unwrap(), l["cure"]["scenario"].as_str().unwrap()))
        .collect();
    let expected: Vec<(&str, &str)> = scenarios.iter().map(|(_, i, c)| (&i[..], &c[..])).collect();
    assert_eq!(actual, expected);
}

#[test]
fn project_without_tour_scenarios_has_no_tour() {
    let dir = scratch_dir("no_tour");
    fs::create_dir_all(dir.join("sim/scenarios")).unwrap();
    let scenario = project_root().join("sim/scenarios/leader_crash.toml");
    fs::copy(scenario, dir.join("sim/scenarios/leader_crash.toml")).unwrap();
    let output = wavetank_command::<&str>(&dir, &[]).output().unwrap();
    assert_eq!(output.status.code(), Some(64));
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(text.contains("there is no tour") && text.contains("cargo wavetank list"), "{text}");
}

#[test]
#[ignore = "slow tier"]
fn every_metric_of_a_run_is_explained() {
    let run = program::run_scenario("swarm --seed 7");
    for name in run["measures"].as_object().unwrap().keys() {
        let output = run_wavetank(&["explain", name]);
        assert_eq!(output.status.code(), Some(0), "sim/checks/glossary.rs lacks `{name}`");
        let text = stdout_text(&output);
        assert!(text.contains("   metric"), "{text}");
    }
}

/// Returns the anchors that GitHub generates for the headings of a Markdown page.
fn heading_anchors(page: &str) -> Vec<String> {
    let headings = page.lines().filter_map(|line| {
        line.trim_start_matches('#').strip_prefix(' ').filter(|_| line.starts_with('#'))
    });
    let is_kept = |c: &char| c.is_alphanumeric() || " -_".contains(*c);
    let anchor = |heading: &str| {
        heading.to_lowercase().chars().filter(is_kept).collect::<String>().replace(' ', "-")
    };
    headings.map(anchor).collect()
}

/// Covers every Markdown file, including the index of `results/`.
#[test]
fn links_and_their_anchors_resolve() {
    let mut broken = Vec::new();
    for path in tidy::files_with_extension("md") {
        let page = fs::read_to_string(&path).unwrap();
        let links = page.split("](").skip(1).filter_map(|rest| rest.split(')').next());
        for link in links.filter(|link| !link.starts_with("http")) {
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = if file.is_empty() { path.clone() } else { path.with_file_name(file) };
            let has_anchor = || {
                heading_anchors(&fs::read_to_string(&target).unwrap()).iter().any(|a| a == anchor)
            };
            if !target.exists() || !(anchor.is_empty() || has_anchor()) {
                broken.push(format!("{}: {link}", path.display()));
            }
        }
    }
    assert!(broken.is_empty(), "{broken:#?}");
}
