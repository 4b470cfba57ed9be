//! Tests that invalid input is rejected with a helpful message: the file, line and column, the key,
//! and the closest valid name or the allowed range if there is one. The exit code is 65 for an
//! invalid file, 74 for an unreadable file and 64 for a usage error, and the program never panics.
//! The messages are compared with `golden/broken.txt`, so changes of wording are visible.
//!
//! A property test also loads 300 random mutations of a large scenario, and samples a plan from
//! each valid one. A mutation may be accepted or rejected, but every error must have a location and
//! a message, and nothing may panic. Accepted mutations are not run.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use hardware::draw::RandomStreams;
use proptest::prelude::*;
use proptest::sample::Index;
use runner::library::{Library, LoadError};
use seed::plan::Plan;
use seed::registry::{Registry, define_node};
use seed::run::leak;

use crate::program::{assert_golden, project_root, scratch_dir, wavetank_command};

const VALID_SCENARIO: &str = r#"title = "Sound"
profile = "ssd_lan"
duration = "2s"
settle = "5s"

[cluster]
node = "store"
hosts = 3

[cluster.config]
heartbeat = "50ms"
election_timeout = "150ms..300ms"

[[workload]]
kind = "kv_write"
clients = 2
value = "1KB"
count = 20

[[fault]]
kind = "crash"
on = "leader"
when = "1s"
lasts = "100ms..200ms"
chance = "50%"

[check]
always = ["election_safety"]
eventually = ["leader_within(5s)"]

[shows]
symptoms = ["elections >= 1"]
"#;

/// An edit that makes the valid scenario invalid, and the location and phrases that the error must
/// contain.
struct InvalidEdit {
    name: &'static str,
    old_text: &'static str,
    new_text: &'static str,
    error_location: &'static str,
    error_phrases: &'static [&'static str],
}

const fn invalid_edit(
    name: &'static str,
    (old_text, new_text): (&'static str, &'static str),
    error_location: &'static str,
    error_phrases: &'static [&'static str],
) -> InvalidEdit {
    InvalidEdit { name, old_text, new_text, error_location, error_phrases }
}

const INVALID_EDITS: &[InvalidEdit] = &[
    invalid_edit(
        "unknown_key",
        ("heartbeat =", "hartbeat ="),
        "11:12",
        &["hartbeat", "`heartbeat`"],
    ),
    invalid_edit("unknown_section", ("[shows]", "[show]"), "31:2", &["show: ", "`shows`"]),
    invalid_edit(
        "bare_duration",
        ("\"50ms\"", "50"),
        "11:13",
        &["heartbeat", "\"50ms\"", "0ns to 1h"],
    ),
    invalid_edit(
        "beyond_128_bits",
        ("\"2s\"", "\"34028236692093846346337460743176821145.9s\""),
        "3:12",
        &["duration", "too large, too precise or not a valid number"],
    ),
    invalid_edit(
        "wrong_unit",
        ("\"50ms\"", "\"50MB\""),
        "11:13",
        &["heartbeat", "`MB`", "ns us ms s"],
    ),
    invalid_edit("wrong_type", ("\"50ms\"", "[\"50ms\"]"), "11:13", &["heartbeat", "not a list"]),
    invalid_edit(
        "date",
        ("\"50ms\"", "2026-01-01"),
        "11:13",
        &["heartbeat", "datetime is not supported"],
    ),
    invalid_edit("negative", ("\"2s\"", "\"-2s\""), "3:12", &["duration", "1ms to 24h"]),
    invalid_edit("no_duration", ("\"2s\"", "\"0s\""), "3:12", &["duration", "1ms to 24h"]),
    invalid_edit("nan", ("\"2s\"", "nan"), "3:12", &["duration", "1ms to 24h"]),
    invalid_edit("endless", ("\"2s\"", "\"99999999999999999999d\""), "3:12", &["duration"]),
    invalid_edit("no_such_node", ("\"store\"", "\"stoer\""), "7:8", &["cluster.node", "`store`"]),
    invalid_edit(
        "no_such_workload",
        ("kv_write", "kv_wirte"),
        "15:8",
        &["workload.0.kind", "`kv_write`"],
    ),
    invalid_edit("no_such_fault", ("\"crash\"", "\"crahs\""), "21:8", &["fault.0.kind", "`crash`"]),
    invalid_edit(
        "part_of_a_fault",
        ("\"crash\"", "\"partition\""),
        "21:8",
        &["unknown fault `partition`; did you mean `network_partition`?"],
    ),
    invalid_edit(
        "part_of_faults",
        ("\"crash\"", "\"disk\""),
        "21:8",
        &["; possible matches: disk_fail_slow, "],
    ),
    invalid_edit(
        "no_such_check",
        ("election_safety", "election_saftey"),
        "28:10",
        &["`election_safety`"],
    ),
    invalid_edit("no_such_profile", ("ssd_lan", "ssd_lna"), "2:11", &["profile", "`ssd_lan`"]),
    invalid_edit("profile_is_a_path", ("ssd_lan", "./ssd_lan"), "2:11", &["profile", "`ssd_lan`"]),
    invalid_edit("five_billion_hosts", ("hosts = 3", "hosts = 5000000000"), "8:9", &["1 to 64"]),
    invalid_edit("no_host", ("hosts = 3", "hosts = 0"), "8:9", &["cluster.hosts", "1 to 64"]),
    invalid_edit("half_a_host", ("hosts = 3", "hosts = 2.5"), "8:9", &["cluster.hosts", "1 to 64"]),
    invalid_edit("too_likely", ("\"50%\"", "1.5"), "25:10", &["fault.0.chance", "0% to 100%"]),
    invalid_edit("nan_chance", ("\"50%\"", "nan"), "25:10", &["fault.0.chance", "25%"]),
    invalid_edit("backwards", ("150ms..300ms", "300ms..150ms"), "12:20", &["\"150ms..300ms\""]),
    invalid_edit("no_such_host", ("\"leader\"", "\"n4\""), "22:6", &["fault.0.on", "n1 to n3"]),
    invalid_edit(
        "no_such_selector",
        ("\"leader\"", "\"king\""),
        "22:6",
        &["fault.0.on", "leader, follower"],
    ),
    invalid_edit(
        "wrong_list",
        ("leader_within(5s)", "log_matching"),
        "29:14",
        &["move it to `check.always`"],
    ),
    invalid_edit(
        "no_argument",
        ("leader_within(5s)", "leader_within"),
        "29:14",
        &["leader_within"],
    ),
    invalid_edit(
        "much_argument",
        ("election_safety\"", "election_safety(3)\""),
        "28:10",
        &["no argument"],
    ),
    invalid_edit("no_symptom", ("elections >= 1", "many elections"), "32:12", &["NAME >= VALUE"]),
    invalid_edit("symptom_of_words", ("elections >= 1", "elections >= many"), "32:12", &["`many`"]),
    invalid_edit("twice", ("hosts = 3", "hosts = 3\nhosts = 3"), "9:1", &["duplicate"]),
    invalid_edit(
        "slow_heartbeat",
        ("\"50ms\"", "\"400ms\""),
        "10:10",
        &["heartbeat", "election timeout"],
    ),
    invalid_edit(
        "no_workload",
        ("[[workload]]", "[[fault]]"),
        "1:1",
        &["at least one [[workload]]"],
    ),
    invalid_edit("syntax", ("hosts = 3", "hosts = = 3"), "8:9", &[]),
    invalid_edit("half_a_string", ("\"ssd_lan\"", "\"ssd_lan"), "2:19", &[]),
];

/// Returns invalid files that are not edits of the valid scenario, as (name, contents, expected
/// phrase).
fn malformed_files() -> Vec<(&'static str, Vec<u8>, &'static str)> {
    let deep = format!("x = {}{}\n", "[".repeat(100_000), "]".repeat(100_000));
    let tables = format!("{VALID_SCENARIO}[{}x]\ny = 1\n", "a.".repeat(20_000));
    vec![
        ("empty", Vec::new(), "a scenario needs `title`"),
        ("deep", deep.into_bytes(), "deep.toml:1:37: nested deeper than 32"),
        ("deep_keys", tables.into_bytes(), "deep_keys.toml:"),
        ("latin1", b"title = \"\xe9t\xe9\"\n".to_vec(), "latin1.toml:1:10: not UTF-8 after byte 9"),
        ("zeros", vec![0; 100], "zeros.toml:1:1: found a NUL byte"),
    ]
}

/// Collects error messages for a golden file, and any problems found with them.
#[derive(Default)]
struct ErrorMessageChecker {
    golden_text: String,
    problems: Vec<String>,
}

impl ErrorMessageChecker {
    /// Runs the program, and records a problem unless it exits with `code` and its error contains
    /// all `phrases`.
    fn expect_error(
        &mut self,
        dir: &Path,
        name: &str,
        arguments: &[&str],
        code: i32,
        phrases: &[&str],
    ) {
        let output = wavetank_command(dir, arguments).output().expect("the program runs");
        let text = String::from_utf8(output.stderr).expect("UTF-8");
        let mut add_problem =
            |problem: String| self.problems.push(format!("{name}: {problem}: {text}"));
        if output.status.code() != Some(code) {
            add_problem(format!("{} instead of {code}", output.status));
        }
        if !output.stdout.is_empty() {
            add_problem("unexpected output on stdout".into());
        }
        if text.contains("panicked") || text.is_empty() || text.len() > 4_000 {
            add_problem(format!("stderr ({} bytes) is a panic, empty or too long", text.len()));
        }
        for phrase in phrases.iter().filter(|phrase| !text.contains(**phrase)) {
            add_problem(format!("the error lacks `{phrase}`"));
        }
        self.golden_text += &format!("{name}, exit {code}\n{text}\n");
    }

    fn assert_golden(self, file: &str) {
        assert!(self.problems.is_empty(), "\n{}", self.problems.join("\n"));
        assert_golden(file, &self.golden_text);
    }
}

#[test]
fn errors_for_broken_files_are_golden() {
    let dir = scratch_dir("broken");
    fs::write(dir.join("sound.toml"), VALID_SCENARIO).unwrap();
    let valid_output = wavetank_command(&dir, &["show", "sound.toml"]).output().unwrap();
    assert!(valid_output.status.success(), "{valid_output:?}");
    let mut log = ErrorMessageChecker::default();
    for InvalidEdit { name, old_text: old, new_text, error_location: location, error_phrases } in
        INVALID_EDITS
    {
        let file = format!("{name}.toml");
        assert!(VALID_SCENARIO.contains(old), "{name}: `{old}` is not in the valid scenario");
        fs::write(dir.join(&file), VALID_SCENARIO.replacen(old, new_text, 1)).unwrap();
        let location = format!("{file}:{location}: ");
        log.expect_error(
            &dir,
            name,
            &["run", &file],
            65,
            &[&[location.as_str()], *error_phrases].concat(),
        );
    }
    for (name, bytes, phrases) in malformed_files() {
        let file = format!("{name}.toml");
        fs::write(dir.join(&file), bytes).unwrap();
        log.expect_error(&dir, name, &["run", &file], 65, &[&file, phrases]);
    }
    std::os::unix::fs::symlink("/dev/zero", dir.join("large.toml")).unwrap();
    log.expect_error(&dir, "large", &["run", "large.toml"], 65, &["the limit is 268435456 bytes"]);
    fs::create_dir(dir.join("folder.toml")).unwrap();
    for name in ["missing.toml", "folder.toml"] {
        log.expect_error(&dir, name, &["run", name], 74, &[name]);
    }
    log.assert_golden("broken.txt");
}

#[test]
fn errors_for_broken_plans_are_golden() {
    let dir = scratch_dir("broken-plans");
    let plans: [(&str, &[u8], &str); 11] = [
        (
            "scenario",
            b"[plan]\nscenario = \"swarm\"\nseed = 7\n",
            "is for scenario `swarm`, not `leader_crash`",
        ),
        ("garbage", b"not a plan", "garbage.toml:1:"),
        ("host", b"[[fired]]\nkind = \"crash\"\nhosts = [\"n99\"]\nat = \"1s\"\n", "n99"),
        ("key", b"[[fired]]\nkind = \"crash\"\nhost = [\"n1\"]\n", "did you mean `hosts`?"),
        ("fault", b"[[fired]]\nkind = \"crahs\"\n", "fired.0.kind: unknown fault `crahs`"),
        ("time", b"[[fired]]\nkind = \"crash\"\nat = 5\n", "\"5ms\""),
        ("skip", b"[[skip]]\nclient = -1\nop = 2\n", "skip.0"),
        ("bytes", b"[plan]\nseed = \xe9\n", "bytes.toml:2:8: not UTF-8"),
        ("nothing", b"", "contains no plan"),
        ("comments", b"\xef\xbb\xbf# later\r\n\r\n", "contains no plan"),
        (
            "later",
            b"[plan]\nformat = 4\ntool = \"9.1.0\"\nnew = 1\n",
            "in format 4, written by version 9.1.0; this program reads formats 1 to 3",
        ),
    ];
    let mut log = ErrorMessageChecker::default();
    for (name, bytes, phrase) in plans {
        let file = format!("{name}.toml");
        fs::write(dir.join(&file), bytes).unwrap();
        let arguments = ["run", "leader_crash", "--plan", &file];
        log.expect_error(&dir, name, &arguments, 65, &[&file, phrase]);
    }
    let arguments = ["run", "leader_crash", "--plan", "missing.toml"];
    log.expect_error(&dir, "missing", &arguments, 74, &["missing.toml"]);
    log.assert_golden("broken_plans.txt");
}

#[test]
fn usage_errors_are_golden() {
    let cases: [(&str, &str); 17] = [
        ("run swram", "`swarm`"),
        ("run", "SCENARIO"),
        ("swep swarm", "'sweep'"),
        ("run swarm --sed 7", "'--seed'"),
        ("run swarm --seed -1", "-1"),
        ("run swarm --seed 18446744073709551616", "18446744073709551615"),
        ("run swarm --set hartbeat=5ms", "`heartbeat`"),
        ("run swarm --set kind=crash", "`kind` is ambiguous"),
        ("run swarm --set heartbeat", "KEY=VALUE"),
        ("run swarm --plant vote_befor_fsync", "`vote_before_fsync`"),
        ("run swarm --mute electionsafety", "`election_safety`"),
        ("sweep swarm --seeds 5..5", "5..5 is empty"),
        ("sweep swarm --jobs 0", "1..=1024"),
        ("sweep swarm --shard 5/4", "from 1 to N"),
        ("sweep swarm --memory 1KB", "64MiB"),
        ("sweep swarm --unknown-max 101%", "0% to 100%"),
        ("merge here", "--out"),
    ];
    let mut log = ErrorMessageChecker::default();
    for (line, phrase) in cases {
        let arguments: Vec<&str> = line.split(' ').collect();
        log.expect_error(project_root(), line, &arguments, 64, &[phrase]);
    }
    let arguments = ["run", "swarm", "--set", "heartbeat=5"];
    log.expect_error(project_root(), "run swarm --set heartbeat=5", &arguments, 65, &["\"5ms\""]);
    log.assert_golden("broken_usage.txt");
}

fn registry_and_library() -> &'static (&'static Registry, Library) {
    static LIBRARY: OnceLock<(&'static Registry, Library)> = OnceLock::new();
    LIBRARY.get_or_init(|| {
        let validate = store::Config::validate;
        let registry = leak(Registry {
            nodes: vec![define_node(
                "store",
                "As in the program.",
                store::INJECTED_BUGS,
                store::EVENT_NAMES,
                validate,
                store::run,
            )],
            workloads: workloads::definitions(),
            faults: faults::words(),
            checks: checks::definitions(),
            ..Registry::default()
        });
        (registry, Library::discover(registry))
    })
}

/// A small change to a file. Positions are fractions of the file's length.
#[derive(Clone, Debug)]
enum FileMutation {
    FlipBit(Index, u8),
    DeleteByte(Index),
    InsertText(Index, &'static str),
    DeleteLine(Index),
    RepeatLine(Index),
    MoveLine(Index, Index),
    Truncate(Index),
}

fn mutation_strategy() -> impl Strategy<Value = FileMutation> {
    let at = any::<Index>;
    let piece = prop::sample::select(vec![
        "9",
        "-",
        ".",
        "..",
        "\"",
        "'''",
        "[",
        "[[",
        "]",
        "{",
        "}",
        "=",
        ",",
        "#",
        "\0",
        "é",
        "e999",
        "99999999999999999999",
        "|",
        "(",
        "\n",
        "_",
    ]);
    prop_oneof![
        4 => (at(), 0u8..8).prop_map(|(i, bit)| FileMutation::FlipBit(i, bit)),
        4 => at().prop_map(FileMutation::DeleteByte),
        6 => (at(), piece).prop_map(|(i, piece)| FileMutation::InsertText(i, piece)),
        3 => at().prop_map(FileMutation::DeleteLine),
        3 => at().prop_map(FileMutation::RepeatLine),
        3 => (at(), at()).prop_map(|(i, j)| FileMutation::MoveLine(i, j)),
        1 => at().prop_map(FileMutation::Truncate),
    ]
}

impl FileMutation {
    fn apply(&self, bytes: &mut Vec<u8>) {
        if bytes.is_empty() {
            return;
        }
        let mut lines: Vec<Vec<u8>> =
            bytes.split_inclusive(|b| *b == b'\n').map(<[u8]>::to_vec).collect();
        match self {
            FileMutation::FlipBit(i, bit) => {
                let i = i.index(bytes.len());
                bytes[i] ^= 1 << bit;
                return;
            }
            FileMutation::DeleteByte(i) => {
                bytes.remove(i.index(bytes.len()));
                return;
            }
            FileMutation::InsertText(i, piece) => {
                let i = i.index(bytes.len());
                bytes.splice(i..i, piece.bytes());
                return;
            }
            FileMutation::Truncate(i) => {
                bytes.truncate(i.index(bytes.len()));
                return;
            }
            FileMutation::DeleteLine(i) => drop(lines.remove(i.index(lines.len()))),
            FileMutation::RepeatLine(i) => {
                let i = i.index(lines.len());
                lines.insert(i, lines[i].clone());
            }
            FileMutation::MoveLine(i, j) => {
                let line = lines.remove(i.index(lines.len()));
                lines.insert(j.index(lines.len() + 1), line);
            }
        }
        *bytes = lines.concat();
    }
}

/// Loads a file as the program would. Returns whether it is a valid scenario.
fn loads_as_scenario(path: &Path) -> bool {
    let (registry, library) = registry_and_library();
    match library.load(path.to_str().expect("UTF-8"), &[]) {
        Ok(scenario) => {
            let rng = RandomStreams::new(7);
            let _ = scenario.node_boot_fn(registry, &rng);
            let _ = Plan::draw(&scenario.faults, &scenario.swarm, &rng);
            true
        }
        Err(LoadError::Data(problems)) => {
            assert!(!problems.is_empty());
            for problem in problems {
                assert!(!problem.text.is_empty() && !problem.place.is_empty(), "{problem}");
            }
            false
        }
        Err(error) => panic!("{error:?}"),
    }
}

fn mutated_scenario_path() -> &'static PathBuf {
    static MUTATED_FILE_PATH: OnceLock<PathBuf> = OnceLock::new();
    MUTATED_FILE_PATH.get_or_init(|| scratch_dir("broken-mutants").join("mutant.toml"))
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 300,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn no_mutation_panics(mutations in prop::collection::vec(mutation_strategy(), 0..5)) {
        let mut bytes = include_bytes!("../../scenarios/swarm.toml").to_vec();
        for mutation in &mutations {
            mutation.apply(&mut bytes);
        }
        fs::write(mutated_scenario_path(), bytes).unwrap();
        let is_valid = loads_as_scenario(mutated_scenario_path());
        prop_assert!(is_valid || !mutations.is_empty(), "the unmodified scenario was rejected");
    }
}
