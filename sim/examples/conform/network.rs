//! Tests TCP and UDP over loopback, and Unix domain sockets. Ports are ephemeral, so they are
//! compared but not printed. No traffic leaves the host.
//!
//! Not tested: operations that need root.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream, UdpSocket};
use std::os::unix::net::{UnixDatagram, UnixListener, UnixStream};
use std::thread;
use std::time::Duration;

use crate::say;

pub fn ask() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    say("bind a port that is in use", TcpListener::bind(address).map(drop));
    let server = thread::spawn(move || {
        let (mut stream, peer) = listener.accept().unwrap();
        let mut all = Vec::new();
        stream.read_to_end(&mut all).unwrap();
        stream.write_all(&all).unwrap();
        peer.ip().is_loopback()
    });
    let mut stream = TcpStream::connect(address).unwrap();
    println!("the peer address matches: {}", stream.peer_addr().unwrap() == address);
    say("non-blocking read without data", {
        stream.set_nonblocking(true).unwrap();
        let read = stream.read(&mut [0; 1]);
        stream.set_nonblocking(false).unwrap();
        read
    });
    stream.set_read_timeout(Some(Duration::from_millis(20))).unwrap();
    say("read timeout", stream.read(&mut [0; 1]));
    stream.set_read_timeout(None).unwrap();
    let sent = vec![7_u8; 1_000_000];
    stream.write_all(&sent).unwrap();
    stream.shutdown(Shutdown::Write).unwrap();
    let mut back = Vec::new();
    stream.read_to_end(&mut back).unwrap();
    println!("a million bytes were echoed: {}", back == sent);
    println!("the client address is loopback: {}", server.join().unwrap());
    say("connect to a closed port", TcpStream::connect(address).map(drop));

    let one = UdpSocket::bind("127.0.0.1:0").unwrap();
    let two = UdpSocket::bind("127.0.0.1:0").unwrap();
    say("datagram", one.send_to(b"letter", two.local_addr().unwrap()));
    let mut letter = [0; 3];
    say(
        "receive a truncated datagram",
        two.recv_from(&mut letter).map(|(len, from)| (len, from == one.local_addr().unwrap())),
    );
    two.set_read_timeout(Some(Duration::from_millis(10))).unwrap();
    say("the rest of the datagram is discarded", two.recv(&mut letter));

    let closed = UdpSocket::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    one.connect(closed).unwrap();
    say("send to a closed port", one.send(b"x"));
    say("the next receive reports the error", one.recv(&mut letter));
    letters();

    let (mut one, mut two) = UnixStream::pair().unwrap();
    one.write_all(b"pair").unwrap();
    drop(one);
    let mut text = String::new();
    say("read from a socket pair", two.read_to_string(&mut text).map(|_| text));
    say("write to a closed socket pair", two.write(b"x"));
    let listener = UnixListener::bind("socket").unwrap();
    say("bind a path that is in use", UnixListener::bind("socket").map(drop));
    thread::spawn(move || listener.accept().unwrap().0.write_all(b"local").unwrap());
    let mut text = String::new();
    say(
        "connect by path",
        UnixStream::connect("socket").unwrap().read_to_string(&mut text).map(|_| text),
    );
    say("unlink the socket", std::fs::remove_file("socket"));
}

/// Tests Unix datagram sockets that are addressed by path.
fn letters() {
    let one = UnixDatagram::bind("one").unwrap();
    let two = UnixDatagram::unbound().unwrap();
    say("send a datagram to a path", two.send_to(b"letter", "one"));
    let mut letter = [0; 10];
    say("receive it", one.recv_from(&mut letter).map(|(len, from)| (len, from.is_unnamed())));
    say("send to a missing path", two.send_to(b"letter", "none"));
    say("send without a destination", two.send(b"letter"));
    drop(one);
    say("send to the path of a closed socket", two.send_to(b"letter", "one"));
    say("unlink the datagram socket", std::fs::remove_file("one"));
}
