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
        .env("PASSED_TOKEN", "made-up-token")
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
#[ignore = "slow tier"]
fn each_storm_of_a_test_runs_its_own_client() {
    assert_fails_with("loop_over_captures", &["storm test failed", "client 2 failed"]);
    assert_passes("after_a_caught_failure", &["--test-threads", "1"]);
}

#[test]
#[ignore = "slow tier"]
fn a_panic_of_the_client_is_a_failure_under_should_panic() {
    assert_passes("expects_a_panic", &[]);
}

#[test]
#[ignore = "slow tier"]
fn storms_work_inside_a_tokio_runtime() {
    assert_passes("in_current_thread_runtime", &[]);
    assert_fails_with("in_multi_thread_runtime", &["storm test failed", "client 1 failed"]);
}

#[test]
#[ignore = "slow tier"]
fn a_client_that_is_not_reached_fails_the_storm() {
    for name in
        ["returns_early", "unreached_expects_a_panic", "other_settings", "on_a_named_thread"]
    {
        assert_fails_with(name, &["the storm could not run", "did not reach this storm"]);
    }
    // nextest names the test in its arguments.
    assert_passes("on_a_named_thread", &["--exact"]);
}

#[test]
fn added_faults_are_injected() {
    assert_passes("boots_without_faults", &[]);
    assert_passes("boots_with_faults", &[]);
    assert_fails_with("misspelt_fault", &["did you mean `disk_full`"]);
}

#[test]
fn the_setup_runs_once_before_clients_and_faults() {
    assert_passes("setup_comes_first", &[]);
}

#[test]
#[ignore = "slow tier"]
fn a_failed_setup_fails_the_test_with_its_cause() {
    assert_fails_with("setup_returns_an_error", &["setup command", "no such table"]);
    assert_fails_with("setup_panics", &["setup command", "no such table"]);
}

#[test]
fn the_saved_scenario_has_the_faults_and_the_setup() {
    assert_passes("besides_default_faults", &[]);
    let name = "programs.storm_api.fixtures.besides_default_faults.toml";
    let path = format!("{}/../storms/{name}", env!("CARGO_TARGET_TMPDIR"));
    let scenario = std::fs::read_to_string(path).unwrap();
    let added = "on = \"n1,n2\"\nwhen = \"1s..1200ms\"\nlasts = \"50ms\"\nleaves = \"1KiB\"\n";
    for part in ["kind = \"disk_stall\"", added, "kind = \"setup\""] {
        assert!(scenario.contains(part), "{part} is not in {scenario}");
    }
}

#[test]
fn a_variable_is_passed_by_reference() {
    assert_passes("passes_a_variable", &[]);
    let name = "programs.storm_api.fixtures.passes_a_variable.toml";
    let scenario =
        std::fs::read_to_string(format!("{}/../storms/{name}", env!("CARGO_TARGET_TMPDIR")));
    assert!(!scenario.unwrap().contains("made-up-token"));
}

mod fixtures {
    use std::io::{Read, Write};
    use std::time::Duration;

    use tokio_real::io::AsyncReadExt;
    use wavetank::{Client, Fault, Storm};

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
    fn passes_a_variable() {
        let server = Storm::new("sh").args(|_| ["-c", "test ${#PASSED_TOKEN} = 13 && sleep 1000"]);
        shortened(server.client(|_| async {})).option("--env", "PASSED_TOKEN").run();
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

    /// A server with a durable journal. It appends `b` at each boot, and then what each connection
    /// sends, and replies with the whole journal.
    fn journal_server() {
        let mut file = std::fs::File::options().create(true).append(true).open("journal").unwrap();
        let mut append = |bytes: &[u8]| file.write_all(bytes).and_then(|()| file.sync_all());
        append(b"b").unwrap();
        for stream in std::net::TcpListener::bind("0.0.0.0:7000").unwrap().incoming() {
            let _ = stream.and_then(|mut stream| {
                append(std::io::read_to_string(&stream)?.as_bytes())?;
                stream.write_all(&std::fs::read("journal")?)
            });
        }
    }

    fn append_to_journal(client: &Client, text: &str) -> std::io::Result<String> {
        let mut stream = std::net::TcpStream::connect(client.first_host_address(7000))?;
        stream.write_all(text.as_bytes())?;
        stream.shutdown(std::net::Shutdown::Write)?;
        std::io::read_to_string(stream)
    }

    /// A storm whose journal must be `expected` in the end. The client's first run appends `c`.
    fn journal_storm(expected: &'static str) -> Storm {
        let client = move |client: Client| async move {
            let journal = append_to_journal(&client, if client.run == 0 { "c" } else { "" })?;
            assert!(!client.after || journal == expected, "the journal is {journal}");
            std::io::Result::Ok(())
        };
        let storm = Storm::of(journal_server).client(client).without_default_faults();
        storm.option("--duration", "2s").option("--jobs", "1").seeds(0..1)
    }

    const OUTAGE: Duration = Duration::from_millis(50);

    #[test]
    #[ignore = "a fixture"]
    fn boots_without_faults() {
        journal_storm("bcb").seeds(0..3).run();
    }

    #[test]
    #[ignore = "a fixture"]
    fn boots_with_faults() {
        journal_storm("bbbcbb")
            .fault(Fault::crash().after_event("listens", 1).lasts(OUTAGE))
            .fault(Fault::power_loss().on("n1").at(Duration::from_millis(500)).lasts(OUTAGE))
            .fault(Fault::crash())
            .run();
    }

    #[test]
    #[ignore = "a fixture"]
    fn misspelt_fault() {
        storm(0).without_default_faults().fault(Fault::new("disk_ful")).run();
    }

    #[test]
    #[ignore = "a fixture"]
    fn setup_comes_first() {
        let setup = |client| async move {
            std::thread::sleep(Duration::from_secs(3));
            append_to_journal(&client, "s").map(drop)
        };
        journal_storm("bsbcb")
            .setup(setup)
            .fault(Fault::crash().at(Duration::ZERO).lasts(OUTAGE))
            .run();
    }

    #[test]
    #[ignore = "a fixture"]
    fn setup_returns_an_error() {
        storm(0).setup(|_| async { Err("no such table") }).run();
    }

    #[test]
    #[ignore = "a fixture"]
    fn setup_panics() {
        storm(0)
            .setup(|client| async move { assert_eq!(client.hosts.len(), 2, "no such table") })
            .run();
    }

    #[test]
    #[ignore = "a fixture"]
    fn besides_default_faults() {
        let times = Duration::from_secs(1)..Duration::from_millis(1200);
        let full = Fault::new("disk_full").on("n1").on("n2").between(times).lasts(OUTAGE);
        Storm::new("sleep")
            .args(|_| ["1000"])
            .hosts(2)
            .setup(|_| async {})
            .client(|_| async {})
            .fault(full.set("leaves", "1KiB"))
            .fault(Fault::partition())
            .fault(Fault::pause())
            .option("--duration", "500ms")
            .seeds(0..1)
            .run();
    }
}
