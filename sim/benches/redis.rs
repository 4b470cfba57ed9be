//! Sends the requests of `programs/redis.toml` to a redis-server that runs without the simulator.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// The number of requests per run. It must match `redis.toml`.
const REQUESTS_PER_RUN: u32 = 20_000;

/// Starts redis-server natively on `port`. Returns `None` if it is not installed.
fn spawn_server(port: u16) -> Option<Child> {
    let port = port.to_string();
    let options = ["--bind", "127.0.0.1", "--port", &port, "--save", ""];
    Command::new("redis-server").args(options).stdout(Stdio::null()).spawn().ok()
}

/// Starts the server, sends the requests and stops it. Returns whether that succeeded.
pub fn run_natively() -> bool {
    try_run_natively().is_some()
}

fn try_run_natively() -> Option<()> {
    let port = TcpListener::bind("127.0.0.1:0").ok()?.local_addr().ok()?.port();
    let mut server = spawn_server(port)?;
    let stream = (0..100).find_map(|_| {
        std::thread::sleep(Duration::from_millis(20));
        TcpStream::connect(("127.0.0.1", port)).ok()
    });
    let done = stream.and_then(|stream| send_requests(stream).ok());
    server.kill().ok()?;
    server.wait().ok()?;
    done
}

fn send_requests(mut stream: TcpStream) -> std::io::Result<()> {
    stream.set_nodelay(true)?;
    for n in 0..REQUESTS_PER_RUN {
        let key = format!("c0-{:03}", n % 1000);
        let value = format!("{n:06}:{n:06}");
        let request = format!("*3\r\n$3\r\nSET\r\n$6\r\n{key}\r\n$13\r\n{value}\r\n");
        stream.write_all(request.as_bytes())?;
        let mut response = [0; 5];
        stream.read_exact(&mut response)?;
        assert_eq!(&response, b"+OK\r\n");
    }
    Ok(())
}
