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

/// Only a static of the service fails a test, so `sim/tests/libraries` has those cases.
#[test]
fn hosts_may_share_a_static_of_the_test() {
    with_shared_flag().run();
}

/// Its second host serves only because the first has set a flag.
pub fn with_shared_flag() -> Sim {
    static HAS_BOOTED: AtomicU64 = AtomicU64::new(0);
    let first = |_| {
        HAS_BOOTED.store(1, Relaxed);
        echo()
    };
    let second = |_| async {
        sleep(ms(100)).await;
        assert_eq!(HAS_BOOTED.load(Relaxed), 1);
        echo().await
    };
    let script = |_| async { Ok(ping(&mut TcpStream::connect("n2:7").await?).await?) };
    Sim::new().host("n1", first).host("n2", second).script(script).seeds(0..1)
}
