//! The sockets of the real tokio and of the standard library, as a dependency uses them.

use std::io::{self, ErrorKind, IoSlice, Read, Write};
use std::net::ToSocketAddrs;

use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UnixDatagram, UnixStream};
use tokio::time::{sleep, timeout};
use wavetank_tokio::sim::Sim;

use crate::support::{ms, really, with_echo};

async fn echo() -> io::Result<()> {
    let listener = TcpListener::bind("0.0.0.0:7").await?;
    loop {
        let (mut reader, mut writer) = listener.accept().await?.0.into_split();
        tokio::spawn(async move { tokio::io::copy(&mut reader, &mut writer).await });
    }
}

#[test]
fn real_tokio_transfers_data_under_the_default_faults() {
    let sim = Sim::new().hosts(1, |_| echo()).seeds(0..8).client(|client| async move {
        let data = (0..251).collect::<Vec<u8>>().repeat(1 + client.run as usize % 7 * 300);
        let (mut reader, mut writer) = TcpStream::connect("10.0.0.1:7").await?.into_split();
        let sent = data.clone();
        tokio::spawn(async move { writer.write_all(&sent).await });
        let mut echoed = vec![0; data.len()];
        timeout(ms(2_000), reader.read_exact(&mut echoed)).await??;
        assert!(echoed == data);
        sleep(ms(200)).await;
        Ok(())
    });
    sim.run();
}

async fn observe_pairs() -> io::Result<Vec<String>> {
    let mut seen = Vec::new();
    let mut see = |what: &str, result: io::Result<usize>| {
        seen.push(format!("{what}: {:?}", result.map_err(|error| error.kind())));
    };
    let buffer = &mut [0; 4];
    let (mut one, mut other) = UnixStream::pair()?;
    see("empty", other.try_read(buffer));
    see("vectored", one.write_vectored(&[IoSlice::new(b"12"), IoSlice::new(b"345")]).await);
    one.write_all(b"6").await?;
    one.shutdown().await?;
    for _ in 0..3 {
        see("read", other.read(buffer).await);
    }
    see("write after shutdown", one.write(b"x").await);
    let writing = tokio::spawn(async move { other.write_all(&vec![7; 1 << 20]).await });
    see("large", one.read_to_end(&mut Vec::new()).await);
    writing.await??;

    let (mut one, other) = UnixStream::pair()?;
    drop(other);
    see("write to closed", one.write(b"x").await);

    let (one, other) = UnixDatagram::pair()?;
    for message in [&b"123456"[..], b"7"] {
        one.send(message).await?;
    }
    for _ in 0..2 {
        see("datagram", other.recv(buffer).await);
    }
    Ok(seen)
}

#[test]
fn socket_pairs_behave_like_real_ones() {
    let expected: &'static [String] = really(observe_pairs()).unwrap().leak();
    with_echo(move |_| async move {
        assert_eq!(observe_pairs().await?, expected);
        Ok(())
    })
    .seeds(0..2)
    .run();
}

#[test]
fn sockets_convert_between_this_crate_std_and_the_real_tokio() {
    let sim = with_echo(|_| async {
        let listener = std::net::TcpListener::bind("localhost:0")?;
        listener.set_nonblocking(true)?;
        let listener = wavetank_tokio::net::TcpListener::from_std(listener)?;
        let mut client = TcpStream::connect(listener.local_addr()?).await?;
        let mut server = listener.accept().await?.0.into_std()?;
        assert_eq!(server.read(&mut [0]).unwrap_err().kind(), ErrorKind::WouldBlock);
        server.try_clone()?.write_all(b"1")?;
        let mut server = TcpStream::from_std(server)?;
        assert_eq!(client.read_u8().await?, b'1');
        client.write_u8(2).await?;
        assert_eq!(server.read_u8().await?, 2);
        assert_eq!("server:7".to_socket_addrs()?.collect::<Vec<_>>(), ["10.0.0.1:7".parse()?]);
        assert!("elsewhere:7".to_socket_addrs().is_err());
        Ok(())
    });
    sim.seeds(0..2).run();
}

#[test]
fn keepalive_notices_a_host_without_power() {
    let sim = with_echo(|cluster| async move {
        let mut stream = wavetank_tokio::net::TcpStream::connect("server:7").await?;
        let keepalive = TcpKeepalive::new().with_time(ms(2_000)).with_interval(ms(1_000));
        SockRef::from(&stream).set_tcp_keepalive(&keepalive.with_retries(3))?;
        sleep(ms(10)).await;
        cluster.power_loss("server");
        let error = timeout(ms(10_000), stream.read_u8()).await?.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::TimedOut);
        Ok(())
    });
    sim.seeds(0..2).run();
}
