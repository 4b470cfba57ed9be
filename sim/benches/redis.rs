//! Measures the overhead of simulating an unmodified program, by sending the same requests to
//! redis-server on a simulated host and natively. CPU time is summed over the client, the simulator
//! and the server.
//!
//! Not measured: servers that wait for their disk, since the device determines their speed.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// The number of requests per run. It must match `redis.toml`.
pub const REQUESTS_PER_RUN: u32 = 20_000;

/// Returns the CPU time of this process and of the children that it has waited for, with a
/// resolution of 10 ms. See `/proc/PID/stat` in proc(5).
pub fn cpu_time_with_children() -> Duration {
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
    let fields = stat.rsplit_once(')').map_or("", |(_, fields)| fields).split_whitespace();
    let ticks: u64 = fields.skip(11).take(4).filter_map(|field| field.parse::<u64>().ok()).sum();
    Duration::from_millis(10 * ticks)
}

/// Starts redis-server natively on `port`. Returns `None` if it is not installed.
fn spawn_server(port: u16) -> Option<Child> {
    let port = port.to_string();
    let options = ["--bind", "127.0.0.1", "--port", &port, "--save", ""];
    Command::new("redis-server").args(options).stdout(Stdio::null()).spawn().ok()
}

/// Sends the requests to a native redis-server, and returns the total CPU time.
pub fn measure_native_cpu_time() -> Option<Duration> {
    let port = TcpListener::bind("127.0.0.1:0").ok()?.local_addr().ok()?.port();
    let before = cpu_time_with_children();
    let mut server = spawn_server(port)?;
    let stream = (0..100).find_map(|_| {
        std::thread::sleep(Duration::from_millis(20));
        TcpStream::connect(("127.0.0.1", port)).ok()
    });
    let done = stream.and_then(|stream| send_requests(stream).ok());
    server.kill().ok()?;
    server.wait().ok()?;
    done.map(|()| cpu_time_with_children() - before)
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
