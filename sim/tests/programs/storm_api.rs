//! Tests that `wavetank::Storm` runs each storm's own client, or fails and names the cause. The
//! storms are in `fixtures`, whose tests run in a child process that has `WAVETANK` set.

#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "tests are not simulated")]

use std::process::Command;

/// Runs one fixture. Returns whether it passed, and its output.
fn run_fixture(name: &str, arguments: &[&str]) -> (bool, String) {
    let output = Command::new(std::env::current_exe().unwrap())
        .args([&format!("programs::storm_api::fixtures::{name}"), "--ignored"])
        .args(arguments)
        .env("WAVETANK", env!("CARGO_BIN_EXE_wavetank"))
        .env("RUST_BACKTRACE", "0")
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(text.contains("running 1 test\n"), "{text}");
    (output.status.success(), text)
}

#[track_caller]
fn assert_passes(name: &str, arguments: &[&str]) {
    let (passed, text) = run_fixture(name, arguments);
    assert!(passed, "{text}");
}

#[track_caller]
fn assert_fails_with(name: &str, expected: &[&str]) {
    let (passed, text) = run_fixture(name, &[]);
    assert!(!passed && expected.iter().all(|part| text.contains(part)), "{text}");
}

#[test]
fn an_ignored_test_runs_its_client() {
    assert_fails_with("one_storm", &["storm test failed", "client 1 failed"]);
}

#[test]
fn each_storm_of_a_test_runs_its_own_client() {
    assert_fails_with("loop_over_captures", &["storm test failed", "client 2 failed"]);
    assert_passes("after_a_caught_failure", &["--test-threads", "1"]);
}

#[test]
fn a_panic_of_the_client_is_a_failure_under_should_panic() {
    assert_passes("expects_a_panic", &[]);
}

#[test]
fn storms_work_inside_a_tokio_runtime() {
    assert_passes("in_current_thread_runtime", &[]);
    assert_fails_with("in_multi_thread_runtime", &["storm test failed", "client 1 failed"]);
}

#[test]
fn a_client_that_is_not_reached_fails_the_storm() {
    for name in
        ["returns_early", "unreached_expects_a_panic", "other_settings", "on_a_named_thread"]
    {
        assert_fails_with(name, &["the storm could not run", "did not reach this storm"]);
    }
    // nextest names the test in its arguments.
    assert_passes("on_a_named_thread", &["--exact"]);
}

mod fixtures {
    use std::io::{Read, Write};
    use std::time::Duration;

    use tokio_real::io::AsyncReadExt;
    use wavetank::{Client, Storm};

    fn shortened(storm: Storm) -> Storm {
        storm.flag("--calm").option("--duration", "500ms").option("--jobs", "1").seeds(0..1)
    }

    /// A storm whose client fails in the read-back, unless `number` is 0.
    fn storm(number: u64) -> Storm {
        let client = move |client: Client| async move {
            if number > 0 && client.after {
                // Wait out the deadline, instead of being restarted until then.
                std::thread::sleep(Duration::from_secs(5));
                return Err(format!("client {number} failed"));
            }
            Ok(())
        };
        shortened(Storm::new("sleep").args(|_| ["1000"]).client(client))
    }

    fn is_re_executed() -> bool {
        std::env::var_os("WAVETANK").is_none()
    }

    #[test]
    #[ignore = "a fixture"]
    fn one_storm() {
        storm(1).run();
    }

    #[test]
    #[ignore = "a fixture"]
    fn loop_over_captures() {
        for number in [0, 2] {
            storm(number).run();
        }
    }

    #[test]
    #[ignore = "a fixture"]
    fn after_a_caught_failure() {
        assert!(std::panic::catch_unwind(|| storm(1).run()).is_err());
        storm(0).run();
    }

    #[test]
    #[ignore = "a fixture"]
    #[should_panic(expected = "storm test failed")]
    fn expects_a_panic() {
        let client = |client: Client| async move {
            std::thread::sleep(Duration::from_secs(if client.after { 5 } else { 0 }));
            assert!(!client.after, "storm test failed");
        };
        storm(0).client(client).run();
    }

    #[tokio_real::main(crate = "tokio_real", flavor = "current_thread")]
    async fn greeter() {
        for stream in std::net::TcpListener::bind("0.0.0.0:7000").unwrap().incoming() {
            let _ = stream.and_then(|mut stream| {
                stream.write_all(&[7; 300])?;
                stream.read(&mut [0])
            });
        }
    }

    #[tokio_real::test(crate = "tokio_real")]
    #[ignore = "a fixture"]
    async fn in_current_thread_runtime() {
        let client = |client: Client| async move {
            tokio_real::task::yield_now().await;
            tokio_real::spawn(tokio_real::time::sleep(Duration::from_millis(10))).await?;
            let address = client.first_host_address(7000);
            let mut stream = tokio_real::net::TcpStream::connect(address).await?;
            // More reads than tokio's budget for one poll.
            for _ in 0..300 {
                assert_eq!(stream.read_u8().await?, 7);
            }
            std::io::Result::Ok(())
        };
        shortened(Storm::of(greeter).client(client)).run();
    }

    #[tokio_real::test(crate = "tokio_real", flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "a fixture"]
    async fn in_multi_thread_runtime() {
        storm(1).run();
    }

    #[test]
    #[ignore = "a fixture"]
    fn returns_early() {
        if !is_re_executed() {
            storm(0).run();
        }
    }

    #[test]
    #[ignore = "a fixture"]
    #[should_panic]
    fn unreached_expects_a_panic() {
        returns_early();
    }

    #[test]
    #[ignore = "a fixture"]
    fn other_settings() {
        storm(0).args(|_| [if is_re_executed() { "1000" } else { "2000" }]).run();
    }

    #[test]
    #[ignore = "a fixture"]
    fn on_a_named_thread() {
        let thread = std::thread::Builder::new().name("helper".into()).spawn(|| storm(0).run());
        thread.unwrap().join().unwrap();
    }
}
