//! A register on `n1` with a cache on `n2`, which holds a read lease. Both modes compile this file.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use wavetank_tokio::fs::{self, File};
use wavetank_tokio::io::{AsyncReadExt, AsyncWriteExt};
use wavetank_tokio::net::{TcpListener, TcpStream};
use wavetank_tokio::sim::{Client, Result, Sim};
use wavetank_tokio::sync::Mutex;
use wavetank_tokio::time::{sleep_until, timeout};

use crate::support::{assert_fails, ms};

const LEASE: Duration = Duration::from_millis(500);

/// How the cache decides that its lease is over.
#[derive(Clone, Copy)]
enum Expiry {
    /// By `Instant`, 5% early.
    WithMargin,
    /// By `Instant`, as if all clocks ran at one rate.
    #[cfg_attr(not(madsim), expect(dead_code))]
    WithoutMargin,
    /// 5% early, but by `SystemTime`.
    WallClock,
}

impl Expiry {
    fn now(self, boot: Instant) -> Duration {
        match self {
            Expiry::WallClock => SystemTime::now().duration_since(UNIX_EPOCH).unwrap(),
            _ => boot.elapsed(),
        }
    }

    fn term(self) -> Duration {
        if matches!(self, Expiry::WithoutMargin) { LEASE } else { LEASE.mul_f64(0.95) }
    }
}

/// A request is a number to write, or 0 for a read. The reply is the register's value.
async fn call(address: &str, request: u64) -> io::Result<u64> {
    let mut stream = TcpStream::connect(address).await?;
    stream.write_u64(request).await?;
    stream.read_u64().await
}

async fn store(value: u64) -> io::Result<()> {
    fs::write("new", value.to_be_bytes()).await?;
    File::open("new").await?.sync_all().await?;
    fs::rename("new", "value").await?;
    File::open(".").await?.sync_all().await
}

/// Each read grants a lease, and a write waits for the end of the last one.
async fn register() -> io::Result<()> {
    File::open(".").await?.sync_all().await?;
    let value = fs::read("value").await.map_or(0, |it| u64::from_be_bytes(it.try_into().unwrap()));
    // A lease from before the restart may still be running.
    let state = Arc::new(Mutex::new((value, Instant::now() + LEASE)));
    let listener = TcpListener::bind("0.0.0.0:7000").await?;
    loop {
        let (mut stream, _) = listener.accept().await?;
        let state = state.clone();
        wavetank_tokio::spawn(async move {
            let request = stream.read_u64().await?;
            let (value, lease_end) = &mut *state.lock().await;
            if request == 0 {
                *lease_end = Instant::now() + LEASE;
            } else {
                sleep_until((*lease_end).into()).await;
                store(request).await?;
                *value = request;
            }
            stream.write_u64(*value).await
        });
    }
}

async fn cache(expiry: Expiry) -> io::Result<()> {
    let boot = Instant::now();
    let cached = Arc::new(Mutex::new((0, Duration::ZERO)));
    let listener = TcpListener::bind("0.0.0.0:7000").await?;
    loop {
        let (mut stream, _) = listener.accept().await?;
        let cached = cached.clone();
        wavetank_tokio::spawn(async move {
            stream.read_u64().await?;
            let (value, lease_end) = &mut *cached.lock().await;
            let asked_at = expiry.now(boot);
            if asked_at >= *lease_end {
                *value = timeout(ms(1_000), call("n1:7000", 0)).await??;
                *lease_end = asked_at + expiry.term();
            }
            stream.write_u64(*value).await
        });
    }
}

async fn client(client: Client) -> Result {
    if !client.after {
        let write = client.invoke_write("register", &(client.run + 1).to_string());
        call("n1:7000", client.run + 1).await?;
        write.ok();
    }
    let read = client.invoke_read("register");
    let value = call("n2:7000", 0).await?;
    read.found((value != 0).then_some(&value.to_string()));
    Ok(())
}

fn sim(expiry: Expiry) -> Sim {
    Sim::new().host("n1", |_| register()).host("n2", move |_| cache(expiry)).client(client)
}

#[test]
#[ignore = "slow tier"]
fn lease_with_a_margin_passes() {
    sim(Expiry::WithMargin).seeds(0..if cfg!(madsim) { 100 } else { 40 }).run();
}

/// Processes make too few requests to reach this narrow window soon. `clocks` checks that they drift.
#[cfg(madsim)]
#[test]
#[ignore = "slow tier"]
fn lease_without_a_margin_fails_under_the_default_drift() {
    assert_fails(sim(Expiry::WithoutMargin), &["stale read", "clock_drift"]);
}

#[test]
#[ignore = "slow tier"]
fn lease_on_the_wall_clock_fails_under_the_default_steps() {
    assert_fails(sim(Expiry::WallClock), &["stale read", "clock_step"]);
}
