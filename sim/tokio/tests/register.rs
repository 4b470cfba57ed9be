//! A durable register with injected bugs, and its client.

use std::io;
use std::sync::Arc;

use wavetank_tokio::fs::{self, File};
use wavetank_tokio::io::{AsyncReadExt, AsyncWriteExt};
use wavetank_tokio::net::{TcpListener, TcpStream};
use wavetank_tokio::sim::{Client, Result, Sim};
use wavetank_tokio::sync::Mutex;

use crate::support::assert_fails;

#[derive(Clone, Copy, PartialEq)]
pub enum Bug {
    None,
    NoDirectorySync,
    /// A temporary file that a crash has left makes all later writes fail.
    LeftoverFile,
    /// A connection that breaks keeps the lock.
    LeakedLock,
    /// A read returns what its connection has seen first.
    CachedRead,
    /// One write never gets a reply.
    LostRequest,
}

async fn store(value: u64, bug: Bug) -> io::Result<()> {
    let mut options = File::options();
    let mut file =
        options.write(true).create(true).create_new(bug == Bug::LeftoverFile).open("new").await?;
    file.write_u64(value).await?;
    file.flush().await?;
    file.sync_all().await?;
    fs::rename("new", "value").await?;
    if bug == Bug::NoDirectorySync { Ok(()) } else { File::open(".").await?.sync_all().await }
}

/// A request is a number to write, or 0 for a read. The reply is the register's value.
async fn handle(mut stream: TcpStream, register: &Mutex<u64>, bug: Bug) -> io::Result<()> {
    let mut first = None;
    loop {
        let request = stream.read_u64().await?;
        if bug == Bug::LostRequest && request == 201 {
            continue;
        }
        let mut value = register.lock().await;
        if request != 0 {
            store(request, bug).await?;
            println!("stored {request}");
            *value = request;
        }
        let reply = if bug == Bug::CachedRead { *first.get_or_insert(*value) } else { *value };
        if stream.write_u64(reply).await.is_err() && bug == Bug::LeakedLock {
            std::mem::forget(value);
        }
    }
}

pub async fn serve(bug: Bug) -> io::Result<()> {
    File::open(".").await?.sync_all().await?;
    let exists = std::path::Path::new("value").exists();
    let value = if exists { File::open("value").await?.read_u64().await? } else { 0 };
    let register = Arc::new(Mutex::new(value));
    let listener = TcpListener::bind("0.0.0.0:7000").await?;
    loop {
        let (stream, _) = listener.accept().await?;
        let register = register.clone();
        wavetank_tokio::spawn(async move { handle(stream, &register, bug).await });
    }
}

pub async fn read(client: &Client, stream: &mut TcpStream) -> Result {
    let read = client.invoke_read("register");
    stream.write_u64(0).await?;
    let value = stream.read_u64().await?;
    read.found((value != 0).then_some(&value.to_string()));
    Ok(())
}

pub async fn write(client: &Client, stream: &mut TcpStream) -> Result {
    let value = 10 * client.run + client.number + 1;
    let write = client.invoke_write("register", &value.to_string());
    stream.write_u64(value).await?;
    stream.read_u64().await?;
    write.ok();
    Ok(())
}

pub async fn client(client: Client) -> Result {
    let mut stream = TcpStream::connect("server:7000").await?;
    read(&client, &mut stream).await?;
    if !client.after {
        write(&client, &mut stream).await?;
    }
    read(&client, &mut stream).await
}

pub fn server(bug: Bug) -> Sim {
    Sim::new().host("server", move |_| serve(bug))
}

#[test]
fn operations_of_one_client_may_overlap() {
    let sim = |value: &'static str| {
        server(Bug::None).seeds(0..1).script(move |it| async move {
            it.invoke_write("a", "1").ok();
            let (a, b) = (it.invoke_read("a"), it.invoke_read("b"));
            drop(it.invoke_read("a"));
            a.found(Some(value));
            b.found(None);
            Ok(())
        })
    };
    sim("1").run();
    assert_fails(sim("2"), &["read \"a\" -> \"2\""]);
}

#[test]
fn operations_of_a_script_are_checked() {
    let sim = |bug| {
        server(bug).seeds(0..5).script(|cluster| async move {
            write(&cluster, &mut TcpStream::connect("server:7000").await?).await?;
            cluster.power_loss("server");
            cluster.restart("server").await;
            read(&cluster, &mut TcpStream::connect("server:7000").await?).await
        })
    };
    sim(Bug::None).run();
    assert_fails(sim(Bug::NoDirectorySync), &["linearizable", "rename"]);
}
