//! Tests TCP and UDP over loopback, and Unix domain sockets. Ports are ephemeral, so they are
//! compared but not printed. No traffic leaves the host.
//!
//! Not tested: operations that need root.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream, UdpSocket};
use std::os::unix::net::{UnixDatagram, UnixListener, UnixStream};
use std::thread;
use std::time::Duration;

use crate::print_result;

pub fn exercise_network() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    print_result("bind a port that is in use", TcpListener::bind(address).map(drop));
    let server = thread::spawn(move || {
        let (mut stream, peer) = listener.accept().unwrap();
        let mut all = Vec::new();
        stream.read_to_end(&mut all).unwrap();
        stream.write_all(&all).unwrap();
        peer.ip().is_loopback()
    });
    let mut stream = TcpStream::connect(address).unwrap();
    println!("the peer address matches: {}", stream.peer_addr().unwrap() == address);
    print_result("non-blocking read without data", {
        stream.set_nonblocking(true).unwrap();
        let read = stream.read(&mut [0; 1]);
        stream.set_nonblocking(false).unwrap();
        read
    });
    stream.set_read_timeout(Some(Duration::from_millis(20))).unwrap();
    print_result("read timeout", stream.read(&mut [0; 1]));
    stream.set_read_timeout(None).unwrap();
    let sent = vec![7_u8; 1_000_000];
    stream.write_all(&sent).unwrap();
    stream.shutdown(Shutdown::Write).unwrap();
    let mut echoed = Vec::new();
    stream.read_to_end(&mut echoed).unwrap();
    println!("a million bytes were echoed: {}", echoed == sent);
    println!("the client address is loopback: {}", server.join().unwrap());
    print_result("connect to a closed port", TcpStream::connect(address).map(drop));

    let one = UdpSocket::bind("127.0.0.1:0").unwrap();
    let two = UdpSocket::bind("127.0.0.1:0").unwrap();
    print_result("datagram", one.send_to(b"letter", two.local_addr().unwrap()));
    let mut buffer = [0; 3];
    print_result(
        "receive a truncated datagram",
        two.recv_from(&mut buffer).map(|(len, from)| (len, from == one.local_addr().unwrap())),
    );
    two.set_read_timeout(Some(Duration::from_millis(10))).unwrap();
    print_result("the rest of the datagram is discarded", two.recv(&mut buffer));

    let closed = UdpSocket::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    one.connect(closed).unwrap();
    print_result("send to a closed port", one.send(b"x"));
    print_result("the next receive reports the error", one.recv(&mut buffer));
    exercise_unix_datagrams();

    let (mut one, mut two) = UnixStream::pair().unwrap();
    one.write_all(b"pair").unwrap();
    drop(one);
    let mut text = String::new();
    print_result("read from a socket pair", two.read_to_string(&mut text).map(|_| text));
    print_result("write to a closed socket pair", two.write(b"x"));
    let listener = UnixListener::bind("socket").unwrap();
    print_result("bind a path that is in use", UnixListener::bind("socket").map(drop));
    thread::spawn(move || listener.accept().unwrap().0.write_all(b"local").unwrap());
    let mut text = String::new();
    print_result(
        "connect by path",
        UnixStream::connect("socket").unwrap().read_to_string(&mut text).map(|_| text),
    );
    print_result("unlink the socket", std::fs::remove_file("socket"));
}

/// Tests Unix datagram sockets that are addressed by path.
fn exercise_unix_datagrams() {
    let one = UnixDatagram::bind("one").unwrap();
    let two = UnixDatagram::unbound().unwrap();
    print_result("send a datagram to a path", two.send_to(b"letter", "one"));
    let mut buffer = [0; 10];
    print_result(
        "receive it",
        one.recv_from(&mut buffer).map(|(len, from)| (len, from.is_unnamed())),
    );
    print_result("send to a missing path", two.send_to(b"letter", "none"));
    print_result("send without a destination", two.send(b"letter"));
    let three = UnixDatagram::bind("three").unwrap();
    three.connect("one").unwrap();
    print_result("send to a socket that is connected to another", two.send_to(b"letter", "three"));
    print_result("send to it as its peer", one.send_to(b"letter", "three"));
    std::fs::remove_file("three").unwrap();
    drop(one);
    print_result("send to the path of a closed socket", two.send_to(b"letter", "one"));
    print_result("unlink the datagram socket", std::fs::remove_file("one"));
}
