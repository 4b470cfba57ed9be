//! Conformance cases for unresponsive peers. With a send timeout, a partition is detected in time,
//! and connecting works again as soon as it heals. A peer that is only slow or idle does not time
//! out. `n1` connects and `n2` listens. See `TCP_USER_TIMEOUT` in tcp(7), and accept(2).

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use host::{DeliveryMode, Listener};
use tokio_real::sync::oneshot;

use super::net::{
    BULK_FRAME_LEN, ConnHalves, IO_CLASS, PORT, connect_and_spawn_peer, numbered_frame,
    verify_numbered_frame,
};
use super::{
    CaseResult, ConformanceEnv, ErrorContext, PendingTaskResult, WAIT_TIMEOUT, ensure,
    spawn_on_main_thread,
};

/// The timeout that the cases pass to `give_up_after`.
const SEND_TIMEOUT: Duration = Duration::from_millis(500);

/// Listens on `n2`, and runs `work` there with the listener.
async fn spawn_listener<
    T: Send + 'static,
    F: Future<Output = Result<T, String>> + Send + 'static,
>(
    env: &Arc<dyn ConformanceEnv>,
    work: impl FnOnce(Listener) -> F + Send + 'static,
) -> Result<PendingTaskResult<T>, String> {
    let remote = env.host("n2");
    let addr = env.addr("n2", PORT);
    let (ready, listening) = oneshot::channel();
    let net = remote.net();
    let server = spawn_on_main_thread(&remote, "the listening end", async move {
        let listener = net.listen(&addr).await.context("listen")?;
        let _ = ready.send(());
        work(listener).await
    });
    let listening = env.host("n1").clock().timeout(WAIT_TIMEOUT, listening).await;
    ensure!(matches!(listening, Some(Ok(()))), "n2 did not start listening");
    Ok(server)
}

pub(super) async fn reset_before_accept_does_not_block_later_connections(
    env: Arc<dyn ConformanceEnv>,
) -> CaseResult {
    const RESET_COUNT: u64 = 20;
    let (start_tx, start_rx) = oneshot::channel::<()>();
    let server = spawn_listener(&env, async |listener: Listener| {
        let _ = start_rx.await;
        for accepted in 0..=RESET_COUNT {
            let conn =
                listener.accept().await.context("accept after earlier connections were reset")?;
            let (_tx, mut rx) = conn.split();
            if let Ok(Some(frame)) = rx.recv().await {
                return verify_numbered_frame(&frame);
            }
            ensure!(accepted < RESET_COUNT, "the live connection was not accepted");
        }
        Err("unreachable".to_string())
    })
    .await?;
    let host = env.host("n1");
    let net = host.net();
    let addr = env.addr("n2", PORT);
    for _ in 0..RESET_COUNT {
        let conn = net.dial(&addr, WAIT_TIMEOUT, DeliveryMode::Stream).await.context("dial")?;
        conn.split().0.abort();
    }
    let (mut tx, _rx) =
        net.dial(&addr, WAIT_TIMEOUT, DeliveryMode::Stream).await.context("dial")?.split();
    tx.send(IO_CLASS, numbered_frame(7, 8)).await.context("send")?;
    let _ = start_tx.send(());
    let found = server.wait(&host.clock()).await?;
    ensure!(found == 7, "frame {found} arrived instead of 7");
    Ok(())
}

pub(super) async fn partition_is_detected_and_reconnect_works_after_heal(
    env: Arc<dyn ConformanceEnv>,
) -> CaseResult {
    let Some(link) = env.way(PORT) else { return Ok(()) };
    let server = spawn_listener(&env, async |listener: Listener| {
        // Accept one connection before the partition, and one after it.
        for _ in 0..2 {
            let (mut tx, mut rx) = listener.accept().await.context("accept")?.split();
            let frame = rx.recv().await.context("recv")?;
            tx.send(IO_CLASS, frame.unwrap_or_default()).await.context("echo")?;
            // Leak the connection, because a partitioned one may never close.
            std::mem::forget((tx, rx));
        }
        Ok(())
    })
    .await?;
    let host = env.host("n1");
    let net = host.net();
    let clock = host.clock();
    let addr = link.addr();
    let (mut tx, mut rx) =
        net.dial(&addr, WAIT_TIMEOUT, DeliveryMode::Stream).await.context("dial")?.split();
    tx.give_up_after(SEND_TIMEOUT);
    tx.send(IO_CLASS, numbered_frame(1, 8)).await.context("send")?;
    rx.recv().await.context("recv of the echo")?;
    link.cut(true);
    tx.send(IO_CLASS, numbered_frame(2, 8)).await.context("send during the partition")?;
    let end = clock.timeout(WAIT_TIMEOUT, rx.recv()).await;
    let kind = end.map(|end| end.map(drop).map_err(|why| why.kind()));
    ensure!(kind == Some(Err(ErrorKind::TimedOut)), "recv during the partition returned {kind:?}");
    let connected = net.dial(&addr, SEND_TIMEOUT / 2, DeliveryMode::Stream).await.map(drop);
    let kind = connected.map_err(|why| why.kind());
    ensure!(kind == Err(ErrorKind::TimedOut), "connecting during the partition returned {kind:?}");
    link.cut(false);
    let reconnected = net
        .dial(&addr, SEND_TIMEOUT, DeliveryMode::Stream)
        .await
        .context("connect after the partition healed")?;
    let (mut tx, mut rx) = reconnected.split();
    tx.send(IO_CLASS, numbered_frame(3, 8)).await.context("send")?;
    let echo = clock.timeout(WAIT_TIMEOUT, rx.recv()).await;
    ensure!(matches!(echo, Some(Ok(Some(_)))), "recv after the partition healed returned {echo:?}");
    server.wait(&clock).await
}

pub(super) async fn peer_that_never_reads_times_out(env: Arc<dyn ConformanceEnv>) -> CaseResult {
    let (start_tx, start_rx) = oneshot::channel::<()>();
    let connecting = connect_and_spawn_peer(&env, DeliveryMode::Stream, async |halves, _| {
        let _ = start_rx.await;
        drop(halves);
        Ok(())
    });
    let ((mut tx, mut rx), clock, server) = connecting.await?;
    tx.give_up_after(SEND_TIMEOUT);
    let fill_window = async {
        while tx.send(IO_CLASS, numbered_frame(0, BULK_FRAME_LEN)).await.is_ok() {}
        rx.recv().await.map(drop).map_err(|why| why.kind())
    };
    let end = clock.timeout(WAIT_TIMEOUT, fill_window).await;
    ensure!(
        end == Some(Err(ErrorKind::TimedOut)),
        "sending to a peer that never reads returned {end:?}"
    );
    let _ = start_tx.send(());
    server.wait(&clock).await
}

pub(super) async fn idle_peer_does_not_time_out(env: Arc<dyn ConformanceEnv>) -> CaseResult {
    let connecting = connect_and_spawn_peer(
        &env,
        DeliveryMode::Stream,
        async |(mut tx, mut rx): ConnHalves, clock| {
            clock.sleep(SEND_TIMEOUT * 3).await;
            let frame = rx.recv().await.context("recv")?;
            tx.send(IO_CLASS, frame.unwrap_or_default()).await.context("respond")?;
            clock.sleep(SEND_TIMEOUT * 3).await;
            ensure!(
                rx.recv().await.context("recv after being idle")?.is_some(),
                "the connection ended"
            );
            Ok(())
        },
    );
    let ((mut tx, mut rx), clock, server) = connecting.await?;
    tx.give_up_after(SEND_TIMEOUT);
    tx.send(IO_CLASS, numbered_frame(1, 8)).await.context("send")?;
    let response = clock.timeout(WAIT_TIMEOUT, rx.recv()).await;
    ensure!(
        matches!(response, Some(Ok(Some(_)))),
        "recv of a delayed response returned {response:?}"
    );
    clock.sleep(SEND_TIMEOUT * 2).await;
    tx.send(IO_CLASS, numbered_frame(2, 8)).await.context("send after being idle")?;
    server.wait(&clock).await
}
