//! The statics of a service, which all hosts share in one process.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use static_store::{REQUESTS, STEP};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use wavetank_tokio::sim::{Client, Cluster, Fault, Result, Sim};

async fn serve() -> Result {
    static HAS_LOGGER: AtomicBool = AtomicBool::new(false);
    static_store::start(|| assert!(!HAS_LOGGER.swap(true, Relaxed), "a logger is installed"));
    let listener = TcpListener::bind("0.0.0.0:7000").await?;
    loop {
        let (mut stream, _) = listener.accept().await?;
        let reply = static_store::handle(stream.read_u64().await?);
        stream.write_u64(reply).await?;
    }
}

/// Records nothing, so that only the script can judge the reply.
async fn ask(number: u8, request: u64) -> std::io::Result<u64> {
    let mut stream = TcpStream::connect(format!("10.0.0.{number}:7000")).await?;
    stream.write_u64(request).await?;
    stream.read_u64().await
}

/// Returns the message of the test's failure. All tests write 7, because they share the register.
fn failure_of<F>(claims_durability: bool, script: fn(Cluster) -> F) -> Option<String>
where
    F: Future<Output = Result> + 'static,
{
    STEP.get_or_init(|| 1);
    let sim = Sim::new().hosts(2, |_| serve()).script(script).seeds(0..1);
    let sim = if claims_durability { sim } else { sim.set("check.final_fault", "none") };
    catch_unwind(AssertUnwindSafe(|| sim.run())).err().map(|it| *it.downcast().unwrap())
}

#[test]
fn static_is_no_proof_of_replication() {
    for claims_durability in [true, false] {
        let failure = failure_of(claims_durability, |cluster| async move {
            let before = REQUESTS.load(Relaxed);
            ask(1, 7).await?;
            cluster.power_loss("n1");
            assert_eq!(ask(2, 0).await?, 7);
            assert!(REQUESTS.load(Relaxed) > before);
            Ok(())
        });
        assert!(failure.unwrap().contains("share the `static` static_store::TABLE"));
    }
}

#[test]
fn static_is_no_proof_of_durability() {
    let script = |cluster: Cluster| async move {
        ask(1, 7).await?;
        cluster.restart("n1").await;
        assert_eq!(ask(1, 0).await?, 7);
        Ok(())
    };
    assert!(failure_of(true, script).unwrap().contains("static_store::TABLE"));
    assert_eq!(failure_of(false, script), None);
}

#[test]
fn settings_loggers_metrics_and_caches_may_be_statics() {
    let failure = failure_of(true, |cluster| async move {
        let before = REQUESTS.load(Relaxed);
        cluster.restart("n1").await;
        ask(1, 7).await?;
        assert_eq!(ask(1, 0).await?, 7);
        assert!(REQUESTS.load(Relaxed) > before);
        Ok(())
    });
    assert_eq!(failure, None);
}

#[test]
fn static_is_no_proof_for_a_client_that_fails_over_only_after_a_fault() {
    STEP.get_or_init(|| 1);
    let client = |client: Client| async move {
        if client.run == 0 {
            ask(1, 7).await?;
        } else if ask(1, 0).await.is_err() {
            assert_eq!(ask(2, 0).await?, 7);
        }
        Ok(())
    };
    let sim = Sim::new().hosts(2, |_| serve()).client(client).without_default_faults().seeds(0..3);
    let sim = sim.fault(Fault::crash().on("n1")).set("check.final_fault", "none");
    let panic = catch_unwind(AssertUnwindSafe(|| sim.run())).unwrap_err();
    assert!(panic.downcast::<String>().unwrap().contains("static_store::TABLE"));
}
