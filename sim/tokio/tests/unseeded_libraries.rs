//! Libraries whose results depend on addresses and statics replay, in one process and in the next.

#![cfg(madsim)]

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::hash::BuildHasher;
use std::process::Command;
use std::sync::Mutex;
use std::time::Duration;

use uuid::Uuid;
use wavetank_tokio::io::{AsyncReadExt, AsyncWriteExt};
use wavetank_tokio::net::{TcpListener, TcpStream};
use wavetank_tokio::sim::{Fault, Result, Sim, true_time};

fn order<S: BuildHasher + Default>() -> Vec<u8> {
    (0..20).collect::<HashSet<u8, S>>().into_iter().collect()
}

/// Replies with a new UUID, and with the orders of two sets that have the hashers of hashbrown.
async fn serve() -> Result {
    let listener = TcpListener::bind("0.0.0.0:7").await?;
    loop {
        let old = order::<foldhash_0_1::fast::RandomState>();
        let new = order::<foldhash::fast::RandomState>();
        let mut stream = listener.accept().await?.0;
        stream.write_all(&[&Uuid::now_v7().as_bytes()[..], &old, &new].concat()).await?;
    }
}

async fn ask(host: &str) -> std::io::Result<Vec<u8>> {
    let mut reply = Vec::new();
    TcpStream::connect(format!("{host}:7")).await?.read_to_end(&mut reply).await?;
    Ok(reply)
}

/// Prints the reply in each of three seeds, which all runs of that seed must agree on.
#[test]
#[ignore = "a fixture"]
fn fixture() {
    // The time of the reply tells the seeds apart.
    static REPLIES: Mutex<BTreeMap<Duration, BTreeSet<Vec<u8>>>> = Mutex::new(BTreeMap::new());
    let sim = Sim::new().hosts(1, |_| serve()).seeds(0..3).set("check.final_fault", "none");
    sim.script(|_| async {
        let reply = ask("n1").await?;
        REPLIES.lock().unwrap().entry(true_time()).or_default().insert(reply);
        Ok(())
    })
    .run();
    for replies in REPLIES.lock().unwrap().values() {
        assert_eq!(replies.len(), 1);
        println!("reply {replies:?}");
    }
}

#[test]
fn seed_gives_the_same_order_and_uuid_in_each_process() {
    let replies = || {
        let mut test = Command::new(std::env::current_exe().unwrap());
        test.args(["--ignored", "--nocapture", "fixture"])
            .env("MADSIM_TEST_CHECK_DETERMINISM", "1");
        let output = test.output().unwrap();
        assert!(output.status.success(), "{output:?}");
        let text = String::from_utf8(output.stdout).unwrap();
        Vec::from_iter(
            text.lines().filter_map(|line| Some(line.split_once("reply ")?.1.to_string())),
        )
    };
    let first = replies();
    assert!(first.len() >= 3, "{first:?}");
    assert_eq!(first, replies());
    let orders = BTreeSet::from_iter(first.iter().map(|reply| &reply[reply.len() - 50..]));
    assert!(orders.len() >= 3, "seeds must vary the order: {first:?}");
}

#[test]
fn uuids_of_two_hosts_are_not_ordered_by_a_shared_counter() {
    let sim = Sim::new().hosts(2, |_| serve()).seeds(0..2).set("check.final_fault", "none");
    sim.script(|cluster| async move {
        cluster
            .fault(Fault::new("clock_step").on("n1").set("by", "60s").set("direction", "forwards"));
        let earlier = ask("n1").await?;
        assert!(ask("n2").await?[..16] < earlier[..16]);
        Ok(())
    })
    .run();
}
