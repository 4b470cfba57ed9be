//! A reset that is lost on a cut link must not leave its connection half-open for ever: whoever goes on
//! sending is told again, by whatever arrives next at the end that is no more. A node that aborts while the
//! way back is cut, and a peer that hears of it once the way is whole.
//! Left out: who gives up by himself, which takes seconds (`link_half_open`).

use std::time::Duration;

use host::{Addr, Class, Host, Style};

use super::{act, told};

const TALK: Class = Class("talk");

/// Cuts or heals the way from the second host to the first.
fn way_back(whole: bool) {
    act(|w| {
        if whole {
            w.network.heal(&mut w.env, (1, 0), 0)
        } else {
            w.network.cut(&mut w.env, (1, 0), 0)
        }
    });
}

async fn listen(host: &Host, at: &Addr) -> std::io::Result<()> {
    let listener = host.net().listen(at).await?;
    let (tx, mut rx) = listener.accept().await?.split();
    rx.recv().await?;
    way_back(false);
    tx.abort();
    host.clock().sleep(Duration::from_millis(100)).await;
    way_back(true);
    std::future::pending().await
}

/// How long a sender that goes on and on takes to learn that nobody listens any more.
async fn talk(host: &Host, to: &Addr) -> std::io::Result<Duration> {
    let conn = host.net().dial(to, Duration::from_secs(1), Style::Stream).await?;
    let (mut tx, _rx) = conn.split();
    let from = host.clock().now();
    while tx.send(TALK, vec![7; 10].into()).await.is_ok() {
        host.clock().sleep(Duration::from_millis(5)).await;
    }
    Ok(host.clock().now().since(from))
}

#[test]
fn a_lost_reset_is_sent_again() {
    let took = told(("1s", 2, 3, ""), |host: Host, told| async move {
        let second = Addr("n2:7000".to_string());
        if host.name() == "n2" {
            return listen(&host, &second).await;
        }
        host.clock().sleep(Duration::from_millis(50)).await;
        let took = talk(&host, &second).await?;
        told.lock().unwrap().push(took);
        std::future::pending().await
    });
    let took = *took.first().expect("the sender was told");
    let least = Duration::from_millis(100);
    let most = Duration::from_millis(150);
    assert!(took >= least && took <= most, "{took:?}");
}
