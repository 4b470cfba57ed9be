//! Connections and datagrams on the own host, and between the ends of a local socket. Ports are whatever is
//! free, so they are compared and not printed. Nothing leaves the machine.
//! Left out: what only an administrator may do.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream, UdpSocket};
use std::os::unix::net::{UnixDatagram, UnixListener, UnixStream};
use std::thread;
use std::time::Duration;

use crate::say;

pub fn ask() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    say("a port that is taken", TcpListener::bind(address).map(drop));
    let server = thread::spawn(move || {
        let (mut stream, peer) = listener.accept().unwrap();
        let mut all = Vec::new();
        stream.read_to_end(&mut all).unwrap();
        stream.write_all(&all).unwrap();
        peer.ip().is_loopback()
    });
    let mut stream = TcpStream::connect(address).unwrap();
    println!("the other end: {}", stream.peer_addr().unwrap() == address);
    say("nothing to read yet", {
        stream.set_nonblocking(true).unwrap();
        let read = stream.read(&mut [0; 1]);
        stream.set_nonblocking(false).unwrap();
        read
    });
    stream.set_read_timeout(Some(Duration::from_millis(20))).unwrap();
    say("patience", stream.read(&mut [0; 1]));
    stream.set_read_timeout(None).unwrap();
    let sent = vec![7_u8; 1_000_000];
    stream.write_all(&sent).unwrap();
    stream.shutdown(Shutdown::Write).unwrap();
    let mut back = Vec::new();
    stream.read_to_end(&mut back).unwrap();
    println!("a million bytes came back: {}", back == sent);
    println!("from this host: {}", server.join().unwrap());
    say("nobody listens any more", TcpStream::connect(address).map(drop));

    let one = UdpSocket::bind("127.0.0.1:0").unwrap();
    let two = UdpSocket::bind("127.0.0.1:0").unwrap();
    say("datagram", one.send_to(b"letter", two.local_addr().unwrap()));
    let mut letter = [0; 3];
    say(
        "cut to the room",
        two.recv_from(&mut letter).map(|(len, from)| (len, from == one.local_addr().unwrap())),
    );
    two.set_read_timeout(Some(Duration::from_millis(10))).unwrap();
    say("the rest is gone", two.recv(&mut letter));

    let closed = UdpSocket::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    one.connect(closed).unwrap();
    say("a letter to nobody", one.send(b"x"));
    say("that is told later", one.recv(&mut letter));
    letters();

    let (mut one, mut two) = UnixStream::pair().unwrap();
    one.write_all(b"pair").unwrap();
    drop(one);
    let mut text = String::new();
    say("from a pair", two.read_to_string(&mut text).map(|_| text));
    say("to nobody", two.write(b"x"));
    let listener = UnixListener::bind("socket").unwrap();
    say("bound twice", UnixListener::bind("socket").map(drop));
    thread::spawn(move || listener.accept().unwrap().0.write_all(b"local").unwrap());
    let mut text = String::new();
    say("by name", UnixStream::connect("socket").unwrap().read_to_string(&mut text).map(|_| text));
    say("remove the name", std::fs::remove_file("socket"));
}

/// Datagrams between local sockets, by name.
fn letters() {
    let one = UnixDatagram::bind("one").unwrap();
    let two = UnixDatagram::unbound().unwrap();
    say("a letter by name", two.send_to(b"letter", "one"));
    let mut letter = [0; 10];
    say("it came", one.recv_from(&mut letter).map(|(len, from)| (len, from.is_unnamed())));
    say("to no name", two.send_to(b"letter", "none"));
    say("to nobody in particular", two.send(b"letter"));
    drop(one);
    say("to a name that is left", two.send_to(b"letter", "one"));
    say("remove it", std::fs::remove_file("one"));
}
