//! Clients that test nothing. Both modes compile this file.

use wavetank_tokio::net::TcpStream;
use wavetank_tokio::sim::Sim;

use crate::register::{Bug, client, server};
use crate::support::{assert_fails, ms};

fn short(sim: Sim) -> Sim {
    sim.seeds(0..2).duration(ms(500))
}

#[test]
fn client_that_does_nothing_is_no_pass() {
    assert_fails(short(server(Bug::None)).client(|_| async { Ok(()) }), &["no client has reached"]);
}

#[test]
fn client_that_ignores_a_wrong_port_is_no_pass() {
    let sim = short(server(Bug::None)).without_default_faults().client(|_| async {
        _ = TcpStream::connect("server:1").await;
        wavetank_tokio::time::sleep(ms(5)).await;
        Ok(())
    });
    assert_fails(sim, &["no client has reached"]);
}

#[test]
fn client_that_only_returns_errors_is_no_pass() {
    let sim = short(server(Bug::None)).client(|it| async move {
        client(it.clone()).await?;
        if it.after { Ok(()) } else { Err("the sum is wrong".into()) }
    });
    assert_fails(sim, &["an error in each of its runs", "the sum is wrong"]);
}

#[test]
fn client_that_forgets_to_complete_its_operations_gets_a_hint() {
    let sim = short(server(Bug::None)).set("settle", "1s").client(|it| async move {
        let _write = it.invoke_write("register", "1");
        Ok(TcpStream::connect("server:7000").await.map(drop)?)
    });
    assert_fails(sim, &["complete each with `ok`"]);
}

#[test]
fn client_that_is_slower_than_the_load_gets_a_hint() {
    let sim = short(server(Bug::None)).client(|it| async {
        wavetank_tokio::time::sleep(ms(2_000)).await;
        client(it).await
    });
    assert_fails(sim, &["a longer `Sim::duration`"]);
}
