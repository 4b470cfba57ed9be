//! What the tests share.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use wavetank_tokio::io::{self, AsyncReadExt, AsyncWriteExt};
use wavetank_tokio::net::{TcpListener, TcpStream};
use wavetank_tokio::sim::{Cluster, Result, Sim};
use wavetank_tokio::time::timeout;

pub fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

/// The panic message of a test that must fail, with its whitespace collapsed.
#[track_caller]
pub fn failure_of(sim: Sim) -> String {
    let panic = catch_unwind(AssertUnwindSafe(|| sim.run())).expect_err("the test must fail");
    panic.downcast_ref::<String>().unwrap().split_whitespace().collect::<Vec<_>>().join(" ")
}

#[track_caller]
pub fn assert_fails(sim: Sim, expected: &[&str]) {
    let message = failure_of(sim);
    for text in expected {
        assert!(message.contains(text), "`{text}` is missing from: {message}");
    }
}

pub async fn echo() -> io::Result<()> {
    let listener = TcpListener::bind("0.0.0.0:7").await?;
    loop {
        let (mut reader, mut writer) = listener.accept().await?.0.into_split();
        wavetank_tokio::spawn(async move { io::copy(&mut reader, &mut writer).await });
    }
}

/// Sends a byte to an echo server, and waits 100 ms for it.
pub async fn ping(stream: &mut TcpStream) -> io::Result<()> {
    stream.write_u8(1).await?;
    timeout(ms(100), stream.read_u8()).await?.map(drop)
}

/// A script against an echo server on the host `server`.
pub fn with_echo<F>(script: impl Fn(Cluster) -> F + Send + Sync + 'static) -> Sim
where
    F: Future<Output = Result> + 'static,
{
    Sim::new().host("server", |_| echo()).script(script)
}

/// A test of what `main` does in its first ten seconds.
pub fn on_host<F: Future<Output = ()> + 'static>(main: fn() -> F) -> Sim {
    let host = move |_| async move {
        main().await;
        echo().await
    };
    Sim::new().host("server", host).script(|_| async {
        wavetank_tokio::time::sleep(ms(10_000)).await;
        Ok(ping(&mut TcpStream::connect("server:7").await?).await?)
    })
}

/// Runs a future on the real tokio.
pub fn really<T>(work: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(work)
}
