//! Code that is written for madsim, in a `Sim`.

use std::io;

use madsim::net::{TcpListener, TcpStream};
use madsim::time::{sleep, timeout};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use wavetank_tokio::sim::{Fault, Sim};

use crate::support::{assert_fails, ms, on_host};

/// Tells each client how often the host has booted.
async fn count_boots() -> io::Result<()> {
    let count = madsim::fs::read("boots").await.map_or(0, |bytes| bytes[0]) + 1;
    madsim::fs::File::create("boots").await?.write_all_at(&[count], 0).await?;
    let listener = TcpListener::bind("0.0.0.0:7").await?;
    loop {
        let (mut stream, _) = listener.accept().await?;
        madsim::task::spawn(async move {
            stream.write_u8(count).await?;
            stream.flush().await?;
            stream.read_u8().await
        });
    }
}

async fn ask() -> io::Result<u8> {
    timeout(ms(100), async { TcpStream::connect("server:7").await?.read_u8().await }).await?
}

pub fn boot_counter() -> Sim {
    Sim::new().host("server", |_| count_boots()).script(|cluster| async move {
        assert_eq!(ask().await?, 1);
        cluster.partition("script", "server");
        assert!(ask().await.is_err());
        cluster.heal();
        cluster.crash("server");
        assert!(ask().await.is_err());
        cluster.restart("server").await;
        assert_eq!(ask().await?, 2);
        Ok(())
    })
}

#[test]
fn madsim_sockets_and_files_get_the_faults_of_a_script() {
    boot_counter().run();
}

#[test]
fn madsim_server_recovers_from_the_default_faults() {
    let sim = Sim::new().host("server", |_| count_boots());
    sim.client(|_| async { Ok(ask().await.map(drop)?) }).seeds(0..30).run();
}

#[test]
fn madsim_task_uses_the_disk_of_its_host_and_cannot_escape() {
    on_host(|| async {
        madsim::task::spawn(wavetank_tokio::fs::write("log", "entry"));
        sleep(ms(100)).await;
        assert!(madsim::task::spawn(async { std::path::Path::new("log").exists() }).await.unwrap());
        assert_eq!(wavetank_tokio::fs::read("log").await.unwrap(), b"entry");
    })
    .run();
    let escapes = || async { drop(madsim::task::spawn(async { std::fs::remove_file("log") })) };
    assert_fails(on_host(escapes), &["escapes the simulation"]);
}

#[test]
fn madsim_tasks_of_a_client_end_with_its_run() {
    let sim = Sim::new().host("server", |_| count_boots()).seeds(0..3).client(|_| async {
        let listener = TcpListener::bind("0.0.0.0:9").await.expect("the port is free again");
        madsim::task::spawn(async move { listener.accept().await.is_ok() });
        Ok(ask().await.map(drop)?)
    });
    sim.run();
}

#[test]
fn added_fault_that_cannot_apply_does_not_count() {
    let sim = Sim::new().host("server", |_| count_boots()).seeds(0..5);
    let sim = sim.client(|_| async { Ok(ask().await.map(drop)?) });
    let loss = Fault::new("link_lossy").set("others", "all");
    assert_fails(sim.fault(loss), &["`link_lossy` fired in no seed"]);
}

/// Sleeps on madsim's timers, and measures them with the standard clock.
async fn time_sleeps() {
    loop {
        let start = std::time::Instant::now();
        sleep(ms(100)).await;
        assert!((ms(100)..ms(102)).contains(&start.elapsed()), "{:?}", start.elapsed());
    }
}

#[test]
fn madsim_timers_agree_with_the_standard_clock_and_miss_clock_faults() {
    let in_main = || Sim::new().host("server", |_| time_sleeps());
    let in_task =
        || Sim::new().host("server", |_| async { madsim::task::spawn(time_sleeps()).await });
    let drift = || Fault::new("clock_drift").on("server").set("by", "40%");
    for sim in [in_main as fn() -> Sim, in_task] {
        let waits = || {
            sim().seeds(0..5).script(|_| async {
                tokio::time::sleep(ms(6_000)).await;
                Ok(())
            })
        };
        waits().run();
        assert_fails(waits().fault(drift()), &["`clock_drift` fired in no seed"]);
        let scripted = sim().script(move |cluster| async move {
            cluster.fault(drift());
            Ok(())
        });
        assert_fails(scripted, &["a script's clock fault has missed"]);
    }
}
