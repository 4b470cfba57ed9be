//! Clients under random faults: correct code passes, and bugs and empty tests do not.

use std::sync::atomic::{AtomicU64, Ordering};

use wavetank_tokio::io::{AsyncReadExt, AsyncWriteExt};
use wavetank_tokio::net::{TcpListener, TcpStream};
use wavetank_tokio::sim::{Fault, Sim};
use wavetank_tokio::time::sleep;

use crate::register::{Bug, client, read, server, write};
use crate::support::{assert_fails, ms};

#[test]
#[ignore = "slow tier"]
fn correct_server_passes() {
    server(Bug::None).clients(2, client).run();
}

#[test]
fn lost_rename_is_found_explained_and_shrunk() {
    let expected =
        ["power loss on n1", "rename", "MADSIM_TEST_SEED=", "smallest", "WAVETANK_PLAN="];
    assert_fails(server(Bug::NoDirectorySync).client(client), &expected);
}

#[test]
fn stale_read_is_found_unless_it_is_allowed() {
    let sim = || server(Bug::CachedRead).client(client).seeds(0..5);
    assert_fails(sim(), &["linearizable"]);
    sim().set("check.allow_stale_reads", true).run();
}

#[test]
#[ignore = "slow tier"]
fn stuck_server_is_found() {
    for bug in [Bug::LeftoverFile, Bug::LeakedLock] {
        assert_fails(
            server(bug).clients(2, client),
            &["service_recovers", "had no write acknowledged"],
        );
    }
}

#[test]
#[ignore = "slow tier"]
fn client_that_ignores_errors_does_not_hide_a_stuck_server() {
    let sim = server(Bug::LeftoverFile).client(|it| async { client(it).await.or(Ok(())) });
    assert_fails(sim, &["service_recovers"]);
}

#[test]
#[ignore = "slow tier"]
fn added_fault_is_injected() {
    let sim = || server(Bug::LeftoverFile).client(client).without_default_faults().seeds(0..3);
    sim().run();
    let crash = Fault::crash().on("server").after_event("syncing", 4);
    assert_fails(sim().fault(crash), &["service_recovers"]);
}

#[test]
#[ignore = "slow tier"]
fn client_that_overwrites_before_it_reads_back_is_a_mistake() {
    let sim = server(Bug::NoDirectorySync).without_default_faults().client(|client| async move {
        let mut stream = TcpStream::connect("server:7000").await?;
        write(&client, &mut stream).await?;
        read(&client, &mut stream).await
    });
    assert_fails(sim, &["never read back"]);
}

#[test]
fn unreachable_server_is_a_mistake_that_names_its_address() {
    let serve = |_| async { TcpListener::bind("127.0.0.1:7000").await?.accept().await };
    let expected = ["no client succeeded", "Connection refused", "127.0.0.1:7000 (loopback"];
    assert_fails(Sim::new().host("server", serve).client(client), &expected);
}

#[test]
fn invalid_tests_name_their_mistake() {
    assert_fails(Sim::new().client(client), &["no host"]);
    assert_fails(server(Bug::None), &["checks nothing"]);
    let valid = || server(Bug::None).client(client);
    assert_fails(valid().host("server", |_| async {}), &["cannot be called `server`"]);
    assert_fails(valid().set("setle", "1s"), &["settle"]);
    for (key, value) in [("profile.disk", "1"), ("fault.0.on", "n1"), ("check.always", "[a")] {
        assert_fails(valid().set(key, value), &[&format!("failed {key}: ")]);
    }
    assert_fails(
        valid().set("check.always", "['linearisable']"),
        &["failed check.always: ", "linearisable"],
    );
    assert_fails(valid().fault(Fault::crash().set("chance", "it's \"x")), &[".chance: `it's \"x`"]);
    assert_fails(valid().fault(Fault::new("crsh")), &["crash"]);
    assert_fails(valid().set("check.never_printed", "stored"), &["cannot see"]);
    let holds = || Fault::new("thread_holds").on("server");
    assert_fails(valid().fault(holds()), &["`thread_holds` cannot apply", "feature `sim`"]);
    let scripted = server(Bug::None).script(move |cluster| async move {
        cluster.fault(holds());
        Ok(())
    });
    assert_fails(scripted, &["`thread_holds` cannot apply"]);
    let late = Fault::crash().at(ms(60_000));
    assert_fails(
        valid().fault(Fault::pause()).fault(late).seeds(0..2),
        &["`crash` fired in no seed"],
    );
    assert_fails(valid().seeds(3..3), &["3..3"]);
}

#[test]
fn state_that_outlives_a_run_is_reported() {
    static RUNS: AtomicU64 = AtomicU64::new(0);
    let sim = server(Bug::None).seeds(0..3).script(|_| async {
        sleep(ms(RUNS.fetch_add(1, Ordering::Relaxed))).await;
        Ok(())
    });
    assert_fails(sim, &["not deterministic", "static", "feature `sim`", "one run", "another"]);
}

#[test]
fn setup_runs_before_the_clients_and_must_succeed() {
    thread_local!(static ATTEMPTS: std::cell::Cell<u64> = const { std::cell::Cell::new(0) });
    let sim = || {
        server(Bug::None).seeds(0..3).client(|it| {
            assert_eq!(ATTEMPTS.get(), 3);
            client(it)
        })
    };
    let succeeds_third = |_| async {
        ATTEMPTS.set(ATTEMPTS.get() + 1);
        if ATTEMPTS.get() < 3 { Err("not yet".into()) } else { Ok(()) }
    };
    sim().setup(succeeds_third).run();
    assert_fails(sim().setup(|_| async { Err("no table".into()) }), &["setup", "no table"]);
}

#[test]
#[ignore = "slow tier"]
fn script_and_clients_can_be_mixed() {
    let sim = |bug| {
        let sim = server(bug).client(client).set("check.final_fault", "none");
        sim.script(|cluster| async move {
            // This is after the clients' own duration.
            sleep(ms(7_000)).await;
            cluster.power_loss("server");
            cluster.restart("server").await;
            Ok(())
        })
    };
    sim(Bug::None).run();
    sim(Bug::None).with_default_faults().seeds(0..20).run();
    assert_fails(sim(Bug::NoDirectorySync), &["power loss on n1"]);
}

#[test]
fn request_that_is_lost_without_a_fault_is_found() {
    let expected = ["\"201\" has had no reply", "also violated: returns_ok", "0/no-faults"];
    assert_fails(server(Bug::LostRequest).client(client), &expected);
}

#[test]
fn script_does_not_hide_a_lost_request() {
    let sim = server(Bug::LostRequest).client(client).script(|_| async { Ok(()) });
    assert_fails(sim, &["\"201\" has had no answer"]);
}

#[test]
fn loss_of_a_key_that_only_the_setup_has_written_is_found() {
    let sim = |bug| {
        let sim = server(bug).setup(|client| async move {
            let mut stream = TcpStream::connect("server:7000").await?;
            read(&client, &mut stream).await?;
            stream.write_u64(7).await?;
            Ok(stream.read_u64().await.map(drop)?)
        });
        sim.script(|cluster| async move {
            read(&cluster, &mut TcpStream::connect("server:7000").await?).await?;
            cluster.power_loss("server");
            cluster.restart("server").await;
            read(&cluster, &mut TcpStream::connect("server:7000").await?).await
        })
    };
    sim(Bug::None).run();
    assert_fails(sim(Bug::NoDirectorySync), &["without a recorded write", "-> \"7\""]);
}

#[test]
fn failure_that_does_not_replay_is_reported() {
    // The first two runs precede the sweep.
    for failing_run in [0, 2] {
        let runs = AtomicU64::new(0);
        let sim = server(Bug::None).seeds(0..1).script(move |_| {
            let fails = runs.fetch_add(1, Ordering::Relaxed) == failing_run;
            async move { if fails { Err("cold cache".into()) } else { Ok(()) } }
        });
        assert_fails(sim, &["does not replay", "cold cache"]);
    }
}

/// A client that records no operations, and a server that answers every third connection with `third`.
fn every_third_reply_is(third: &'static str) -> Sim {
    let serve = move |_| async move {
        let listener = TcpListener::bind("0.0.0.0:7000").await?;
        for reply in ["HTTP/1.1 200 OK", "HTTP/1.1 200 OK", third].into_iter().cycle() {
            let (mut stream, _) = listener.accept().await?;
            _ = stream.read_exact(&mut [0; 5]).await;
            _ = stream.write_all(reply.as_bytes()).await;
        }
        std::io::Result::Ok(())
    };
    let get = |_| async {
        let mut stream = TcpStream::connect("server:7000").await?;
        stream.write_all(b"GET /").await?;
        let mut reply = String::new();
        stream.read_to_string(&mut reply).await?;
        if reply.contains("200") { Ok(()) } else { Err(reply.into()) }
    };
    Sim::new().host("server", serve).client(get).without_default_faults().seeds(0..1)
}

#[test]
fn errors_without_a_fault_are_found_but_refusals_are_answers() {
    assert_fails(every_third_reply_is("HTTP/1.1 500 Oops"), &["service_healthy", "HTTP 500"]);
    assert_fails(every_third_reply_is(""), &["closes the connection without a reply"]);
    every_third_reply_is("HTTP/1.1 429 Later").run();
}

#[test]
fn bound_on_a_metric_is_enforced() {
    let sim = || server(Bug::None).client(client).without_default_faults().seeds(0..1);
    sim().bound("write_p50 <= 1s").run();
    assert_fails(sim().bound("write_p50 <= 1us"), &["against the bound `write_p50 <= 1us`"]);
}
