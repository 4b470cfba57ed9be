//! Tests verdicts on unmodified programs and their clients. A pass must have checked something, a
//! failure must be a bug in the server, and a mistake in the test must be reported as such. Most
//! clients here are scripts that print a fixed history.

use std::fs;

use crate::pages;
use crate::program::project_root;
use crate::programs::syscalls::require_tool;
use crate::test_dir::TestDir;

/// The interpreter in the shebang lines of these tests and of the manual, whatever is on `PATH`.
const PYTHON: &str = "/usr/bin/python3";

impl TestDir {
    /// Writes `client.sh`, which prints `load` in the load phase and `after` afterwards, with one
    /// `write` per line.
    fn write_client_script(&self, load: &[&str], after: &[&str]) -> &TestDir {
        let echo = |lines: &[&str]| -> String {
            let quoted = lines.iter().map(|line| line.replace('\'', r"'\''"));
            quoted.map(|line| format!("printf '%s\\n' '{line}'\n")).collect()
        };
        let load = echo(load);
        let after = echo(after);
        let script =
            format!("#!/bin/sh\nif [ $WAVETANK_PHASE = load ]; then :\n{load}else :\n{after}fi\n");
        self.write_file("client.sh", &script)
    }

    /// Writes `test.toml`: one host runs `server`, and one client runs `client.sh` once.
    fn write_scenario(&self, server: &str, more: &str) -> &TestDir {
        let text = format!(
            "title = 'test'\nprofile = 'ssd_lan'\nduration = '3s'\n[cluster]\nhosts = 1\n\
             program = '''{server}'''\n[[workload]]\nkind = 'program'\nrun = './client.sh'\ncount = 1\n{more}"
        );
        self.write_file("test.toml", &text)
    }
}

const IDLE_COMMAND: &str = "sleep 1000";
const DURABILITY_CHECK_TOML: &str = "[check]\nalways = ['acked_durable']\n";
const WRITE_OP_JSON: &str = r#"{"f": "write", "key": "a", "in": "paid"}"#;
const READ_OP_JSON: &str = r#"{"f": "read", "key": "a", "out": "paid"}"#;

fn history_event_json(kind: &str, process: u64, f: &str, value: &str) -> String {
    format!(r#"{{"type": "{kind}", "process": {process}, "f": "{f}", "value": {value}}}"#)
}

/// Returns the events of sequential operations, each given as (f, argument, result).
fn sequential_history(operations: &[(&str, &str, &str)]) -> Vec<String> {
    let both = |(f, input, output): &(&str, &str, &str)| {
        [history_event_json("invoke", 0, f, input), history_event_json("ok", 0, f, output)]
    };
    operations.iter().flat_map(both).collect()
}

fn as_strs(lines: &[String]) -> Vec<&str> {
    lines.iter().map(String::as_str).collect()
}

#[test]
fn pass_reports_what_was_checked() {
    let dir = TestDir::new("pass");
    dir.write_client_script(&[WRITE_OP_JSON, READ_OP_JSON], &[READ_OP_JSON])
        .write_scenario(IDLE_COMMAND, "[check]\nalways = ['acked_durable', 'linearizable']");
    let checked = "1 write acknowledged, 1 read back, 2 reads linearizable";
    dir.run_wavetank("run test.toml")
        .assert_exit_and_phrases(0, &[checked, "0 faults injected", "2 checks held"]);
    dir.run_wavetank("sweep test.toml --seeds 0..3")
        .assert_exit_and_phrases(0, &["3 seeds passed: 3 writes acknowledged, 3 read back"]);
    dir.write_client_script(&[], &[])
        .run_wavetank("run test.toml")
        .assert_exit_and_phrases(6, &["none of the checks compared anything"]);
    dir.write_scenario(IDLE_COMMAND, "[check]\nalways = ['acked_durable', 'command_succeeds']")
        .run_wavetank("run test.toml")
        .assert_exit_and_phrases(0, &["0 operations printed by the clients", "1 check held"]);
    dir.write_client_script(&[WRITE_OP_JSON], &[])
        .write_scenario(IDLE_COMMAND, "[check]\nalways = []");
    dir.run_wavetank("run test.toml").assert_exit_and_phrases(0, &["no check is enabled"]);
}

#[test]
fn client_mistakes_never_pass() {
    let dir = TestDir::new("mistakes");
    dir.write_scenario(IDLE_COMMAND, DURABILITY_CHECK_TOML);
    let invoke = history_event_json("invoke", 0, "write", "1");
    let ok = history_event_json("ok", 0, "write", "1");
    let buffered = format!("{invoke}\n{ok}");
    let transfer = sequential_history(&[("transfer", "1", "1")]);
    let cases: [(&[&str], &[&str], i32, &str); 10] = [
        (
            &[WRITE_OP_JSON],
            &[r#"{"f": "read", "key": "a", "out": ""}"#],
            1,
            r#"initial 0.000 s 0.000 s write "a" = """#,
        ),
        (&[WRITE_OP_JSON], &[], 6, r#"never read back, first c1's write "a" = "paid""#),
        (&[WRITE_OP_JSON], &[r#"{"f": "read", "key": "A", "out": "paid"}"#], 6, "never read back"),
        (&[WRITE_OP_JSON], &["{'f': 'read', 'key': 'a', 'out': None}"], 6, "'out': None}"),
        (&[r#"{"f": "write", "key": "a", "value": 1}"#], &[READ_OP_JSON], 6, "has no `in`"),
        (&[READ_OP_JSON], &[READ_OP_JSON], 6, "no write was acknowledged"),
        (&[&buffered], &[], 6, "flush it after each line"),
        (&[&ok], &[], 6, "has no open operation"),
        (&[&invoke, &invoke], &[], 6, "is still open"),
        (&as_strs(&transfer), &[], 6, "transfer"),
    ];
    for (load, after, code, phrase) in cases {
        dir.write_client_script(load, after)
            .run_wavetank("run test.toml")
            .assert_exit_and_phrases(code, &[phrase]);
    }
}

#[test]
fn stale_read_fails_by_default_and_is_shown_with_client_values() {
    let dir = TestDir::new("stale");
    let history = sequential_history(&[
        ("write", r#""old""#, "null"),
        ("write", r#""new""#, "null"),
        ("read", "null", r#""old""#),
    ]);
    dir.write_client_script(&as_strs(&history), &[])
        .write_scenario("sh -c 'echo ready; sleep 1000'", "");
    let output = dir.run_wavetank("run test.toml --keep-history kept.edn --report run.html");
    output.assert_exit_and_phrases(
        1,
        &[r#"stale read; c1's write "new" at 1.0"#, r#"c1 completes read -> "old""#],
    );
    assert!(!output.collapsed_text.contains("candidate"), "{}", output.raw_text);
    assert!(!output.collapsed_text.contains("n1 | ready"), "n1 is healthy: {}", output.raw_text);
    assert!(fs::read_to_string(dir.0.join("run.html")).unwrap().contains(r#""blamed":true"#));
    dir.run_wavetank("judge kept.edn").assert_exit_and_phrases(1, &["violated"]);
    dir.run_wavetank("run test.toml --allow-stale-reads")
        .assert_exit_and_phrases(0, &["1 read valid"]);
}

#[test]
fn transactions_are_checked_at_the_chosen_level() {
    let dir = TestDir::new("levels");
    let update = |from: &str, to: &str| format!(r#"[["r", "x", {from}], ["w", "x", {to}]]"#);
    let first = update("null", "1");
    let second = update("null", "2");
    let lost_update = [
        history_event_json("invoke", 0, "txn", &first),
        history_event_json("invoke", 1, "txn", &second),
        history_event_json("ok", 0, "txn", &first),
        history_event_json("ok", 1, "txn", &second),
    ];
    dir.write_client_script(&as_strs(&lost_update), &[]).write_scenario(IDLE_COMMAND, "");
    dir.run_wavetank("run test.toml --consistency read-committed")
        .assert_exit_and_phrases(0, &["2 reads consistent"]);
    dir.run_wavetank("run test.toml --consistency snapshot-isolation")
        .assert_exit_and_phrases(1, &["consistent:", "lost-update"]);
    dir.run_wavetank("run test.toml --model sett")
        .assert_exit_and_phrases(65, &["unknown model `sett`"]);
    dir.run_wavetank("run test.toml --model set")
        .assert_exit_and_phrases(6, &["cannot be checked"]);
}

#[test]
fn kafka_client_may_poll_a_record_again_only_after_it_seeks() {
    let dir = TestDir::new("seek");
    dir.write_scenario(IDLE_COMMAND, "");
    let send = ("send", r#"[["send", "k", 7]]"#, r#"[["send", "k", [0, 7]]]"#);
    let poll = ("poll", r#"[["poll"]]"#, r#"[["poll", {"k": [[0, 7]]}]]"#);
    for (assign, code, phrase) in
        [(r#"["k"]"#, 1, "nonmonotonic-poll"), (r#"["k"], "seek-to-beginning?": true"#, 0, "PASS")]
    {
        let history = sequential_history(&[send, poll, ("assign", assign, r#"["k"]"#), poll]);
        dir.write_client_script(&as_strs(&history), &[])
            .run_wavetank("run test.toml")
            .assert_exit_and_phrases(code, &[phrase]);
    }
}

#[test]
fn lost_set_element_is_detected() {
    let dir = TestDir::new("set");
    let adds = sequential_history(&[("add", "1", "1"), ("add", "2", "2")]);
    dir.write_scenario(IDLE_COMMAND, DURABILITY_CHECK_TOML);
    for (found, code, phrase) in [("[2, 1]", 0, "2 read back"), ("[1]", 1, "writes lost: 1 of 2")] {
        let read = sequential_history(&[("read", "null", found)]);
        dir.write_client_script(&as_strs(&adds), &as_strs(&read))
            .run_wavetank("run test.toml")
            .assert_exit_and_phrases(code, &[phrase]);
    }
}

#[test]
fn user_text_is_escaped_in_the_output() {
    let dir = TestDir::new("text");
    let key = r#""key": "a\n::error::x\u001b[2J""#;
    let write = format!(r#"{{"f": "write", {key}, "in": 1}}"#);
    let read = format!(r#"{{"f": "read", {key}}}"#);
    dir.write_client_script(&[&write], &[&read]).write_scenario(
        r#"sh -c 'printf "\033[2J\r::error::y\n"; sleep 1000'"#,
        DURABILITY_CHECK_TOML,
    );
    let output = dir.run_wavetank("run test.toml --trace short");
    output.assert_exit_and_phrases(1, &["::error::y"]);
    assert!(!output.raw_text.contains(['\x1b', '\r']), "{:?}", output.raw_text);
    assert!(
        output.raw_text.lines().all(|line| !line.trim_start().starts_with("::")),
        "{}",
        output.raw_text
    );
}

#[test]
fn server_exit_is_a_failure_unless_a_stop_was_requested() {
    let dir = TestDir::new("exits");
    dir.write_file("client.sh", "#!/bin/sh\nsleep 2\n");
    let stop = "[[fault]]\nkind = 'stop'\nwhen = '500ms'\nlasts = '100ms'\n";
    for (server, more, code, phrase) in [
        ("sleep 1000 & sleep 1.5; echo fatal; exit 1", "", 3, "exited with 1: fatal"),
        ("sleep 1000 & exit 0", "", 0, "PASS"),
        (r#"trap "exit 1" TERM; sleep 1000 & wait"#, stop, 0, "1 fault injected"),
        (r#"trap "kill -SEGV $$" TERM; sleep 1000 & wait"#, stop, 3, "exited with 139/SIGSEGV"),
        ("echo bad option; exit 2", "", 6, "even without faults: n1 exited with 2 n1 | bad option"),
    ] {
        dir.write_scenario(&format!("sh -c '{server}'"), more)
            .run_wavetank("run test.toml")
            .assert_exit_and_phrases(code, &[phrase]);
    }
}

#[test]
fn server_that_cannot_restart_after_a_fault_fails() {
    let dir = TestDir::new("first_startup");
    dir.write_file("client.sh", "#!/bin/sh\nsleep 1\n");
    let server = "sh -c 'test -e lock && exit 1; touch lock; sleep 1000'";
    let more = "delay = '1s'\n[[fault]]\nkind = 'crash'\nwhen = '100ms'\nlasts = '100ms'\n";
    dir.write_scenario(server, more)
        .run_wavetank("run test.toml")
        .assert_exit_and_phrases(3, &["exited with 1"]);
}

#[test]
#[ignore = "slow tier"]
fn server_that_hangs_after_a_fault_before_the_first_write_fails() {
    require_tool(&[PYTHON, "--version"]);
    let dir = TestDir::new("hangs");
    dir.write_file("store.py", HTTP_STORE_SCRIPT);
    // Without `sync`, the final power loss could remove the lock file, which would end the hang.
    let server =
        "sh -c 'test -e lock && sleep 1000; touch lock; sync; exec store.py 0.0.0.0 fsync'";
    let text = format!(
        "title = 'test'\nprofile = 'ssd_lan'\nduration = '2s'\n[cluster]\nhosts = 1\n\
         program = \"{server}\"\n[[workload]]\nkind = 'wire_put'\nprotocol = 'http'\nport = 8080\n\
         clients = 1\ndelay = '1s'\n[[fault]]\nkind = 'crash'\nwhen = '100ms'\nlasts = '100ms'\n{DURABILITY_CHECK_TOML}"
    );
    dir.write_file("test.toml", &text)
        .run_wavetank("run test.toml")
        .assert_exit_and_phrases(2, &["the service is down", "More time does not help"]);
}

#[test]
fn workload_that_breaks_without_a_fault_does_not_pass() {
    let dir = TestDir::new("breaks_down");
    dir.write_scenario(IDLE_COMMAND, DURABILITY_CHECK_TOML);
    let open = history_event_json("invoke", 0, "read", "null");
    let write = sequential_history(&[("write", "1", "1")]);
    let read = sequential_history(&[("read", "null", "1")]);
    for (ending, phrase) in
        [("sleep 1000", "did the server hang"), ("echo NameError; exit 1", "c1 | NameError")]
    {
        dir.write_client_script(&[&write[0], &write[1], &open], &as_strs(&read));
        let script = fs::read_to_string(dir.0.join("client.sh")).unwrap();
        dir.write_file(
            "client.sh",
            &script.replace("else :", &format!("sleep 0.01; {ending}\nelse :")),
        );
        let output = dir.run_wavetank("run test.toml --set think=0ns");
        output.assert_exit_and_phrases(6, &[phrase]);
    }
}

#[test]
fn default_check_tells_a_hang_from_a_wait_for_an_item() {
    let dir = TestDir::new("default_stall");
    dir.write_scenario(IDLE_COMMAND, "");
    for (first, blocked, code) in [("write", "read", 6), ("enqueue", "dequeue", 0)] {
        let done = sequential_history(&[(first, "1", "1"), (blocked, "null", "1")]);
        let open = history_event_json("invoke", 0, blocked, "null");
        dir.write_client_script(&[as_strs(&done), vec![&open]].concat(), &[]);
        let script = fs::read_to_string(dir.0.join("client.sh")).unwrap();
        dir.write_file("client.sh", &script.replace("else :", "sleep 1000\nelse :"));
        dir.run_wavetank("run test.toml --set think=0ns").assert_exit_and_phrases(code, &[]);
    }
}

#[test]
fn known_client_mistake_still_fails_a_sweep() {
    let dir = TestDir::new("known");
    dir.write_client_script(&["{'f': 'write'}"], &[])
        .write_scenario(IDLE_COMMAND, DURABILITY_CHECK_TOML);
    dir.run_wavetank("sweep test.toml --seeds 0..2 --known known.jsonl --remember")
        .assert_exit_and_phrases(6, &[]);
    dir.run_wavetank("sweep test.toml --seeds 0..2 --known known.jsonl --new-only")
        .assert_exit_and_phrases(6, &["not valid JSON"]);
}

#[test]
fn read_back_time_is_not_capped() {
    let dir = TestDir::new("within");
    let script = "#!/bin/sh\n[ $WAVETANK_PHASE = load ] || [ $(date +%s) -gt 1767225630 ] || \
                  { sleep 5; exit 1; }\n";
    dir.write_file("client.sh", script)
        .write_scenario(IDLE_COMMAND, "within = '60s'\n[check]\nalways = ['command_succeeds']");
    dir.run_wavetank("run test.toml").assert_exit_and_phrases(0, &[]);
    dir.run_wavetank("run test.toml --set within=10s")
        .assert_exit_and_phrases(1, &["with `--set settle=120s` the seed passes"]);
}

#[test]
fn leader_fault_without_a_leader_is_vacuous() {
    let dir = TestDir::new("leader");
    let fault = "[[fault]]\nkind = 'crash'\non = 'leader'\nwhen = '1ms'\nlasts = '1ms'\n";
    dir.write_client_script(&[WRITE_OP_JSON, READ_OP_JSON], &[])
        .write_scenario(IDLE_COMMAND, fault);
    dir.run_wavetank("sweep test.toml --seeds 0..3")
        .assert_exit_and_phrases(6, &["no `program` node ever reported that role"]);
}

/// An HTTP store. Arguments: the address to bind, and whether it calls fsync.
const HTTP_STORE_SCRIPT: &str = r#"#!/usr/bin/python3
import http.server, os, sys
class Store(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    def log_message(self, *_): pass
    def reply(self, code, body=b""):
        self.wfile.write(b"HTTP/1.1 %d X\r\nContent-Length: %d\r\n\r\n%s" % (code, len(body), body))
    def do_PUT(self):
        with open(self.path[1:] + ".new", "wb", buffering=0) as file:
            file.write(self.rfile.read(int(self.headers["Content-Length"])))
            if sys.argv[2] == "fsync": os.fsync(file.fileno())
        os.rename(self.path[1:] + ".new", self.path[1:])
        if sys.argv[2] == "fsync": os.fsync(directory)
        self.reply(200)
    def do_GET(self):
        if os.path.exists(self.path[1:]): self.reply(200, open(self.path[1:], "rb").read())
        else: self.reply(404)
directory = os.open(".", os.O_RDONLY)
print("serving", os.environ.get("GREETING"), os.path.exists("conf/seed.txt"), flush=True)
http.server.ThreadingHTTPServer((sys.argv[1], 8080), Store).serve_forever()
"#;

#[test]
#[ignore = "slow tier"]
fn store_without_fsync_fails_at_any_duration() {
    require_tool(&[PYTHON, "--version"]);
    let dir = TestDir::new("fsync");
    dir.write_file("store.py", HTTP_STORE_SCRIPT);
    let storm = |more: &str, fsync_mode: &str| {
        dir.run_wavetank(&format!(
            "storm --speaks http --port 8080 --clients 1 --calm {more} -- ./store.py 0.0.0.0 {fsync_mode}"
        ))
    };
    let cause = "The final power loss of all hosts causes the failure";
    storm("--seeds 0..3", "never")
        .assert_exit_and_phrases(1, &["acknowledged writes lost", cause, "n1 power lost"]);
    storm("--seed 0 --duration 1s", "fsync")
        .assert_exit_and_phrases(0, &["read back", "reads linearizable"]);
    storm("--seed 0 --duration 1s --final-fault crash", "never")
        .assert_exit_and_phrases(0, &["read back"]);
}

#[test]
#[ignore = "slow tier"]
fn misconfiguration_is_reported_and_stops_the_storm() {
    require_tool(&[PYTHON, "--version"]);
    let dir = TestDir::new("setup");
    dir.write_file("store.py", HTTP_STORE_SCRIPT).write_file("seed.txt", "x");
    for (options, address, cause) in [
        (
            "--speaks http --port 8081",
            "0.0.0.0",
            "cannot connect to n1:8081 (protocol http); n1 listens on",
        ),
        ("--speaks http --port 8080", "127.0.0.1", "127.0.0.1:8080 (loopback"),
        ("--speaks redis --port 8080", "0.0.0.0", "redis"),
    ] {
        let line = format!(
            "storm {options} --duration 1s --clients 1 --env GREETING=hi --file seed.txt:conf/"
        );
        let output = dir.run_wavetank(&format!("{line} -- ./store.py {address} fsync"));
        output.assert_exit_and_phrases(
            6,
            &[
                "1 of 20 in",
                "no client succeeded, even without faults",
                cause,
                "n1 | serving hi True",
            ],
        );
    }
}

#[test]
fn worker_memory_limit_does_not_apply_to_the_program() {
    let dir = TestDir::new("memory");
    dir.write_file("client.sh", "#!/bin/sh\ndd if=/dev/null bs=1G\n")
        .write_scenario(IDLE_COMMAND, "");
    dir.run_wavetank("sweep test.toml --seeds 0..1 --memory 512MiB")
        .assert_exit_and_phrases(0, &["1 command exited with 0"]);
}

#[test]
#[ignore = "slow tier"]
fn storm_supports_sweep_options() {
    let dir = TestDir::new("sweep");
    dir.write_client_script(&[WRITE_OP_JSON], &[r#"{"f": "read", "key": "a"}"#]);
    let storm = "storm --client ./client.sh --seeds 0..4 --duration 300ms --jobs 2 --set settle=5s";
    dir.run_wavetank(&format!("{storm} --junit j.xml --report r.html -- sleep 1000"))
        .assert_exit_and_phrases(1, &["4 of 4 failed"]);
    assert!(fs::read_to_string(dir.0.join("j.xml")).unwrap().contains("acknowledged writes lost"));
    assert!(dir.0.join("r.html").exists());
    let runs = dir.run_json(&format!("{storm} --out kept --format json -- sleep 1000"));
    assert_eq!(
        runs.iter().map(|run| run["seed"].as_u64()).collect::<Vec<_>>(),
        [0, 1, 2, 3].map(Some)
    );
    dir.run_wavetank(&format!("{storm} --out kept -- sleep 1000"))
        .assert_exit_and_phrases(1, &["4 of 4 seeds are there already"]);
    dir.write_client_script(&[WRITE_OP_JSON], &[READ_OP_JSON]);
    dir.run_wavetank(&format!("{storm} --out kept -- sleep 1000"))
        .assert_exit_and_phrases(65, &["of the programs under test"]);
}

#[test]
#[ignore = "slow tier: needs redis"]
fn client_in_the_manual_detects_redis_without_persistence() {
    require_tool(&["redis-server", "--version"]);
    let page = fs::read_to_string(project_root().join("sim/docs/clients.md")).unwrap();
    let dir = TestDir::new("manual");
    dir.write_file("client", pages::code_blocks(&page, "bash")[0]);
    let storm = "storm --clients 2 --client ./client --duration 1s --seeds 0..2 -- redis-server";
    let durable = dir.run_wavetank(&format!("{storm} --appendonly yes --appendfsync always"));
    durable.assert_exit_and_phrases(0, &["2 seeds passed", "reads linearizable"]);
    dir.run_wavetank(&format!("{storm} --appendonly no"))
        .assert_exit_and_phrases(1, &["acknowledged writes lost"]);
}

#[test]
fn allowing_stale_reads_allows_nothing_else() {
    let dir = TestDir::new("only_stale");
    dir.write_scenario(IDLE_COMMAND, "");
    let exit_code = |operations: &[(&str, &str, &str)]| {
        dir.write_client_script(&as_strs(&sequential_history(operations)), &[]);
        dir.run_wavetank("run test.toml --allow-stale-reads").exit_code
    };
    let adds = [("add", "1", "1"), ("add", "2", "2")];
    let writes = [("write", "1", "1"), ("write", "2", "2")];
    for (history, result, code) in [
        (adds, "[1]", 0),
        (adds, "[1, 2, 2]", 1),
        (adds, "[1, 3]", 1),
        (writes, "1", 0),
        (writes, "3", 1),
    ] {
        assert_eq!(
            exit_code(&[&history[..], &[("read", "null", result)]].concat()),
            code,
            "{result}"
        );
    }
}

#[test]
fn patterns_and_reports_see_a_line_without_its_colours() {
    let dir = TestDir::new("coloured");
    dir.write_client_script(&[r#"{"f": "write", "key": "a", "in": 1}"#], &[]);
    // The second line is never terminated.
    for end in [r"\n", ""] {
        let server = format!(r#"sh -c 'printf "\033[31mERROR\033[0m no index{end}"; sleep 1000'"#);
        dir.write_scenario(&server, "[check]\nalways = []\nnever_printed = '^ERROR no'\n");
        let output = dir.run_wavetank("run test.toml --trace short");
        output.assert_exit_and_phrases(1, &["ERROR no index"]);
        assert!(!output.raw_text.contains("[31m"), "{}", output.raw_text);
    }
}
