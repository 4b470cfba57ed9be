//! What a user sees of a test in its own process. The ignored tests are the subjects.

use std::process::Command;

use wavetank_tokio::sim::Client;

use crate::register::{Bug, client, server};
use crate::support::{echo, ms, on_host, with_echo};

#[test]
#[ignore = "a fixture"]
fn fixture_failing() {
    server(Bug::NoDirectorySync).client(client).run();
}

#[test]
#[ignore = "a fixture"]
fn fixture_passing() {
    server(Bug::None).client(client).run();
}

/// Each write sleeps for 20 ms and syncs `log`, while another task keeps syncing `stats`.
#[test]
#[ignore = "a fixture"]
fn fixture_slow() {
    use wavetank_tokio as tokio;
    use wavetank_tokio::io::{AsyncReadExt, AsyncWriteExt};
    async fn sleep_and_sync(millis: u64, path: &str) -> std::io::Result<()> {
        tokio::time::sleep(ms(millis)).await;
        let mut file = tokio::fs::File::create(path).await?;
        file.write_all(b"x").await?;
        file.sync_all().await
    }
    async fn serve() -> std::io::Result<()> {
        tokio::spawn(async { while sleep_and_sync(3, "stats").await.is_ok() {} });
        let (mut stream, _) = tokio::net::TcpListener::bind("0.0.0.0:7").await?.accept().await?;
        while let Ok(byte) = stream.read_u8().await {
            sleep_and_sync(20, "log").await?;
            stream.write_u8(byte).await?;
        }
        std::future::pending().await
    }
    let sim = tokio::sim::Sim::new().host("server", |_| serve());
    sim.script(|cluster| async move {
        let mut stream = tokio::net::TcpStream::connect("server:7").await?;
        for value in 0..30 {
            let write = cluster.invoke_write("key", &value.to_string());
            crate::support::ping(&mut stream).await?;
            write.ok();
        }
        cluster.invoke_read("key").found(Some("29"));
        Ok(())
    })
    .run();
}

#[test]
#[ignore = "a fixture"]
fn fixture_exiting() {
    on_host(|| async { std::process::exit(0) }).run();
}

#[test]
#[ignore = "a fixture"]
fn fixture_deadlocked() {
    on_host(|| async { std::thread::park() }).run();
}

#[test]
#[ignore = "a fixture"]
fn fixture_with_madsim_files() {
    crate::madsim_code::boot_counter().run();
}

#[test]
#[ignore = "a fixture"]
fn fixture_weak() {
    let sim = || server(Bug::None).seeds(0..2);
    sim()
        .client(|_| async {
            drop(wavetank_tokio::net::TcpStream::connect("n1:7000").await?);
            Ok(())
        })
        .run();
    sim()
        .client(|mut it| {
            it.run = 0;
            client(it)
        })
        .run();
    sim()
        .script(|cluster| async move {
            cluster.invoke_write("key", "value").ok();
            Ok(())
        })
        .run();
}

#[test]
#[ignore = "a fixture"]
fn fixture_with_panic_hook() {
    on_host(|| async {
        drop(tokio::spawn(async {
            std::panic::set_hook(Box::new(|_| {}));
            panic!("broken invariant")
        }));
    })
    .run();
}

#[test]
#[ignore = "a fixture"]
fn fixture_lenient() {
    on_host(|| async { drop(tokio::spawn(async { panic!("two leaders") })) })
        .allow_task_panics()
        .run();
    server(Bug::None).script(|_| async { Ok(()) }).with_default_faults().seeds(0..20).run();
    thread_local!(static HAS_COMPLAINED: std::cell::Cell<bool> = const { std::cell::Cell::new(false) });
    let complains_once = |it: Client| async move {
        wavetank_tokio::time::sleep(ms(1)).await;
        if it.after && !HAS_COMPLAINED.replace(true) { Err("went back".into()) } else { Ok(()) }
    };
    server(Bug::None).client(complains_once).without_default_faults().seeds(0..2).run();
    let impatient = |it| async { tokio::time::timeout(ms(500), client(it)).await? };
    server(Bug::LostRequest).client(impatient).without_default_faults().seeds(0..2).run();
    crate::shared_memory::with_shared_flag().run();
    with_echo(|_| async { Ok(()) }).host("spawner", |_| async { drop(tokio::spawn(echo())) }).run();
    with_echo(|cluster| async move {
        cluster.restart("server").await;
        Ok(())
    })
    .run();
}

#[test]
#[ignore = "a fixture"]
fn fixture_with_logger() {
    on_host(|| async { tracing_subscriber::fmt().init() }).run();
}

#[test]
#[ignore = "a fixture"]
fn fixture_deadlocked_in_madsim() {
    on_host(|| async { drop(madsim::task::spawn(async { std::thread::park() })) }).run();
}

#[test]
#[ignore = "a fixture"]
fn fixture_polling() {
    on_host(|| async {
        loop {
            std::thread::sleep(ms(1))
        }
    })
    .run();
}

#[test]
#[ignore = "a fixture"]
fn fixture_with_exiting_panic_hook() {
    on_host(|| async {
        let previous = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| {
            previous(info);
            std::process::exit(1)
        }));
        drop(tokio::spawn(async { panic!("broken invariant") }));
    })
    .run();
}

/// Runs a subject with the assignments in `variables`. Returns whether it passed, and its output.
fn run(subject: &str, variables: &str) -> (bool, String) {
    let line = format!(
        "{variables} \"$0\" --ignored --exact --show-output harness::fixture_{subject} 2>&1"
    );
    let test = std::env::current_exe().unwrap();
    let output = Command::new("sh").args(["-c", &line]).arg(test).output().unwrap();
    (output.status.success(), String::from_utf8_lossy(&output.stdout).into())
}

fn values<'a>(output: &'a str, label: &str) -> Vec<&'a str> {
    output.lines().filter_map(|line| line.trim().strip_prefix(label)).map(str::trim).collect()
}

#[test]
fn printed_commands_replay_the_failure_and_its_files_exist() {
    let (passed, output) = run("failing", "");
    assert!(!passed && !output.contains("\nstored "), "{output}");
    let read = |label| std::fs::read_to_string(values(&output, label)[0]).unwrap();
    assert!(read("report  ").contains("MADSIM_TEST_SEED="));
    assert!(read("output  ").contains("n1  stored 1\n"));
    let [seed, plan] = values(&output, "rerun  ")[..] else { panic!("{output}") };
    assert!(seed.contains("--cfg madsim"));
    // The harness prints what it has captured only after the test's result.
    let (uncaptured, _) = output.split_once("FAILED").unwrap();
    assert_eq!(values(uncaptured, "replay it with"), [seed], "{output}");
    assert!(uncaptured.contains("fails: acknowledged writes lost"), "{output}");
    assert!(seed.ends_with(" harness::fixture_failing -- --exact --include-ignored"));
    let replay = |command: &str| run("failing", command.split_once(" cargo test ").unwrap().0).1;
    // The violation and its operations. The timelines differ, since only the replay explains its own power loss.
    let report = |output: &str| {
        let is_compared = |part: &&str| part.contains("violated at") || part.contains("invoked  ");
        let parts: Vec<String> =
            output.split("\n\n").filter(is_compared).map(String::from).collect();
        assert_eq!(parts.len(), 2, "{output}");
        parts
    };
    // The log has every printed line with its virtual time, and the replay writes it again.
    let log = read("output  ");
    std::fs::remove_file(values(&output, "output  ")[0]).unwrap();
    assert_eq!(report(&replay(seed)), report(&output));
    assert_eq!(read("output  "), log);
    assert!(replay(plan).contains("power loss on n1"));
}

#[test]
fn report_of_a_passing_seed_says_where_the_time_went() {
    let (passed, output) = run("slow", "MADSIM_TEST_SEED=1");
    assert!(passed && output.contains("write latency p99"), "{output}");
    let report = std::fs::read_to_string(values(&output, "report  ")[0]).unwrap();
    let why = report.split_once("write p50").unwrap().1.split_once("write slowest").unwrap().0;
    let (percent, largest) = why.lines().nth(1).unwrap().trim().split_once("%  ").unwrap();
    assert!(largest.starts_with("a timer on n1") && percent.parse::<u8>().unwrap() > 85, "{why}");
    assert!(why.contains("fsync of data/log") && !why.contains("fsync of data/stats"), "{why}");
    assert!(!report.contains("wal_bytes_max") && !report.contains("heap_max"));
}

#[test]
fn variables_choose_the_seeds() {
    let (passed, output) = run("passing", "MADSIM_TEST_SEED=70 MADSIM_TEST_NUM=3");
    assert!(passed && output.contains("seeds 70..73") && output.contains("0 of 3"), "{output}");
    for invalid in ["MADSIM_TEST_SEED=x", "MADSIM_TEST_NUM=0"] {
        assert!(!run("passing", invalid).0, "{invalid}");
    }
}

#[test]
fn exit_with_zero_does_not_pass() {
    let (passed, output) = run("exiting", "");
    assert!(!passed && output.contains("process::exit"), "{output}");
}

#[test]
fn code_that_never_yields_fails_instead_of_hanging() {
    let cases = [
        ("deadlocked", "seed 0: n1 has not yielded"),
        ("deadlocked_in_madsim", "seed 0: a madsim task has not yielded"),
        ("polling", "seed 0: n1: `std::thread::sleep` escapes"),
    ];
    std::thread::scope(|scope| {
        for (subject, text) in cases {
            scope.spawn(move || {
                let (passed, output) = run(subject, "");
                assert!(!passed && output.contains(text), "{output}");
            });
        }
    });
}

#[test]
fn test_with_madsim_files_warns_that_durability_was_not_tested() {
    let (passed, output) = run("with_madsim_files", "");
    assert!(passed && output.contains("durability was not tested"), "{output}");
}

#[test]
fn histories_that_cannot_fail_get_warnings_outside_the_captured_output() {
    let (_, output) = run("weak", "");
    let (uncaptured, _) = output.split_once("successes:").unwrap();
    for text in ["record no operations", "the same value", "writes but no read"] {
        assert!(uncaptured.contains(text), "{output}");
    }
}

#[test]
fn panic_hook_of_a_service_hides_no_panic() {
    for subject in ["with_panic_hook", "with_exiting_panic_hook"] {
        // One seed, because a parallel one could have its hook installed at the moment of the panic.
        let (passed, output) = run(subject, "MADSIM_TEST_SEED=0");
        assert!(!passed && output.contains("n1: broken invariant"), "{output}");
    }
}

#[test]
fn what_a_test_tolerates_or_misses_gets_a_warning() {
    let (passed, output) = run("lenient", "");
    let output = output.split_whitespace().collect::<Vec<_>>().join(" ");
    for text in [
        "ignores a panic at",
        "the scripts end before",
        "deadline has elapsed",
        "went back",
        "closure has returned",
        "share the `static` tests::HAS_BOOTED",
        "also passes if all disks are wiped",
    ] {
        assert!(passed && output.contains(text), "{output}");
    }
}

#[test]
fn logger_of_each_boot_is_an_error_with_advice() {
    let (passed, output) = run("with_logger", "");
    assert!(!passed && output.contains("call `try_init`"), "{output}");
}
