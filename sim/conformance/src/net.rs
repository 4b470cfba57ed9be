//! Conformance cases for connections over healthy links: ordering, complete delivery, the send
//! window, and how the peer sees each kind of close. `n1` connects and `n2` listens. Partitions are
//! covered in `timeouts`.
//!
//! The cases follow TCP's behaviour, as far as both backends guarantee it.

use std::future::Future;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use host::{Chunks, Clock, DeliveryMode, IoClass, Receiver, Sender, TrySendError};
use tokio_real::sync::oneshot;

use super::{
    CaseResult, ConformanceEnv, ErrorContext, PendingTaskResult, WAIT_TIMEOUT, ensure,
    spawn_on_main_thread,
};

pub(super) const IO_CLASS: IoClass = IoClass("conformance");
pub(super) const PORT: u16 = 7000;
/// The frame size, in bytes, in cases that fill the send window.
pub(super) const BULK_FRAME_LEN: usize = 64 << 10;

/// The sending and receiving halves of one endpoint of a connection.
pub(super) type ConnHalves = (Sender, Receiver);

/// Connects `n1` to `n2`, which runs `work` on the accepted connection. Returns `n1`'s endpoint,
/// `n1`'s clock, and the pending result of `work`.
pub(super) async fn connect_and_spawn_peer<T, F>(
    env: &Arc<dyn ConformanceEnv>,
    mode: DeliveryMode,
    work: impl FnOnce(ConnHalves, Clock) -> F + Send + 'static,
) -> Result<(ConnHalves, Clock, PendingTaskResult<T>), String>
where
    T: Send + 'static,
    F: Future<Output = Result<T, String>> + Send + 'static,
{
    let remote = env.host("n2");
    let addr = env.addr("n2", PORT);
    let (ready, listening) = oneshot::channel();
    let net = remote.net();
    let clock = remote.clock();
    let listen_addr = addr.clone();
    let server = spawn_on_main_thread(&remote, "the listening end", async move {
        let listener = net.listen(&listen_addr).await.context("listen")?;
        let _ = ready.send(());
        let conn = listener.accept().await.context("accept")?;
        ensure!(!conn.peer().is_empty(), "the accepted connection has an empty peer name");
        work(conn.split(), clock).await
    });
    let local = env.host("n1");
    let listening = local.clock().timeout(WAIT_TIMEOUT, listening).await;
    ensure!(matches!(listening, Some(Ok(()))), "n2 did not start listening");
    let conn = local.net().dial(&addr, WAIT_TIMEOUT, mode).await.context("dial")?;
    Ok((conn.split(), local.clock(), server))
}

/// Builds a frame that can be identified and checked for corruption: its number, followed by bytes
/// derived from that number.
pub(super) fn numbered_frame(number: u64, len: usize) -> Chunks {
    let mut chunks = Chunks::from(number.to_le_bytes().to_vec());
    chunks.push(Bytes::from(vec![number as u8 ^ 0x5a; len.saturating_sub(8)]));
    chunks
}

pub(super) fn verify_numbered_frame(frame: &Chunks) -> Result<u64, String> {
    let bytes = frame.to_bytes();
    let Some(head) = bytes.first_chunk::<8>() else {
        return Err(format!("received a frame of {} bytes that was never sent", bytes.len()));
    };
    let number = u64::from_le_bytes(*head);
    let intact = bytes[8..].iter().all(|byte| *byte == number as u8 ^ 0x5a);
    ensure!(intact, "frame {number} is corrupt");
    Ok(number)
}

pub(super) async fn frames_arrive_once_and_in_order(env: Arc<dyn ConformanceEnv>) -> CaseResult {
    const FRAME_SIZES: [usize; 6] = [8, 100, 1 << 20, 9, 70_000, 8];
    let connecting = connect_and_spawn_peer(
        &env,
        DeliveryMode::Stream,
        async |(mut tx, mut rx): ConnHalves, _| {
            while let Some(frame) = rx.recv().await.context("recv")? {
                tx.send(IO_CLASS, frame).await.context("echo")?;
            }
            Ok(())
        },
    );
    let ((mut tx, mut rx), clock, echo) = connecting.await?;
    // Submit all sends before awaiting any. Frames must be sent in call order.
    let sends: Vec<_> = FRAME_SIZES
        .iter()
        .zip(1..)
        .map(|(len, n)| tx.send(IO_CLASS, numbered_frame(n, *len)))
        .collect();
    for send in sends {
        send.await.context("send")?;
    }
    tx.send(IO_CLASS, Chunks::new()).await.context("send of an empty frame")?;
    tx.close();
    for (len, expected) in FRAME_SIZES.iter().zip(1..) {
        let Some(frame) = rx.recv().await.context("recv")? else {
            return Err(format!("the stream ended before frame {expected}"));
        };
        let found = verify_numbered_frame(&frame)?;
        ensure!(found == expected, "frame {found} arrived instead of {expected}");
        ensure!(frame.len() == *len as u64, "frame {found} has {} bytes, not {len}", frame.len());
    }
    let empty = rx.recv().await.context("recv")?;
    ensure!(empty.as_ref().is_some_and(Chunks::is_empty), "the empty frame arrived as {empty:?}");
    let end = rx.recv().await.context("recv")?;
    ensure!(end.is_none(), "received a frame that was never sent");
    echo.wait(&clock).await
}

pub(super) async fn half_close_delivers_everything(env: Arc<dyn ConformanceEnv>) -> CaseResult {
    let connecting = connect_and_spawn_peer(
        &env,
        DeliveryMode::Stream,
        async |(mut tx, mut rx): ConnHalves, clock| {
            let mut seen = Vec::new();
            loop {
                let next = clock.timeout(WAIT_TIMEOUT, rx.recv()).await;
                let Some(next) = next else {
                    return Err("the half-close never arrives".to_string());
                };
                match next.context("recv up to the half-close")? {
                    Some(frame) => seen.push(verify_numbered_frame(&frame)?),
                    None => break,
                }
            }
            ensure!(seen == [1, 2, 3], "before the half-close {seen:?} arrived instead of 1, 2, 3");
            // The other direction is still open.
            tx.send(IO_CLASS, numbered_frame(4, 50_000))
                .await
                .context("respond after the peer's half-close")?;
            tx.send(IO_CLASS, numbered_frame(5, 8))
                .await
                .context("respond after the peer's half-close")?;
            Ok(())
        },
    );
    let ((mut tx, mut rx), clock, server) = connecting.await?;
    for n in 1..=3 {
        tx.send(IO_CLASS, numbered_frame(n, 200_000)).await.context("send")?;
    }
    tx.close();
    server.wait(&clock).await?;
    let mut seen = Vec::new();
    while let Some(frame) = rx.recv().await.context("recv after the local half-close")? {
        seen.push(verify_numbered_frame(&frame)?);
    }
    ensure!(seen == [4, 5], "after the half-close {seen:?} came back instead of 4, 5");
    Ok(())
}

pub(super) async fn abort_is_seen_as_a_reset(env: Arc<dyn ConformanceEnv>) -> CaseResult {
    let connecting = connect_and_spawn_peer(
        &env,
        DeliveryMode::Stream,
        async |(mut tx, mut rx): ConnHalves, clock: Clock| {
            rx.recv().await.context("recv before the abort")?;
            tx.send(IO_CLASS, numbered_frame(2, 8)).await.context("respond")?;
            let after = clock.timeout(WAIT_TIMEOUT, rx.recv()).await;
            let Some(after) = after else { return Err("the abort never arrives".to_string()) };
            let kind = after.map_err(|why| why.kind());
            ensure!(
                matches!(kind, Err(ErrorKind::ConnectionReset)),
                "recv after the abort returned {kind:?}"
            );
            for _ in 0..100 {
                if tx.send(IO_CLASS, numbered_frame(3, 8)).await.is_err() {
                    return Ok(());
                }
                clock.sleep(Duration::from_millis(5)).await;
            }
            Err("sends on a reset connection keep succeeding".to_string())
        },
    );
    let ((mut tx, mut rx), clock, server) = connecting.await?;
    tx.send(IO_CLASS, numbered_frame(1, 8)).await.context("send")?;
    rx.recv().await.context("recv of the response")?;
    tx.abort();
    server.wait(&clock).await?;
    let local_recv = clock.timeout(WAIT_TIMEOUT, rx.recv()).await;
    ensure!(
        matches!(local_recv, Some(Err(_))),
        "recv on the aborting side returned {local_recv:?}"
    );
    Ok(())
}

pub(super) async fn full_window_blocks_senders(env: Arc<dyn ConformanceEnv>) -> CaseResult {
    const MAX_FRAMES: u64 = 4096;
    let (start_tx, start_rx) = oneshot::channel::<()>();
    let connecting =
        connect_and_spawn_peer(&env, DeliveryMode::Stream, async |(_tx, mut rx): ConnHalves, _| {
            let _ = start_rx.await;
            let mut expected = 0;
            while let Some(frame) = rx.recv().await.context("recv")? {
                let found = verify_numbered_frame(&frame)?;
                ensure!(found == expected, "frame {found} arrived instead of {expected}");
                expected += 1;
            }
            Ok(expected)
        });
    let ((mut tx, _rx), clock, server) = connecting.await?;
    let mut sent = 0;
    let mut waiting = loop {
        ensure!(
            sent < MAX_FRAMES,
            "{sent} frames of {BULK_FRAME_LEN} bytes were sent to a peer that is not reading"
        );
        let mut send = Box::pin(tx.send(IO_CLASS, numbered_frame(sent, BULK_FRAME_LEN)));
        match clock.timeout(Duration::from_millis(100), send.as_mut()).await {
            Some(done) => done.context("send")?,
            None => break send,
        }
        sent += 1;
    };
    sent += 1;
    let full = tx.try_send(IO_CLASS, numbered_frame(u64::MAX, BULK_FRAME_LEN));
    ensure!(full == Err(TrySendError::Full), "try_send with a full window returned {full:?}");
    let _ = start_tx.send(());
    let waited = clock.timeout(WAIT_TIMEOUT, waiting.as_mut()).await;
    ensure!(
        matches!(waited, Some(Ok(()))),
        "after the peer started reading, the blocked send returned {waited:?}"
    );
    // The window eventually has space again.
    for _ in 0..1000 {
        match tx.try_send(IO_CLASS, numbered_frame(sent, BULK_FRAME_LEN)) {
            Ok(()) => {
                sent += 1;
                break;
            }
            Err(TrySendError::Full) => clock.sleep(Duration::from_millis(5)).await,
            Err(TrySendError::Closed) => {
                return Err("the connection closed unexpectedly".to_string());
            }
        }
    }
    tx.close();
    let arrived = server.wait(&clock).await?;
    ensure!(arrived == sent, "{arrived} of {sent} frames arrived");
    Ok(())
}

pub(super) async fn dropped_recv_loses_no_frames(env: Arc<dyn ConformanceEnv>) -> CaseResult {
    const DATAGRAM_COUNT: u64 = 30;
    let connecting = connect_and_spawn_peer(
        &env,
        DeliveryMode::Stream,
        async |(mut tx, _rx): ConnHalves, clock: Clock| {
            for n in 0..DATAGRAM_COUNT {
                tx.send(IO_CLASS, numbered_frame(n, 300_000)).await.context("send")?;
                clock.sleep(Duration::from_micros(300)).await;
            }
            Ok(())
        },
    );
    let ((_tx, mut rx), clock, server) = connecting.await?;
    let mut expected = 0;
    let deadline = clock.now() + WAIT_TIMEOUT;
    loop {
        match clock.timeout(Duration::from_micros(50), rx.recv()).await {
            None => ensure!(clock.now() < deadline, "timed out waiting for frame {expected}"),
            Some(next) => match next.context("recv")? {
                Some(frame) => {
                    let found = verify_numbered_frame(&frame)?;
                    ensure!(found == expected, "frame {found} arrived instead of {expected}");
                    expected += 1;
                }
                None => break,
            },
        }
    }
    ensure!(expected == DATAGRAM_COUNT, "{expected} of {DATAGRAM_COUNT} frames arrived");
    server.wait(&clock).await
}

pub(super) async fn connect_without_listener_fails_in_time(
    env: Arc<dyn ConformanceEnv>,
) -> CaseResult {
    let host = env.host("n1");
    let net = host.net();
    let clock = host.clock();
    let limit = Duration::from_millis(500);
    for addr in [env.dead_addr(), env.addr("n2", 7999)] {
        let connected =
            clock.timeout(limit * 4, net.dial(&addr, limit, DeliveryMode::Stream)).await;
        let Some(connected) = connected else {
            return Err(format!("connecting to {addr} with a timeout of {limit:?} did not return"));
        };
        let kind = connected.map(drop).map_err(|why| why.kind());
        let acceptable = [Err(ErrorKind::ConnectionRefused), Err(ErrorKind::TimedOut)];
        ensure!(
            acceptable.contains(&kind),
            "connecting to {addr}, which has no listener, returned {kind:?}"
        );
    }
    // A running host without a listener must refuse the connection.
    let refused = net.dial(&env.addr("n2", 7999), WAIT_TIMEOUT, DeliveryMode::Stream).await;
    let kind = refused.map(drop).map_err(|why| why.kind());
    ensure!(
        kind == Err(ErrorKind::ConnectionRefused),
        "connecting to a running host without a listener returned {kind:?}"
    );
    Ok(())
}

pub(super) async fn address_has_at_most_one_listener(env: Arc<dyn ConformanceEnv>) -> CaseResult {
    let host = env.host("n1");
    let addr = env.addr("n1", PORT);
    let net = host.net();
    let clock = host.clock();
    let first = net.listen(&addr).await.context("listen")?;
    let second = net.listen(&addr).await.map(drop).map_err(|why| why.kind());
    ensure!(second == Err(ErrorKind::AddrInUse), "a second listen returned {second:?}");
    drop(first);
    for _ in 0..100 {
        if net.listen(&addr).await.is_ok() {
            return Ok(());
        }
        clock.sleep(Duration::from_millis(5)).await;
    }
    Err("the address is still in use after its listener was dropped".to_string())
}

pub(super) async fn datagrams_are_intact_and_never_block(
    env: Arc<dyn ConformanceEnv>,
) -> CaseResult {
    const DATAGRAM_COUNT: u64 = 600;
    let (start_tx, start_rx) = oneshot::channel::<()>();
    let connecting = connect_and_spawn_peer(
        &env,
        DeliveryMode::Datagram,
        async |(_tx, mut rx): ConnHalves, clock: Clock| {
            let _ = start_rx.await;
            let mut seen = vec![false; DATAGRAM_COUNT as usize];
            let idle_timeout = Duration::from_secs(1);
            while let Some(Ok(Some(frame))) = clock.timeout(idle_timeout, rx.recv()).await {
                let number = verify_numbered_frame(&frame)?;
                ensure!(number < DATAGRAM_COUNT, "datagram {number} was never sent");
                ensure!(
                    frame.len() == BULK_FRAME_LEN as u64,
                    "datagram {number} has {} bytes",
                    frame.len()
                );
                let twice = std::mem::replace(&mut seen[number as usize], true);
                ensure!(!twice, "datagram {number} was sent once and arrived twice");
            }
            Ok(seen.into_iter().filter(|seen| *seen).count())
        },
    );
    let ((mut tx, _rx), clock, server) = connecting.await?;
    for n in 0..DATAGRAM_COUNT {
        // The receiver is not reading yet, so the window soon fills up.
        let sent =
            clock.timeout(WAIT_TIMEOUT, tx.send(IO_CLASS, numbered_frame(n, BULK_FRAME_LEN))).await;
        let Some(sent) = sent else { return Err(format!("sending datagram {n} blocked")) };
        sent.context("send of a datagram")?;
    }
    let _ = start_tx.send(());
    tx.close();
    let arrived = server.wait(&clock).await?;
    ensure!(arrived > 0, "none of {DATAGRAM_COUNT} datagrams arrived over a healthy link");
    Ok(())
}
