//! Tests that are written for madsim, and create their own nodes.

use std::net::SocketAddr;

use madsim::net::Endpoint;
use madsim::runtime::Handle;
use madsim::time::{sleep, timeout};
use wavetank_tokio::madsim;
use wavetank_tokio::sim::Sim;

use crate::support::{assert_fails, ms, with_echo};

async fn echo(address: SocketAddr) {
    let endpoint = Endpoint::bind(address).await.unwrap();
    loop {
        let (_, from) = endpoint.recv_from(1, &mut [0]).await.unwrap();
        endpoint.send_to(from, 1, &[1]).await.unwrap();
    }
}

#[madsim::test]
async fn nodes_are_killed_paused_and_restarted() {
    // A host would have this address.
    let address: SocketAddr = "10.0.0.1:7".parse().unwrap();
    let handle = Handle::current();
    let server = handle.create_node().ip(address.ip()).init(move || echo(address)).build().id();
    let client = handle.create_node().ip([10, 0, 0, 2].into()).build();
    let is_answered = async || {
        sleep(ms(100)).await;
        let ask = async move {
            let endpoint = Endpoint::bind("0.0.0.0:0").await.unwrap();
            endpoint.send_to(address, 1, &[1]).await.unwrap();
            timeout(ms(100), endpoint.recv_from(1, &mut [0])).await.is_ok()
        };
        client.spawn(ask).await.unwrap()
    };
    assert!(is_answered().await);
    handle.kill(server);
    assert!(!is_answered().await);
    handle.restart(server);
    assert!(is_answered().await);
    handle.pause(server);
    assert!(!is_answered().await);
}

#[madsim::test]
async fn nodes_stop_with_the_test() -> std::io::Result<()> {
    Handle::current().create_node().build().spawn(async {
        sleep(ms(1)).await;
        panic!("the test is over")
    });
    Ok(())
}

#[madsim::test]
#[should_panic(expected = "simulation test failed")]
async fn attribute_runs_a_sim_and_not_madsim_alone() {
    panic!("a failure")
}

#[test]
fn panic_on_a_node_fails() {
    let sim = Sim::new().script(|_| async {
        Handle::current().create_node().build().spawn(async {
            println!("about to fail");
            panic!("wrong sum")
        });
        sleep(ms(10)).await;
        Ok(())
    });
    assert_fails(sim, &["a node of the test: wrong sum", "about to fail"]);
}

#[test]
fn node_beside_hosts_is_refused_because_no_fault_would_reach_it() {
    let sim = with_echo(|_| async {
        drop(Handle::current().create_node().build());
        Ok(())
    });
    assert_fails(sim, &["no fault would reach that node", "only a script"]);
}
