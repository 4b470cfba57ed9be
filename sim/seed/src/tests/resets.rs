//! A TCP reset that is lost in a partition must not leave the connection half-open forever. The
//! next message that reaches the closed end causes another reset. Here a node aborts a connection
//! while the return path is partitioned, and its peer gets the reset after the path heals.
//!
//! Not tested here: the sender's own timeout, which takes seconds (`link_half_open`).

use std::time::Duration;

use host::{Addr, DeliveryMode, Host, IoClass};

use super::{run_and_collect_reports, with_world};

const MESSAGE_CLASS: IoClass = IoClass("talk");

/// Heals or partitions the link from the second host to the first.
fn set_return_path_connected(connected: bool) {
    with_world(|w| {
        if connected {
            w.network.heal_link(&mut w.env, (1, 0), 0)
        } else {
            w.network.cut_link(&mut w.env, (1, 0), 0)
        }
    });
}

async fn accept_and_abort(host: &Host, at: &Addr) -> std::io::Result<()> {
    let listener = host.net().listen(at).await?;
    let (tx, mut rx) = listener.accept().await?.split();
    rx.recv().await?;
    set_return_path_connected(false);
    tx.abort();
    host.clock().sleep(Duration::from_millis(100)).await;
    set_return_path_connected(true);
    std::future::pending().await
}

/// Sends repeatedly, and returns the time until a send fails.
async fn send_until_error(host: &Host, to: &Addr) -> std::io::Result<Duration> {
    let conn = host.net().dial(to, Duration::from_secs(1), DeliveryMode::Stream).await?;
    let (mut tx, _rx) = conn.split();
    let from = host.clock().now();
    while tx.send(MESSAGE_CLASS, vec![7; 10].into()).await.is_ok() {
        host.clock().sleep(Duration::from_millis(5)).await;
    }
    Ok(host.clock().now().since(from))
}

#[test]
fn lost_reset_is_sent_again() {
    let elapsed = run_and_collect_reports(("1s", 2, 3, ""), |host: Host, reports| async move {
        let second = Addr("n2:7000".to_string());
        if host.name() == "n2" {
            return accept_and_abort(&host, &second).await;
        }
        host.clock().sleep(Duration::from_millis(50)).await;
        let elapsed = send_until_error(&host, &second).await?;
        reports.lock().unwrap().push(elapsed);
        std::future::pending().await
    });
    let elapsed = *elapsed.first().expect("the sender received the reset");
    let min = Duration::from_millis(100);
    let max = Duration::from_millis(150);
    assert!(elapsed >= min && elapsed <= max, "{elapsed:?}");
}
