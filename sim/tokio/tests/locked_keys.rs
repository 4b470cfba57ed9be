//! A store whose crash can leave one key locked. All other keys work, and no write is lost.

use std::io;
use std::time::{Duration, Instant};

use wavetank_tokio::fs::{self, File};
use wavetank_tokio::io::{AsyncReadExt, AsyncWriteExt};
use wavetank_tokio::net::{TcpListener, TcpStream};
use wavetank_tokio::sim::{Client, Result, Sim};

use crate::support::assert_fails;

const KEY_COUNT: u64 = 8;
const LOCKED: u64 = u64::MAX;

async fn sync_directory() -> io::Result<()> {
    File::open(".").await?.sync_all().await
}

/// The new value is written to the key's lock file, whose rename commits it.
async fn store(key: u64, value: u64, may_take_over: bool) -> io::Result<u64> {
    let lock = format!("{key}.lock");
    if !may_take_over && fs::try_exists(&lock).await? {
        return Ok(LOCKED);
    }
    let mut file = File::create(&lock).await?;
    file.write_u64(value).await?;
    file.flush().await?;
    file.sync_all().await?;
    fs::rename(lock, key.to_string()).await?;
    sync_directory().await.map(|()| value)
}

async fn load(key: u64) -> io::Result<u64> {
    match File::open(key.to_string()).await {
        Ok(mut file) => file.read_u64().await,
        Err(_) => Ok(0),
    }
}

/// A request is a key and a value to write, or 0 for a read. The locks of an earlier boot expire after
/// `lock_lifetime`.
async fn serve(lock_lifetime: Duration) -> io::Result<()> {
    sync_directory().await?;
    let booted_at = Instant::now();
    let listener = TcpListener::bind("0.0.0.0:7000").await?;
    loop {
        let (mut stream, _) = listener.accept().await?;
        let request =
            async { io::Result::Ok((stream.read_u64().await?, stream.read_u64().await?)) };
        let timeout = Duration::from_millis(100);
        let reply = match wavetank_tokio::time::timeout(timeout, request).await {
            Ok(Ok((key, 0))) => load(key).await?,
            Ok(Ok((key, value))) => store(key, value, booted_at.elapsed() >= lock_lifetime).await?,
            _ => continue,
        };
        _ = stream.write_u64(reply).await;
    }
}

async fn call(key: u64, value: u64) -> io::Result<u64> {
    let mut stream = TcpStream::connect("server:7000").await?;
    stream.write_all(&[key.to_be_bytes(), value.to_be_bytes()].concat()).await?;
    stream.read_u64().await
}

async fn client(client: Client) -> Result {
    for key in 0..KEY_COUNT {
        if client.after {
            let read = client.invoke_read(&key.to_string());
            let value = call(key, 0).await?;
            read.found((value != 0).then_some(&value.to_string()));
            continue;
        }
        let value = client.run + 1;
        let write = client.invoke_write(&key.to_string(), &value.to_string());
        if call(key, value).await? == LOCKED { write.fail() } else { write.ok() }
    }
    Ok(())
}

fn store_with(lock_lifetime: Duration) -> Sim {
    Sim::new().host("server", move |_| serve(lock_lifetime)).client(client)
}

#[test]
#[ignore = "slow tier"]
fn key_that_stays_locked_is_found() {
    assert_fails(store_with(Duration::MAX), &["service_healthy", "requests keep failing"]);
}

#[test]
#[ignore = "slow tier"]
fn lock_that_expires_passes() {
    store_with(Duration::from_secs(60)).seeds(0..20).run();
}
