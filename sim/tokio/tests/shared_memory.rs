//! What all hosts and seeds share because they are in one process.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use wavetank_tokio::io::{AsyncReadExt, AsyncWriteExt};
use wavetank_tokio::net::{TcpListener, TcpStream};
use wavetank_tokio::sim::{Client, Result, Sim};
use wavetank_tokio::time::sleep;

use crate::register::{Bug, read, server, write};
use crate::support::{assert_fails, echo, ms, ping, with_echo};

thread_local! {
    static VALUE: AtomicU64 = const { AtomicU64::new(0) };
}

/// The protocol of `register`. It writes a log too, but never reads it.
async fn register_in_memory() -> std::io::Result<()> {
    let listener = TcpListener::bind("0.0.0.0:7000").await?;
    loop {
        let (mut stream, _) = listener.accept().await?;
        while let Ok(request) = stream.read_u64().await {
            if request != 0 {
                wavetank_tokio::fs::write("log", request.to_string()).await?;
                VALUE.with(|value| value.store(request, Relaxed));
            }
            _ = stream.write_u64(VALUE.with(|value| value.load(Relaxed))).await;
        }
    }
}

async fn client(client: Client) -> Result {
    let mut stream = TcpStream::connect("server:7000").await?;
    if !client.after {
        write(&client, &mut stream).await?;
    }
    read(&client, &mut stream).await
}

#[test]
fn data_that_survives_without_a_disk_is_no_proof_of_durability() {
    let sim = || Sim::new().host("server", |_| register_in_memory()).seeds(0..2);
    let with_client = || sim().client(client).without_default_faults();
    assert_fails(with_client(), &["without any disk", "feature `sim`"]);
    with_client().set("check.final_fault", "none").run();
    let scripted = sim().script(|cluster| async move {
        write(&cluster, &mut TcpStream::connect("server:7000").await?).await?;
        cluster.power_loss("server");
        cluster.restart("server").await;
        read(&cluster, &mut TcpStream::connect("server:7000").await?).await
    });
    assert_fails(scripted, &["without any disk"]);
}

#[test]
fn control_run_leaves_no_trace_in_captured_values() {
    let losses = Arc::new(AtomicU64::new(0));
    let count = losses.clone();
    let sim = server(Bug::None).seeds(0..1).script(move |cluster| {
        let count = count.clone();
        async move {
            write(&cluster, &mut TcpStream::connect("server:7000").await?).await?;
            cluster.power_loss("server");
            cluster.restart("server").await;
            let mut stream = TcpStream::connect("server:7000").await?;
            stream.write_u64(0).await?;
            count.fetch_add((stream.read_u64().await? == 0).into(), Relaxed);
            Ok(())
        }
    });
    sim.run();
    assert_eq!(losses.load(Relaxed), 0);
}

#[test]
fn client_may_watch_shared_memory_instead_of_the_network() {
    let sim = Sim::new().host("server", |_| echo()).seeds(0..2).client(|_| async {
        sleep(ms(100)).await;
        assert_eq!(VALUE.with(|value| value.load(Relaxed)), 0);
        Ok(())
    });
    sim.run();
}

#[test]
fn libraries_with_their_own_generators_follow_the_seed() {
    let draws = Arc::new(Mutex::new(Vec::new()));
    let of_seed = |seed| {
        let log = draws.clone();
        let sim = with_echo(move |_| {
            let hash = ahash::RandomState::new().hash_one(0);
            log.lock().unwrap().push([hash, fastrand::u64(..)]);
            async { Ok(()) }
        });
        sim.seeds(seed..seed + 1).run();
        let mut draws = std::mem::take(&mut *draws.lock().unwrap());
        assert!(draws.len() > 1);
        draws.dedup();
        assert_eq!(draws.len(), 1, "{draws:?}");
        draws[0]
    };
    let [one, other] = [0, 1].map(of_seed);
    assert!(one[0] != other[0] && one[1] != other[1]);
    assert_eq!(of_seed(0), one);
}

/// The protocol of `register`, on hosts that never talk to each other.
async fn register_in(value: &'static AtomicU64) -> std::io::Result<()> {
    let listener = TcpListener::bind("0.0.0.0:7000").await?;
    loop {
        let (mut stream, _) = listener.accept().await?;
        while let Ok(request) = stream.read_u64().await {
            _ = stream.write_u64(value.fetch_max(request, Relaxed).max(request)).await;
        }
    }
}

/// Records nothing, so that only the script can judge the reply.
async fn ask(host: &str, request: u64) -> std::io::Result<u64> {
    let mut stream = TcpStream::connect((host, 7000)).await?;
    stream.write_u64(request).await?;
    stream.read_u64().await
}

#[test]
fn static_is_no_proof_of_replication() {
    static TABLE: AtomicU64 = AtomicU64::new(1);
    let sim = || {
        Sim::new().hosts(2, |_| register_in(&TABLE)).seeds(0..1).script(|cluster| async move {
            ask("n1", 7).await?;
            cluster.power_loss("n1");
            assert_eq!(ask("n2", 0).await?, 7);
            Ok(())
        })
    };
    assert_fails(sim(), &["share the `static` tests::TABLE", "feature `sim`"]);
    assert_fails(sim().set("check.final_fault", "none"), &["tests::TABLE"]);
}

#[test]
fn static_is_no_proof_of_durability_for_a_script_that_records_nothing() {
    // It starts with a pointer, which each boot's copy needs too.
    static LOG: Mutex<&[u64]> = Mutex::new(&[1]);
    async fn serve() -> std::io::Result<()> {
        let listener = TcpListener::bind("0.0.0.0:7000").await?;
        loop {
            let (mut stream, _) = listener.accept().await?;
            if stream.read_u64().await? == 7 {
                *LOG.lock().unwrap() = &[7];
            }
            let last = LOG.lock().unwrap()[0];
            stream.write_u64(last).await?;
        }
    }
    let sim = || {
        Sim::new().host("server", |_| serve()).seeds(0..1).script(|cluster| async move {
            ask("server", 7).await?;
            cluster.restart("server").await;
            assert_eq!(ask("server", 0).await?, 7);
            Ok(())
        })
    };
    assert_fails(sim(), &["tests::LOG", "check.final_fault"]);
    sim().set("check.final_fault", "none").run();
}

#[test]
fn script_may_watch_its_servers_through_a_static() {
    static HIGHEST: AtomicU64 = AtomicU64::new(0);
    let sim =
        Sim::new().hosts(2, |_| register_in(&HIGHEST)).seeds(0..1).script(|cluster| async move {
            cluster.power_loss("n1");
            ask("n2", 7).await?;
            assert_eq!(HIGHEST.load(Relaxed), 7);
            Ok(())
        });
    sim.run();
}

#[test]
fn static_may_guard_what_a_run_does_once() {
    static LAST_THREAD: Mutex<Option<std::thread::ThreadId>> = Mutex::new(None);
    let host = |_| {
        let thread = Some(std::thread::current().id());
        if std::mem::replace(&mut *LAST_THREAD.lock().unwrap(), thread) != thread {
            assert_eq!(VALUE.with(|count| count.fetch_add(1, Relaxed)), 0, "initialised twice");
        }
        echo()
    };
    let script = |_| async { Ok(ping(&mut TcpStream::connect("n2:7").await?).await?) };
    Sim::new().hosts(2, host).seeds(0..1).script(script).run();
}
