//! Tests Linux AIO: its results, and when its writes become durable.

use std::fs;
use std::sync::LazyLock;

use super::clusters::{assert_output, times_of, write_cluster};
use super::cost::compile;
use super::crash::{crash, directory_with_db};
use super::syscalls::{assert_matches_native, client_output, write_scenario};

static CALLS: LazyLock<String> = LazyLock::new(|| compile("aio.c", &[]));
static LOG: LazyLock<String> = LazyLock::new(|| compile("aio_log.c", &[]));

/// Accepts the old text only until the program has acknowledged the new one.
const CHECK: &str = r#"[ "$(head -c 3 db)" = new ] ||
    { [ "$(cat db)" = old ] && ! grep -q saved "$WAVETANK_STDOUT"; }"#;

#[test]
fn aio_matches_the_real_kernel() {
    assert_matches_native("aio", &[&CALLS], 90);
}

#[test]
fn rwf_nowait_allows_only_a_direct_overwrite_as_on_ext4() {
    let path = write_scenario("aio_nowait", &format!("{} nowait", *CALLS), "");
    let expected = [
        "extending: event -11",
        "ftruncate: 0",
        "into a hole: event -11",
        "blocking: event 4096",
        "overwriting: event 4096",
        "buffered: event -95",
    ];
    assert_eq!(client_output(&path, "1"), expected);
}

fn crash_log(method: &str, timing: &str) -> (i32, String) {
    let directory = directory_with_db(&format!("aio_{method}_{timing}"));
    fs::copy(&*LOG, directory.join("log")).unwrap();
    crash(&directory, &["--check", CHECK, "--", "./log", method, timing])
}

#[test]
fn an_acknowledgement_before_the_completion_is_caught() {
    for method in ["dsync", "direct", "fsync"] {
        let (code, report) = crash_log(method, "early");
        assert_eq!(code, 1, "{report}");
        assert!(report.contains("had not persisted at the output \"saved\""), "{report}");
    }
}

#[test]
fn an_acknowledgement_after_the_completion_passes() {
    for method in ["dsync", "direct", "fsync", "exit"] {
        let (code, report) = crash_log(method, "correct");
        assert_eq!(code, 0, "{report}");
    }
}

#[test]
fn a_disk_stall_delays_the_completion_but_not_the_submission() {
    let acknowledged_at = |timing: &str| {
        let body = format!(
            "fault = [{{ kind = 'disk_stall', when = '0s', lasts = '3s' }}]
            cluster.hosts = 1
            cluster.program = \"sh -c 'sleep 1.5; echo > db; {} dsync {timing}; sleep 99'\"",
            *LOG
        );
        let directory = write_cluster(&format!("aio_stall_{timing}"), &body);
        assert_output(&directory, "verify s.toml --seeds 0..1", 0, &[]);
        let trace = assert_output(&directory, "run s.toml --trace full", 0, &[]);
        times_of(&trace, "prints: saved")[0]
    };
    assert!(acknowledged_at("early") < 2.0);
    assert!(acknowledged_at("correct") >= 3.0);
}
