//! The clocks of the standard library. Both modes compile this file.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use wavetank_tokio::io::{AsyncReadExt, AsyncWriteExt};
use wavetank_tokio::net::{TcpListener, TcpStream};
use wavetank_tokio::sim::{Fault, Result, Sim, true_time};
use wavetank_tokio::time::sleep;

use crate::support::{assert_fails, ms};

/// Tells each client the milliseconds on the host's `Instant` and `SystemTime`, and on tokio's clock.
async fn tell_time() -> std::io::Result<()> {
    let boot = Instant::now();
    let listener = TcpListener::bind("0.0.0.0:13").await?;
    loop {
        let (mut stream, _) = listener.accept().await?;
        let on_tokio = wavetank_tokio::time::Instant::now().into_std() - boot;
        for time in [boot.elapsed(), UNIX_EPOCH.elapsed().unwrap(), on_tokio] {
            _ = stream.write_i64(time.as_millis() as i64).await;
        }
    }
}

/// The server's clocks, minus the true time.
async fn deviations() -> Result<[i64; 3]> {
    let mut stream = TcpStream::connect("n1:13").await?;
    let now = true_time().as_millis() as i64;
    Ok([
        stream.read_i64().await? - now,
        stream.read_i64().await? - now,
        stream.read_i64().await? - now,
    ])
}

/// Checks by how many milliseconds a fault of one second moves `Instant` and `SystemTime`.
fn assert_moves_clocks(fault: Fault, monotonic: i64, wall: i64) {
    let sim = Sim::new().hosts(1, |_| tell_time()).seeds(0..2).script(move |cluster| {
        let fault = fault.clone();
        async move {
            let before = deviations().await?;
            cluster.fault(fault.clone().on("n1"));
            sleep(ms(1_000)).await;
            if monotonic != 0 {
                cluster.heal();
            }
            let after = deviations().await?;
            for (index, expected) in [monotonic, wall, monotonic].into_iter().enumerate() {
                let moved = after[index] - before[index];
                assert!(moved.abs_diff(expected) < 10, "clock {index} has moved by {moved} ms");
            }
            Ok(())
        }
    });
    sim.run();
}

#[test]
fn drift_moves_both_clocks() {
    let drift = Fault::new("clock_drift").set("by", "40%").set("direction", "slow");
    assert_moves_clocks(drift, -400, -400);
}

#[test]
fn suspend_stops_only_the_monotonic_clock() {
    assert_moves_clocks(Fault::new("suspend"), -1_000, 0);
}

#[test]
fn step_moves_only_the_wall_clock() {
    let step = Fault::new("clock_step").set("by", "5s").set("direction", "backwards");
    assert_moves_clocks(step, 0, -5_000);
}

#[test]
fn sleep_is_never_early_by_the_standard_clock() {
    let main = |_| async {
        wavetank_tokio::spawn(tell_time());
        loop {
            let start = Instant::now();
            sleep(ms(100)).await;
            assert!(start.elapsed() >= ms(100));
        }
    };
    Sim::new()
        .hosts(1, main)
        .client(|_| async {
            deviations().await?;
            sleep(ms(500)).await;
            Ok(())
        })
        .seeds(0..3)
        .run();
}

#[allow(unsafe_code)]
fn libc_time() -> u64 {
    // SAFETY: the argument may be null.
    unsafe { libc::time(std::ptr::null_mut()) as u64 }
}

#[test]
fn date_is_fixed_unless_it_is_set() {
    for (date, expected) in [(None, 1_767_225_600), (Some("2031-02-03T04:05:00Z"), 1_927_857_900)] {
        let mut sim =
            Sim::new().hosts(1, |_| tell_time()).seeds(0..1).script(move |_| async move {
                let expected = UNIX_EPOCH + Duration::from_secs(expected);
                assert!(SystemTime::now().duration_since(expected)? < ms(2_000));
                let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH)?;
                assert_eq!(libc_time(), since_epoch.as_secs());
                Ok(())
            });
        if let Some(date) = date {
            sim = sim.set("date", date);
        }
        sim.run();
    }
}

/// Room for the validity of a certificate, which a test fills in a copy of this executable.
static CERTIFICATE: [u8; 30] = *b"no certificate is compiled in.";

#[test]
#[ignore = "a fixture"]
fn fixture_in_march_2028() {
    std::hint::black_box(&CERTIFICATE);
    let sim = Sim::new().hosts(1, |_| tell_time()).seeds(0..1).script(|_| async {
        let expected = UNIX_EPOCH + Duration::from_secs(1_835_654_400);
        assert!(SystemTime::now().duration_since(expected)? < ms(2_000));
        Ok(())
    });
    sim.run();
}

#[test]
fn date_follows_a_certificate_in_the_project_or_the_executable() {
    let validity = ["280301120000Z", "280328120000Z"].map(|time| format!("\x17\r{time}")).concat();
    let directory = format!("{}/certificate-{}", env!("CARGO_TARGET_TMPDIR"), std::process::id());
    let in_directory = |name| format!("{directory}/{name}");
    let passes = |test: &std::path::Path| {
        let mut command = std::process::Command::new(test);
        command.args(["--ignored", "--exact", "clocks::fixture_in_march_2028"]);
        command.current_dir(&directory).output().unwrap().status.success()
    };
    let test = std::env::current_exe().unwrap();
    std::fs::create_dir_all(in_directory("tls")).unwrap();
    std::fs::write(in_directory("tls/server.der"), &validity).unwrap();
    assert!(passes(&test));
    std::fs::remove_file(in_directory("tls/server.der")).unwrap();
    assert!(!passes(&test));

    // Another process writes the copy, because a child of this one could inherit the open file.
    let patch = "import os, sys; test, old, new, copy = sys.argv[1:]; \
                 open(copy, 'wb').write(open(test, 'rb').read().replace(old.encode(), new.encode())); \
                 os.chmod(copy, 0o755)";
    let mut python = std::process::Command::new("python3");
    python.args(["-c", patch]).arg(&test).arg(str::from_utf8(&CERTIFICATE).unwrap());
    assert!(python.arg(&validity).arg(in_directory("copy")).status().unwrap().success());
    assert!(passes(in_directory("copy").as_ref()));
    std::fs::remove_dir_all(&directory).unwrap();
}

#[test]
fn rejected_certificate_names_the_date_and_its_key() {
    let sim = Sim::new().hosts(1, |_| tell_time()).seeds(0..1).script(|_| async {
        eprintln!("invalid peer certificate: NotValidYet");
        Err("the handshake has failed".into())
    });
    assert_fails(sim, &["the simulated date is 2026-01-01", "Sim::set(\"date\""]);
}
