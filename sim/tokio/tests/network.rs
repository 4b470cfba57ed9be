//! Sockets, compared with those of the real tokio on the loopback interface.

use std::io;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{sleep, timeout};
use wavetank_tokio::net::{TcpStream, UdpSocket, lookup_host};
use wavetank_tokio::sim::Sim;

use crate::support::{assert_fails, ms, really, with_echo};

/// Defines a function that uses sockets in many ways, and returns what it has seen.
macro_rules! define_observations {
    ($name:ident, $tokio:ident) => {
        async fn $name() -> io::Result<Vec<String>> {
            use $tokio::net::{TcpListener, TcpStream, UdpSocket};

            let mut seen = Vec::new();
            let mut see = |what: &str, result: io::Result<usize>| {
                seen.push(format!("{what}: {:?}", result.map_err(|error| error.kind())));
            };
            let buffer = &mut [0; 8];
            let settle = || sleep(ms(50));
            let listener = TcpListener::bind("127.0.0.1:0").await?;
            let address = listener.local_addr()?;
            see("second bind", TcpListener::bind(address).await.map(|_| 0));
            assert!(timeout(ms(5), listener.accept()).await.is_err());
            let pair = async || {
                let client = TcpStream::connect(address).await?;
                let (server, peer) = listener.accept().await?;
                assert_eq!((peer, server.local_addr()?), (client.local_addr()?, address));
                io::Result::Ok((client, server))
            };

            let (mut client, mut server) = pair().await?;
            see("empty", server.try_read(buffer));
            assert!(timeout(ms(5), server.read(buffer)).await.is_err());
            client.set_nodelay(true)?;
            client.write_all(b"12345").await?;
            client.write_all(b"67890").await?;
            client.shutdown().await?;
            settle().await;
            see("peek", server.peek(buffer).await);
            for _ in 0..3 {
                see("read", server.read(buffer).await);
            }
            see("write after shutdown", client.write(b"x").await);
            see("write to half-closed", server.write(b"x").await);
            see("read when half-closed", client.read(buffer).await);

            let (mut client, server) = pair().await?;
            drop(server);
            see("read from closed", client.read(buffer).await);
            for _ in 0..2 {
                see("write to closed", client.write(b"x").await);
                settle().await;
            }

            let (mut client, server) = pair().await?;
            client.write_all(b"unread").await?;
            settle().await;
            drop(server);
            for _ in 0..2 {
                see("read after reset", client.read(buffer).await);
            }
            see("write after reset", client.write(b"x").await);

            for has_fin in [false, true] {
                let (mut client, mut server) = pair().await?;
                server.write_all(b"reply").await?;
                let server = (!has_fin).then_some(server);
                settle().await;
                client.write_all(b"unread").await?;
                settle().await;
                drop(server);
                settle().await;
                for _ in 0..2 {
                    see("read of data before a reset", client.read(buffer).await);
                }
                see("write after that reset", client.write(b"x").await);
            }

            let (client, mut server) = pair().await?;
            let (_reader, writer) = client.into_split();
            drop(writer);
            see("read after the writer's drop", server.read(buffer).await);

            let mut unaccepted = TcpStream::connect(address).await?;
            drop(listener);
            see("unaccepted", unaccepted.read(buffer).await);
            see("no listener", TcpStream::connect(address).await.map(|_| 0));

            let sender = UdpSocket::bind("127.0.0.1:0").await?;
            let receiver = UdpSocket::bind("127.0.0.1:0").await?;
            see("unconnected", sender.send(b"x").await);
            see("too long", sender.send_to(&[0; 65_508], receiver.local_addr()?).await);
            for len in [12, 0] {
                sender.send_to(&vec![0; len], receiver.local_addr()?).await?;
                let (len, from) = receiver.recv_from(buffer).await?;
                assert_eq!(from, sender.local_addr()?);
                see("datagram", Ok(len));
            }
            receiver.connect(receiver.local_addr()?).await?;
            sender.send_to(b"x", receiver.local_addr()?).await?;
            settle().await;
            see("from a stranger", receiver.try_recv(buffer));
            Ok(seen)
        }
    };
}

define_observations!(observe_real, tokio);
define_observations!(observe_simulated, wavetank_tokio);

#[test]
fn sockets_behave_like_real_ones() {
    let expected: &'static [String] = really(observe_real()).unwrap().leak();
    with_echo(move |_| async move {
        assert_eq!(observe_simulated().await?, expected);
        // These are the real tokio's sockets, on the functions of libc.
        assert_eq!(observe_real().await?, expected);
        Ok(())
    })
    .run();
}

#[test]
fn large_write_waits_for_the_window_and_arrives_whole() {
    let sim = with_echo(|_| async {
        let data = (0..251).collect::<Vec<u8>>().repeat(50_000);
        let (mut reader, mut writer) = TcpStream::connect("server:7").await?.into_split();
        let sent = data.clone();
        let writing = tokio::spawn(async move { writer.write_all(&sent).await });
        sleep(ms(1_000)).await;
        assert!(!writing.is_finished());
        let mut echoed = Vec::new();
        reader.read_to_end(&mut echoed).await?;
        assert!(echoed == data);
        Ok(())
    });
    sim.seeds(0..3).run();
}

#[test]
fn names_resolve_to_the_addresses_of_hosts() {
    with_echo(|_| async {
        assert_eq!(lookup_host("server:7").await?.collect::<Vec<_>>(), ["10.0.0.1:7".parse()?]);
        let error = TcpStream::connect("localhost").await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::InvalidInput);
        assert!(lookup_host("n2:7").await.is_err());
        let error = TcpStream::connect("10.0.0.2:7").await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::HostUnreachable);
        Ok(())
    })
    .run();
}

#[test]
fn datagrams_are_lost_only_during_a_fault() {
    async fn echo() -> io::Result<()> {
        let socket = UdpSocket::bind("0.0.0.0:7").await?;
        loop {
            let mut byte = [0];
            let (_, from) = socket.recv_from(&mut byte).await?;
            socket.send_to(&byte, from).await?;
        }
    }

    let sim = Sim::new().host("server", |_| echo()).script(|cluster| async move {
        let socket = UdpSocket::bind("0.0.0.0:0").await?;
        socket.connect("server:7").await?;
        let ask = async |byte| {
            socket.send(&[byte]).await.unwrap();
            let mut reply = [0];
            timeout(ms(50), socket.recv(&mut reply)).await.ok().map(|_| reply[0])
        };
        cluster.partition("script", "server");
        assert_eq!(ask(1).await, None);
        cluster.heal();
        assert_eq!(ask(2).await, Some(2));
        cluster.power_loss("server");
        cluster.restart("server").await;
        assert_eq!(ask(3).await, Some(3));
        Ok(())
    });
    sim.run();
}

#[test]
fn connect_that_is_cancelled_late_closes_its_connection() {
    with_echo(|_| async {
        let listener = wavetank_tokio::net::TcpListener::bind("0.0.0.0:9").await?;
        let mut connect = Box::pin(TcpStream::connect("localhost:9"));
        let mut cx = std::task::Context::from_waker(std::task::Waker::noop());
        assert!(connect.as_mut().poll(&mut cx).is_pending());
        sleep(ms(50)).await;
        drop(connect);
        assert!(listener.accept().await?.0.read_u8().await.is_err());
        Ok(())
    })
    .run();
}

#[test]
fn default_faults_delay_datagrams_to_clients() {
    let now_ms = || wavetank_tokio::sim::true_time().as_millis();
    let serve = move |_| async move {
        let socket = UdpSocket::bind("0.0.0.0:7").await.unwrap();
        while let Ok((_, from)) = socket.recv_from(&mut [0]).await {
            // No fault can come between reading the clock and sending.
            _ = socket.try_send_to(&now_ms().to_le_bytes(), from);
        }
    };
    let sim = Sim::new().host("server", serve).client(move |_| async move {
        let socket = UdpSocket::bind("0.0.0.0:0").await?;
        socket.send_to(&[0], "server:7").await?;
        let mut sent_at = [0; 16];
        timeout(ms(1_000), socket.recv_from(&mut sent_at)).await??;
        assert!(now_ms() < u128::from_le_bytes(sent_at) + 100, "the reply is old");
        Ok(())
    });
    assert_fails(sim, &["the reply is old", "link_slow"]);
}
