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
fn blocking_calls_threads_and_processes_are_errors() {
    let blocks = || async { _ = std::net::TcpStream::connect("10.0.0.1:7") };
    assert_fails(on_host(blocks), &["blocking the thread on a socket", "`tokio::net`"]);
    let starts = || async { _ = std::process::Command::new("true").status() };
    assert_fails(on_host(starts), &["starting \"true\"", "feature `sim`"]);
    let sleep = on_host(|| async { std::thread::sleep(crate::support::ms(1)) });
    assert_fails(sleep, &["tokio::time::sleep", "MADSIM_TEST_SEED=0"]);
    let thread =
        on_host(|| async { drop(tokio::spawn(async { drop(std::thread::spawn(|| {})) })) });
    assert_fails(thread.allow_task_panics(), &["starting a thread", "feature `sim`"]);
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

#[test]
fn syscalls_that_bypass_libc_are_errors() {
    use rustix::fs::{Mode, OFlags, mkdir, open};

    let expected = ["n1:", "escape-", "on the real disk"];
    assert_fails(on_host(|| async { _ = mkdir(real_path(), Mode::RWXU) }), &expected);
    let creates = || async { _ = open(real_path(), OFlags::CREATE, Mode::RWXU) };
    assert_fails(on_host(creates), &expected);
    assert!(!real_path().exists());
    let opens_socket = || async {
        _ = rustix::net::socket(
            rustix::net::AddressFamily::INET,
            rustix::net::SocketType::DGRAM,
            None,
        )
    };
    assert_fails(on_host(opens_socket), &["socket without libc"]);
    let harmless = || async {
        open("/dev/null", OFlags::WRONLY, Mode::empty()).unwrap();
        open("Cargo.toml", OFlags::RDONLY, Mode::empty()).unwrap();
    };
    on_host(harmless).seeds(0..1).run();
}

#[test]
#[ignore = "slow tier"]
fn thread_of_the_blocking_pool_is_refused_with_its_cause() {
    let looks_up = || async { _ = tokio::net::TcpStream::connect("server:7").await };
    assert_fails(on_host(looks_up), &["DNS look-up", "an IP address", "feature `sim`"]);
    assert_fails(
        on_host(|| async { _ = tokio::fs::read("a").await }),
        &["`tokio::fs` of the real"],
    );
    let blocks = || async { _ = tokio::task::spawn_blocking(|| ()).await };
    assert_fails(on_host(blocks), &["`spawn_blocking` of the real"]);
}
