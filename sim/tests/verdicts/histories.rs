//! Tests the `judge` command. It detects a file's format from its content, gzipped or not. Its exit
//! code reflects the verdict. With `--watch`, it exits at a violation while the history is still
//! being written. The `judge` crate tests the formats and models themselves.

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::process::{Child, Output, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use crate::program::{parse_json_lines, scratch_dir, wavetank_command};

/// Returns a history in the format of `run --keep-history`: a write of 1, then a read that returns
/// `read_value`.
fn edn_history(read_value: &str) -> String {
    let events = [
        ("invoke", "write", "1"),
        ("ok", "write", "1"),
        ("invoke", "read", "nil"),
        ("ok", "read", read_value),
    ];
    let line = |(i, (kind, f, value)): (usize, (&str, &str, &str))| {
        format!("{{:index {i}, :process 3, :type :{kind}, :f :{f}, :value [\"k\" {value}]}}\n")
    };
    let nemesis = "{:process :nemesis, :type :info, :f :crash, :value \"n1\"}\n".to_string();
    nemesis + &events.into_iter().enumerate().map(line).collect::<String>()
}

const JEPSEN_LOG_HISTORY: &str =
    "INFO  jepsen.util - 0\t:invoke\t:read\tnil\nINFO  jepsen.util - 0\t:ok\t:read\t0\n";
const JSONL_HISTORY: &str = "{\"id\": \"own\", \"model\": \"set\", \"ops\": []}\n";

/// Encodes a short text as gzip, in one stored (uncompressed) block.
fn gzip(text: &str) -> Vec<u8> {
    let bit = |crc: u32, _| (crc >> 1) ^ (0xedb8_8320 * (crc & 1));
    let crc = !text.bytes().fold(!0, |crc, byte| (0..8).fold(crc ^ u32::from(byte), bit));
    let len = text.len() as u16;
    let head = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0xff, 1];
    let block = [&len.to_le_bytes()[..], &(!len).to_le_bytes(), text.as_bytes()].concat();
    [&head[..], &block, &crc.to_le_bytes(), &u32::from(len).to_le_bytes()].concat()
}

fn spawn_judge(dir: &Path, line: &str) -> Child {
    let arguments: Vec<&str> = ["judge"].into_iter().chain(line.split(' ')).collect();
    let mut judge = wavetank_command(dir, &arguments);
    judge.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    judge.spawn().expect("`judge` starts")
}

/// Waits for `child` to exit and returns its output. Kills it after 60 s.
fn wait_for_exit(mut child: Child) -> Output {
    let started = Instant::now();
    while child.try_wait().unwrap().is_none() {
        if started.elapsed() > Duration::from_secs(60) {
            child.kill().unwrap();
        }
        sleep(Duration::from_millis(10));
    }
    child.wait_with_output().unwrap()
}

#[test]
fn format_is_detected_from_file_content() {
    let dir = scratch_dir("histories-content");
    fs::write(dir.join("a"), gzip(&format!("\u{feff}{}", edn_history("1").replace('\n', "\r\n"))))
        .unwrap();
    fs::write(dir.join("b.edn"), JEPSEN_LOG_HISTORY).unwrap();
    fs::write(dir.join("c.log"), gzip(JSONL_HISTORY)).unwrap();
    let output = wait_for_exit(spawn_judge(&dir, "a b.edn c.log --format json"));
    let lines = parse_json_lines(&output.stdout);
    let verdicts: Vec<_> = lines.iter().map(|line| &line["verdict"]).collect();
    assert_eq!(verdicts, ["linearizable", "violated", "unknown"], "{output:?}");
    assert_eq!(output.status.code(), Some(1));
    assert_eq!(wait_for_exit(spawn_judge(&dir, "b.edn --init 0")).status.code(), Some(0));
}

#[test]
fn violation_is_reported_with_its_prefix_and_a_diagram() {
    let dir = scratch_dir("histories-picture");
    fs::write(dir.join("stale"), edn_history("nil")).unwrap();
    let output = wait_for_exit(spawn_judge(&dir, "stale"));
    let stdout = String::from_utf8(output.stdout).unwrap();
    for part in [
        "the violation is in the first 4 events, up to line 5",
        "expected: read -> 1",
        "=read -> nil=",
    ] {
        assert!(stdout.contains(part), "{stdout}");
    }
    assert_eq!(output.status.code(), Some(1));
    assert_eq!(wait_for_exit(spawn_judge(&dir, "stale --nil-read any")).status.code(), Some(0));
}

#[test]
fn bytes_that_are_not_text_spoil_only_what_contains_them() {
    let dir = scratch_dir("histories-latin1");
    let judge = |bytes: &[&[u8]], flags: &str| {
        fs::write(dir.join("h"), bytes.concat()).unwrap();
        let output = wait_for_exit(spawn_judge(&dir, &format!("h --format json{flags}")));
        let verdicts =
            parse_json_lines(&output.stdout).iter().filter(|it| it["verdict"].is_string()).count();
        (output.status.code(), verdicts, String::from_utf8(output.stderr).unwrap())
    };
    let (code, verdicts, errors) = judge(&[edn_history("1").as_bytes(), b"; \xe9t\xe9\n"], "");
    assert_eq!((code, verdicts), (Some(65), 0));
    assert!(errors.starts_with("error: h:6: the line is not valid UTF-8"), "{errors}");
    let log = judge(&[b"INFO  jepsen.db - \xe9t\xe9\n", JEPSEN_LOG_HISTORY.as_bytes()], "");
    assert_eq!((log.0, log.1), (Some(1), 1), "{log:?}");
    let event = judge(&[b"INFO  jepsen.util - 0\t:invoke\t:write\t\"\xe9\"\n"], "");
    assert!(event.2.starts_with("error: h:1: the line is not valid UTF-8"), "{event:?}");
    let lines = judge(&[JSONL_HISTORY.as_bytes(), b"\xff\n", JSONL_HISTORY.as_bytes()], "");
    // These histories are inconclusive, which decides the exit code.
    assert_eq!((lines.0, lines.1), (Some(6), 2), "{lines:?}");
    assert!(lines.2.starts_with("error: h:2: the line is not valid UTF-8"), "{lines:?}");
    let cut = judge(&[edn_history("1").as_bytes(), b"{:error \"\xc3"], " --watch --idle 1");
    assert_eq!((cut.0, cut.1), (Some(0), 1), "{cut:?}");
}

#[test]
fn truncated_file_is_rejected_without_affecting_other_files() {
    let dir = scratch_dir("histories-cut");
    let good = edn_history("1");
    fs::write(dir.join("good"), &good).unwrap();
    fs::write(dir.join("cut"), &good[..good.len() - 5]).unwrap();
    fs::write(dir.join("cut.gz"), &gzip(&good)[..100]).unwrap();
    for name in ["cut", "cut.gz"] {
        let output = wait_for_exit(spawn_judge(&dir, &format!("{name} good --format json")));
        assert_eq!(
            (output.status.code(), parse_json_lines(&output.stdout).len()),
            (Some(65), 1),
            "{output:?}"
        );
        assert!(output.stderr.starts_with(format!("error: {name}: ").as_bytes()), "{output:?}");
    }
    assert_eq!(wait_for_exit(spawn_judge(&dir, "cut --watch --idle 1")).status.code(), Some(0));
}

#[test]
fn watch_waits_for_a_partial_line_and_exits_at_the_violation() {
    let dir = scratch_dir("histories-watch");
    let stale = edn_history("2");
    let (head, rest) = stale.as_bytes().split_at(stale.len() - 5);
    let mut file = File::create(dir.join("growing")).unwrap();
    file.write_all(head).unwrap();
    let mut child = spawn_judge(&dir, "growing --watch");
    sleep(Duration::from_millis(500));
    assert!(child.try_wait().unwrap().is_none());
    file.write_all(rest).unwrap();
    assert_eq!(wait_for_exit(child).status.code(), Some(1));
}

#[test]
fn watch_on_stdin_exits_at_eof_or_at_a_violation() {
    let dir = scratch_dir("histories-stdin");
    for (read_value, code) in [("1", 0), ("2", 1)] {
        let mut child = spawn_judge(&dir, "- --watch");
        let mut input = child.stdin.take().unwrap();
        input.write_all(edn_history(read_value).as_bytes()).unwrap();
        // Keep stdin open if a violation is expected, so that `judge` must exit before EOF.
        let open = (code == 1).then_some(input);
        assert_eq!(wait_for_exit(child).status.code(), Some(code));
        drop(open);
    }
}
