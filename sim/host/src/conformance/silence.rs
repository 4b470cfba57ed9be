//! Conformance cases for unresponsive peers. With a send timeout, a partition is detected in time,
//! and connecting works again as soon as it heals. A peer that is only slow or idle does not time
//! out. `n1` connects and `n2` listens. See `TCP_USER_TIMEOUT` in tcp(7), and accept(2).

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use tokio_real::sync::oneshot;

use super::net::{BULK, CLASS, Ends, PORT, connect, frame, number};
use super::{Bench, Outcome, PATIENCE, Reply, Said, ask, ensure};
use crate::{Listener, Style};

/// The timeout that the cases pass to `give_up_after`.
const BORNE: Duration = Duration::from_millis(500);

/// Listens on `n2`, and runs `work` there with the listener.
async fn listen<T: Send + 'static, F: Future<Output = Result<T, String>> + Send + 'static>(
    bench: &Arc<dyn Bench>,
    work: impl FnOnce(Listener) -> F + Send + 'static,
) -> Result<Reply<T>, String> {
    let far = bench.host("n2");
    let addr = bench.addr("n2", PORT);
    let (ready, listens) = oneshot::channel();
    let net = far.net();
    let reply = ask(&far, "the listening end", async move {
        let listener = net.listen(&addr).await.said("listen")?;
        let _ = ready.send(());
        work(listener).await
    });
    let listens = bench.host("n1").clock().within(PATIENCE, listens).await;
    ensure!(matches!(listens, Some(Ok(()))), "n2 did not start listening");
    Ok(reply)
}

pub(super) async fn a_reset_before_it_is_accepted_keeps_nobody_waiting(
    bench: Arc<dyn Bench>,
) -> Outcome {
    const RESET: u64 = 20;
    let (go, gone) = oneshot::channel::<()>();
    let far = listen(&bench, async |listener: Listener| {
        let _ = gone.await;
        for accepted in 0..=RESET {
            let conn =
                listener.accept().await.said("accept after earlier connections were reset")?;
            let (_tx, mut rx) = conn.split();
            if let Ok(Some(frame)) = rx.recv().await {
                return number(&frame);
            }
            ensure!(accepted < RESET, "the live connection was not accepted");
        }
        Err("unreachable".to_string())
    })
    .await?;
    let host = bench.host("n1");
    let net = host.net();
    let addr = bench.addr("n2", PORT);
    for _ in 0..RESET {
        let conn = net.dial(&addr, PATIENCE, Style::Stream).await.said("dial")?;
        conn.split().0.abort();
    }
    let (mut tx, _rx) = net.dial(&addr, PATIENCE, Style::Stream).await.said("dial")?.split();
    tx.send(CLASS, frame(7, 8)).await.said("send")?;
    let _ = go.send(());
    let found = far.get(&host.clock()).await?;
    ensure!(found == 7, "frame {found} arrived instead of 7");
    Ok(())
}

pub(super) async fn a_cut_is_noticed_and_over_once_it_heals(bench: Arc<dyn Bench>) -> Outcome {
    let Some(way) = bench.way(PORT) else { return Ok(()) };
    let far = listen(&bench, async |listener: Listener| {
        // Accept one connection before the partition, and one after it.
        for _ in 0..2 {
            let (mut tx, mut rx) = listener.accept().await.said("accept")?.split();
            let frame = rx.recv().await.said("recv")?;
            tx.send(CLASS, frame.unwrap_or_default()).await.said("echo")?;
            // Leak the connection, because a partitioned one may never close.
            std::mem::forget((tx, rx));
        }
        Ok(())
    })
    .await?;
    let host = bench.host("n1");
    let net = host.net();
    let clock = host.clock();
    let addr = way.addr();
    let (mut tx, mut rx) = net.dial(&addr, PATIENCE, Style::Stream).await.said("dial")?.split();
    tx.give_up_after(BORNE);
    tx.send(CLASS, frame(1, 8)).await.said("send")?;
    rx.recv().await.said("recv of the echo")?;
    way.cut(true);
    tx.send(CLASS, frame(2, 8)).await.said("send during the partition")?;
    let end = clock.within(PATIENCE, rx.recv()).await;
    let kind = end.map(|end| end.map(drop).map_err(|why| why.kind()));
    ensure!(kind == Some(Err(ErrorKind::TimedOut)), "recv during the partition returned {kind:?}");
    let dialled = net.dial(&addr, BORNE / 2, Style::Stream).await.map(drop);
    let kind = dialled.map_err(|why| why.kind());
    ensure!(kind == Err(ErrorKind::TimedOut), "connecting during the partition returned {kind:?}");
    way.cut(false);
    let again =
        net.dial(&addr, BORNE, Style::Stream).await.said("connect after the partition healed")?;
    let (mut tx, mut rx) = again.split();
    tx.send(CLASS, frame(3, 8)).await.said("send")?;
    let echo = clock.within(PATIENCE, rx.recv()).await;
    ensure!(matches!(echo, Some(Ok(Some(_)))), "recv after the partition healed returned {echo:?}");
    far.get(&clock).await
}

pub(super) async fn a_peer_that_reads_nothing_is_given_up(bench: Arc<dyn Bench>) -> Outcome {
    let (go, gone) = oneshot::channel::<()>();
    let waits = connect(&bench, Style::Stream, async |ends, _| {
        let _ = gone.await;
        drop(ends);
        Ok(())
    });
    let ((mut tx, mut rx), clock, far) = waits.await?;
    tx.give_up_after(BORNE);
    let fills = async {
        while tx.send(CLASS, frame(0, BULK)).await.is_ok() {}
        rx.recv().await.map(drop).map_err(|why| why.kind())
    };
    let end = clock.within(PATIENCE, fills).await;
    ensure!(
        end == Some(Err(ErrorKind::TimedOut)),
        "sending to a peer that never reads returned {end:?}"
    );
    let _ = go.send(());
    far.get(&clock).await
}

pub(super) async fn a_peer_at_leisure_is_not_given_up(bench: Arc<dyn Bench>) -> Outcome {
    let rests = connect(&bench, Style::Stream, async |(mut tx, mut rx): Ends, clock| {
        clock.sleep(BORNE * 3).await;
        let frame = rx.recv().await.said("recv")?;
        tx.send(CLASS, frame.unwrap_or_default()).await.said("respond")?;
        clock.sleep(BORNE * 3).await;
        ensure!(rx.recv().await.said("recv after being idle")?.is_some(), "the connection ended");
        Ok(())
    });
    let ((mut tx, mut rx), clock, far) = rests.await?;
    tx.give_up_after(BORNE);
    tx.send(CLASS, frame(1, 8)).await.said("send")?;
    let answer = clock.within(PATIENCE, rx.recv()).await;
    ensure!(matches!(answer, Some(Ok(Some(_)))), "recv of a delayed response returned {answer:?}");
    clock.sleep(BORNE * 2).await;
    tx.send(CLASS, frame(2, 8)).await.said("send after being idle")?;
    far.get(&clock).await
}
