//! The faults and the results of scripts.

use std::io::ErrorKind;

use wavetank_tokio::io::AsyncReadExt;
use wavetank_tokio::net::TcpStream;
use wavetank_tokio::sim::Fault;
use wavetank_tokio::time::{sleep, timeout};

use crate::register::{Bug, client, server, write};
use crate::support::{assert_fails, ms, ping, with_echo};

#[test]
fn crash_closes_connections_and_power_loss_is_silent() {
    with_echo(|cluster| async move {
        let mut stream = TcpStream::connect("server:7").await?;
        ping(&mut stream).await?;
        cluster.crash("server");
        assert_eq!(stream.read(&mut [0]).await?, 0);
        cluster.heal();
        sleep(ms(1_000)).await;
        let refused = TcpStream::connect("server:7").await.unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::ConnectionRefused);

        cluster.restart("server").await;
        let mut stream = TcpStream::connect("n1:7").await?;
        cluster.power_loss("server");
        assert!(timeout(ms(60_000), stream.read_u8()).await.is_err());
        cluster.restart("server").await;
        assert_eq!(ping(&mut stream).await.unwrap_err().kind(), ErrorKind::ConnectionReset);
        Ok(())
    })
    .run();
}

#[test]
fn partition_and_pause_delay_a_stream_until_they_end() {
    with_echo(|cluster| async move {
        let mut stream = TcpStream::connect("server:7").await?;
        cluster.partition("script", "server");
        assert!(ping(&mut stream).await.is_err());
        cluster.heal();
        stream.read_u8().await?;

        cluster.fault(Fault::pause().on("server").lasts(ms(150)));
        assert!(ping(&mut stream).await.is_err());
        timeout(ms(100), stream.read_u8()).await??;
        Ok(())
    })
    .run();
}

#[test]
fn fault_with_several_actions_runs_them_all() {
    thread_local!(static BOOTS: std::cell::Cell<u64> = const { std::cell::Cell::new(0) });
    let sim = with_echo(|cluster| async move {
        cluster.fault(Fault::new("crash_loop").on("counter"));
        sleep(ms(20_000)).await;
        assert!(BOOTS.get() > 2);
        Ok(())
    });
    sim.host("counter", |_| {
        BOOTS.set(BOOTS.get() + 1);
        async {
            loop {
                sleep(ms(1_000)).await
            }
        }
    })
    .run();
}

#[test]
fn script_may_expect_all_of_its_writes_to_fail() {
    let sim = server(Bug::None).script(|cluster| async move {
        cluster.fault(Fault::new("write_error").on("server").set("share", "100%"));
        assert!(write(&cluster, &mut TcpStream::connect("server:7000").await?).await.is_err());
        Ok(())
    });
    sim.run();
}

#[test]
fn script_fails_by_error_by_panic_and_by_hanging() {
    let error = with_echo(|_| async { Ok(TcpStream::connect("server:8").await.map(drop)?) });
    assert_fails(error, &["Connection refused", "scripts.rs", "`Sim::setup`"]);
    assert_fails(with_echo(|_| async { panic!("wrong sum") }), &["wrong sum", "scripts.rs"]);
    assert_fails(with_echo(|_| std::future::pending()), &["has not finished"]);
    let typo = with_echo(|cluster| async move {
        cluster.crash("sever");
        Ok(())
    });
    assert_fails(typo, &["`sever`", "`server`", "scripts.rs"]);
}

#[test]
fn fault_outlasts_its_script_while_clients_run() {
    // The second one starts after the clients' own duration.
    for (start, fault) in [(500, Fault::pause()), (7_000, Fault::pause().lasts(ms(1_000)))] {
        let sim = with_echo(move |cluster| {
            let fault = fault.clone();
            async move {
                sleep(ms(start)).await;
                cluster.fault(fault.on("server"));
                Ok(())
            }
        });
        let sim = sim.client(|_| async {
            ping(&mut TcpStream::connect("server:7").await?).await.expect("the server is paused");
            Ok(())
        });
        assert_fails(sim, &["the server is paused"]);
    }
}

#[test]
fn host_that_a_script_leaves_down_restarts_after_the_load() {
    let sim = server(Bug::None).client(client).script(|cluster| async move {
        sleep(ms(1_000)).await;
        cluster.power_loss("server");
        Ok(())
    });
    sim.script(|_| async { Ok(()) }).run();
}
