//! What would leave the simulation is an error, even if the code ignores the result of its call.

use crate::support::{assert_fails, on_host};

fn real_path() -> std::path::PathBuf {
    std::env::temp_dir().join(format!("escape-{}", std::process::id()))
}

#[test]
fn changes_to_real_files_are_errors() {
    let expected = ["n1:", "escape-", "use `tokio::fs`"];
    assert_fails(on_host(|| async { _ = std::fs::write(real_path(), "") }), &expected);
    assert_fails(on_host(|| async { _ = std::fs::create_dir_all(real_path()) }), &expected);
    assert_fails(on_host(|| async { _ = std::fs::remove_file(real_path()) }), &expected);
    let in_job = || async {
        _ = wavetank_tokio::task::spawn_blocking(|| std::fs::File::create(real_path())).await
    };
    assert_fails(on_host(in_job), &expected);
    assert!(!real_path().exists());
}

#[test]
fn real_files_can_be_read_unless_a_simulated_one_is_meant() {
    on_host(|| async { assert!(std::fs::read("Cargo.toml").unwrap().starts_with(b"[package]")) })
        .run();
    on_host(|| async { assert!(!std::path::Path::new("src").exists()) }).run();
    let sim = on_host(|| async {
        wavetank_tokio::fs::write(std::env::current_dir().unwrap().join("log"), "entry")
            .await
            .unwrap();
        _ = std::fs::read("log");
    });
    assert_fails(sim, &["reading \"log\""]);
}

#[test]
fn real_sockets_threads_and_processes_are_errors() {
    assert_fails(on_host(|| async { _ = std::net::UdpSocket::bind("127.0.0.1:0") }), &["socket"]);
    let of_dependency = || async { _ = tokio::net::TcpListener::bind("127.0.0.1:0").await };
    assert_fails(on_host(of_dependency), &["socket", "glue"]);
    assert_fails(on_host(|| async { _ = std::process::Command::new("true").status() }), &["Storm"]);
    let sleep = on_host(|| async { std::thread::sleep(crate::support::ms(1)) });
    assert_fails(sleep, &["tokio::time::sleep", "MADSIM_TEST_SEED=0"]);
    let thread =
        on_host(|| async { drop(tokio::spawn(async { drop(std::thread::spawn(|| {})) })) });
    assert_fails(thread.allow_task_panics(), &["thread"]);
}

#[test]
#[should_panic(expected = "only on the hosts of a `Sim`")]
fn simulated_io_outside_a_test_names_the_flag() {
    _ = crate::support::really(wavetank_tokio::fs::read("file"));
}

#[test]
fn destructor_of_a_killed_process_is_refused_silently() {
    struct CreatesFile;

    impl Drop for CreatesFile {
        fn drop(&mut self) {
            _ = std::fs::write(real_path(), "");
        }
    }

    on_host(|| async {
        tokio::spawn(async {
            let _guard = CreatesFile;
            std::future::pending::<()>().await
        });
    })
    .run();
    assert!(!real_path().exists());
}

#[test]
fn paths_resolve_on_the_simulated_disk() {
    assert_eq!(std::fs::canonicalize(".").unwrap(), std::env::current_dir().unwrap());
    on_host(|| async {
        wavetank_tokio::fs::create_dir("db").await.unwrap();
        assert_eq!(std::fs::canonicalize("db/.").unwrap().as_os_str(), "/data/db");
        assert!(std::fs::canonicalize("src").is_err());
    })
    .run();
    assert_fails(on_host(|| async { _ = std::env::set_current_dir(".") }), &["working directory"]);
    assert_fails(on_host(|| async { _ = std::fs::read_link("/data") }), &["reading \"/data\""]);
}

#[test]
fn valid_code_that_cannot_be_simulated_is_an_error_and_not_a_panic() {
    use wavetank_tokio::task::block_in_place;

    let expected = ["error:", "not supported"];
    let locks = || async { block_in_place(|| *tokio::sync::Mutex::new(()).blocking_lock()) };
    assert_fails(on_host(locks), &expected);
    let awaits =
        || async { block_in_place(|| tokio::runtime::Handle::current().block_on(async {})) };
    assert_fails(on_host(awaits), &expected);
    assert_fails(on_host(|| async { tokio::task::block_in_place(|| {}) }), &expected);
    let waits = || async { std::thread::park_timeout(crate::support::ms(1)) };
    assert_fails(on_host(waits), &["blocking a thread with a timeout"]);
}
