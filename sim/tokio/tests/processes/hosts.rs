//! What a host may do in its own process, and the ways in which it fails.

use std::io::{ErrorKind, Write};
use std::sync::OnceLock;

use wavetank_tokio::io::AsyncReadExt;
use wavetank_tokio::net::TcpStream;
use wavetank_tokio::sim::{Fault, Sim};
use wavetank_tokio::task::{block_in_place, spawn_blocking, spawn_local};
use wavetank_tokio::time::{sleep, timeout};

use crate::register::{Bug, client, server};
use crate::support::{assert_fails, echo, ms, on_host, ping, with_echo};

#[test]
fn threads_files_and_blocking_calls_work() {
    on_host(|| async {
        let write = || std::fs::File::create("state")?.write_all(b"1");
        spawn_blocking(write).await.unwrap().unwrap();
        assert_eq!(std::thread::spawn(|| std::fs::read("state")).join().unwrap().unwrap(), b"1");
        block_in_place(|| std::thread::sleep(ms(5_000)));
        spawn_local(async { std::rc::Rc::new(()) }).await.unwrap();
    })
    .seeds(0..2)
    .run();
    assert!(!std::path::Path::new("state").exists());
}

#[test]
fn script_injects_faults_and_each_boot_has_fresh_statics() {
    let main = |host: wavetank_tokio::sim::Host| async move {
        static NAME: OnceLock<String> = OnceLock::new();
        NAME.set(host.name.clone()).expect("`main` runs once in a process");
        assert_eq!((host.id, host.variable("mode").as_deref()), (1, Some("fast")));
        echo().await
    };
    let sim =
        Sim::new().host("Server", main).set("vars.mode", "fast").script(|cluster| async move {
            let mut stream = TcpStream::connect("server:7").await?;
            cluster.partition("script", "Server");
            assert!(ping(&mut stream).await.is_err());
            cluster.heal();
            stream.read_u8().await?;
            cluster.power_loss("Server");
            assert!(timeout(ms(60_000), stream.read_u8()).await.is_err());
            cluster.restart("Server").await;
            assert_eq!(ping(&mut stream).await.unwrap_err().kind(), ErrorKind::ConnectionReset);
            cluster.fault(Fault::new("dns_error").on("n1"));
            Ok(ping(&mut TcpStream::connect("n1:7").await?).await?)
        });
    sim.seeds(0..2).run();
}

#[test]
#[ignore = "slow tier"]
fn correct_server_passes_the_default_faults() {
    server(Bug::None).clients(2, client).seeds(0..40).run();
}

#[test]
#[ignore = "slow tier"]
fn stuck_server_is_found() {
    assert_fails(server(Bug::LeftoverFile).client(client), &["service_recovers", "WAVETANK_PLAN="]);
}

#[test]
fn panic_that_a_thread_hides_fails_unless_it_is_allowed() {
    let sim = || {
        let main = || async {
            std::panic::set_hook(Box::new(|_| {}));
            _ = std::thread::spawn(|| panic!("bad request")).join();
        };
        on_host(main).seeds(0..1)
    };
    sim().allow_task_panics().run();
    assert_fails(sim(), &["n1: bad request", "hosts.rs"]);
}

#[test]
fn panic_in_main_always_fails() {
    assert_fails(on_host(|| async { panic!("in main") }).allow_task_panics(), &["n1: in main"]);
}

#[test]
fn error_of_main_fails_with_its_message() {
    let sim = with_echo(|_| async {
        sleep(ms(1)).await;
        Ok(())
    });
    assert_fails(sim.host("broken", |_| async { Err::<(), _>("no config") }), &["n2", "no config"]);
}

#[test]
fn client_that_aborts_fails() {
    let sim = server(Bug::None).client(|_| async { std::process::abort() }).duration(ms(300));
    assert_fails(sim.without_default_faults(), &["killed by signal 6"]);
}

#[test]
fn mistake_of_a_script_panics_at_its_line() {
    let typo = with_echo(|cluster| async move {
        cluster.crash("sever");
        Ok(())
    });
    assert_fails(typo, &["`sever`", "`server`", "hosts.rs"]);
}

#[test]
fn mistyped_setting_of_a_fault_panics_at_its_line() {
    let typo = with_echo(|cluster| async move {
        cluster.fault(Fault::new("clock_step").on("server").set("bye", "1s"));
        Ok(())
    });
    assert_fails(typo, &["`bye`", "`by`", "hosts.rs"]);
}

#[test]
fn test_that_returns_early_on_a_host_does_not_pass() {
    if std::env::var_os("CARGO_MANIFEST_DIR").is_none() {
        return println!("no environment");
    }
    assert_fails(with_echo(|_| async { Ok(()) }), &["did not reach its `Sim`", "no environment"]);
}

#[test]
fn sims_in_a_loop_and_in_a_runtime_are_told_apart() {
    crate::support::really(async {
        for expected in ["a", "b"] {
            let main = move |host: wavetank_tokio::sim::Host| async move {
                assert_eq!(host.variable("name").unwrap(), expected);
                echo().await
            };
            let sim = Sim::new().host("server", main).set("vars.name", expected).seeds(0..1);
            sim.script(|_| async { Ok(ping(&mut TcpStream::connect("n1:7").await?).await?) }).run();
        }
    });
}
