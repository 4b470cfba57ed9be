//! Tests of guarantees that only the real backend gives: file names cannot escape the data
//! directory, frame lengths are checked before reading, a directory is used by one machine, and
//! panics are recorded. The conformance suite runs on this backend in `wrong_backend`.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use host::real::{ListenerLimits, Machine, MachineBuilder};
use host::tcp::{Keepalive, TcpSetting};
use host::{Addr, Chunks, DeliveryMode, Host, IoClass, OpenMode};

use crate::bench;

/// A temporary directory that is removed when dropped.
struct TempDir(PathBuf);

impl Drop for TempDir {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

/// Starts a machine with an empty data directory, and returns both.
fn start_machine(name: &str) -> (Machine, TempDir) {
    start_machine_with(name, |builder| builder.max_frame(1 << 20).max_connections(8))
}

fn start_machine_with(
    name: &str,
    configure: impl FnOnce(MachineBuilder) -> MachineBuilder,
) -> (Machine, TempDir) {
    let root = std::env::temp_dir().join(format!("wavetank-real-{}-{name}", std::process::id()));
    let _ = std::fs::remove_dir_all(&root);
    let machine = configure(Machine::builder(name, root.clone())).start().unwrap();
    (machine, TempDir(root))
}

/// Returns a loopback address that is unique to one test.
fn test_addr(net: u8) -> Addr {
    Addr(format!("127.{net}.{}.7:7700", std::process::id() & 0xff))
}

/// Runs a future on the host's `main` thread and returns its result, or `None` on timeout.
fn run_on_host<T: Send + 'static>(
    host: &Host,
    work: impl Future<Output = T> + Send + 'static,
) -> Option<T> {
    let (tx, rx) = mpsc::channel();
    host.thread("main").spawn("test", async move {
        let _ = tx.send(work.await);
    });
    rx.recv_timeout(Duration::from_secs(20)).ok()
}

#[test]
fn names_cannot_escape_the_data_directory() {
    let (machine, root) = start_machine("names");
    let host = machine.host();
    let disk = host.disk();
    let kinds = run_on_host(&host, async move {
        let mut kinds = Vec::new();
        for name in ["", "/etc/passwd", "../up", "a/../../up", "a//b", "./a", "a/", "a\0b"] {
            kinds.push(
                disk.open(name, OpenMode::CreateIfMissing).await.map(drop).unwrap_err().kind(),
            );
            kinds.push(disk.rename("x", name).await.unwrap_err().kind());
        }
        kinds
    });
    let kinds = kinds.unwrap();
    assert!(kinds.iter().all(|kind| *kind == ErrorKind::InvalidInput), "{kinds:?}");
    machine.shutdown();
    assert_eq!(std::fs::read_dir(&root.0).unwrap().count(), 0);
}

#[test]
fn data_directory_is_exclusive_and_fsyncs_are_counted() {
    let (machine, root) = start_machine("owner");
    let second = Machine::builder("second", root.0.clone()).start();
    assert_eq!(second.err().map(|why| why.kind()), Some(ErrorKind::ResourceBusy));
    let host = machine.host();
    let disk = host.disk();
    run_on_host(&host, async move {
        let file = disk.open("a/b/c", OpenMode::Fresh).await.unwrap();
        file.append(IoClass("wal"), Chunks::from(vec![1; 10])).await.unwrap();
        file.sync(IoClass("wal")).await.unwrap();
        disk.sync_dir().await.unwrap();
        disk.sync_dir().await.unwrap();
    })
    .unwrap();
    // One fsync for the file, and one each for the directories `.`, `a` and `a/b`.
    assert_eq!(machine.fsync_count(), 4);
    // Failed fsyncs are not counted: neither the first failure, nor the retry on the poisoned file.
    std::os::unix::fs::symlink("/dev/null", root.0.join("null")).unwrap();
    let disk = host.disk();
    run_on_host(&host, async move {
        let file = disk.open("null", OpenMode::Existing).await.unwrap();
        file.sync(IoClass("wal")).await.unwrap_err();
        file.sync(IoClass("wal")).await.unwrap_err();
    })
    .unwrap();
    assert_eq!(machine.fsync_count(), 4);
    machine.shutdown();
    Machine::builder("third", root.0.clone())
        .start()
        .expect("the data directory is unlocked")
        .shutdown();
}

#[test]
fn oversized_frame_resets_the_connection() {
    let (machine, _root) = start_machine("oversize");
    let host = machine.host();
    let addr = test_addr(99);
    let listener = run_on_host(&host, {
        let net = host.net();
        let addr = addr.clone();
        async move { net.listen(&addr).await.unwrap() }
    })
    .unwrap();
    let mut raw = TcpStream::connect(&addr.0).unwrap();
    raw.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
    raw.write_all(&[0, 0, 0, 2, b'o', b'k']).unwrap();
    raw.write_all(&i32::MAX.to_be_bytes()).unwrap();
    let (first, second) = run_on_host(&host, async move {
        let (_tx, mut rx) = listener.accept().await.unwrap().split();
        let first = rx.recv().await.unwrap().unwrap();
        (first, rx.recv().await.unwrap_err().kind())
    })
    .unwrap();
    assert_eq!(&first.to_bytes()[..], b"ok");
    assert_eq!(second, ErrorKind::InvalidData);
    let after = raw.read(&mut [0; 16]);
    assert!(matches!(after, Ok(0) | Err(_)), "{after:?}");
}

#[test]
fn panic_is_recorded_and_requests_a_stop() {
    let (machine, _root) = start_machine("panic");
    let host = machine.host();
    let stopped = host.clone();
    drop(host.thread("side").spawn("doomed", async { panic!("on purpose") }));
    assert!(run_on_host(&host, async move { stopped.stopping().await }).is_some());
    assert_eq!(machine.panics(), ["doomed: on purpose"]);
}

#[test]
fn pending_operations_fail_when_their_machine_shuts_down() {
    let (ended, _ended_root) = start_machine("ended");
    let (running, _running_root) = start_machine("living");
    let net = ended.host().net();
    let clock = ended.host().clock();
    let addr = test_addr(98);
    let (tx, rx) = mpsc::channel();
    let waiting = tx.clone();
    running.host().thread("main").spawn("waits", async move {
        let listener = net.listen(&addr).await.unwrap();
        waiting.send(None).unwrap();
        let outcome = listener.accept().await.map(drop);
        waiting.send(Some(outcome.is_err())).unwrap();
        clock.sleep(Duration::from_secs(3600)).await;
        let connected = net.dial(&addr, Duration::from_secs(60), DeliveryMode::Stream).await;
        waiting.send(Some(connected.is_err())).unwrap();
    });
    assert_eq!(rx.recv_timeout(Duration::from_secs(20)), Ok(None));
    ended.shutdown();
    assert_eq!(rx.recv_timeout(Duration::from_secs(20)), Ok(Some(true)));
    assert_eq!(rx.recv_timeout(Duration::from_secs(20)), Ok(Some(true)));
}

/// Listens on this test's address, and reports each received frame as (connection number, length).
fn spawn_frame_listener(host: &Host, net: u8) -> (Addr, mpsc::Receiver<(usize, usize)>) {
    let addr = test_addr(net);
    let (tx, rx) = mpsc::channel();
    let node = host.clone();
    let listen_addr = addr.clone();
    run_on_host(host, async move {
        let listener = node.net().listen(&listen_addr).await.unwrap();
        let thread = node.thread("main");
        node.thread("main").spawn("accept", async move {
            for number in 0.. {
                let Ok(conn) = listener.accept().await else { return };
                let frames_tx = tx.clone();
                thread.spawn("read", async move {
                    let (_tx, mut rx) = conn.split();
                    while let Ok(Some(frame)) = rx.recv().await {
                        let _ = frames_tx.send((number, frame.len() as usize));
                    }
                });
            }
        });
    })
    .unwrap();
    (addr, rx)
}

fn connect_raw_tcp(addr: &Addr) -> TcpStream {
    let raw = TcpStream::connect(&addr.0).unwrap();
    raw.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
    raw.set_write_timeout(Some(Duration::from_secs(20))).unwrap();
    raw
}

fn is_closed_by_peer(raw: &mut TcpStream) -> bool {
    match raw.read(&mut [0; 16]) {
        Ok(n) => n == 0,
        Err(why) => why.kind() == ErrorKind::ConnectionReset,
    }
}

fn frame_of_len(len: usize) -> Vec<u8> {
    let mut frame = (len as u32).to_be_bytes().to_vec();
    frame.resize(4 + len, 7);
    frame
}

#[test]
fn silent_connections_do_not_lock_out_others() {
    let (machine, _root) = start_machine("silent");
    let (addr, frames) = spawn_frame_listener(&machine.host(), 97);
    let next_frame = || frames.recv_timeout(Duration::from_secs(20)).ok();
    let mut first = connect_raw_tcp(&addr);
    first.write_all(&frame_of_len(5)).unwrap();
    assert_eq!(next_frame(), Some((0, 5)));
    let mut silent: Vec<TcpStream> = (0..50).map(|_| connect_raw_tcp(&addr)).collect();
    let mut late = connect_raw_tcp(&addr);
    late.write_all(&frame_of_len(6)).unwrap();
    assert_eq!(next_frame(), Some((51, 6)));
    // Two of the eight allowed connections have sent a frame, so only the last six silent ones can
    // still be open.
    assert!(silent[..44].iter_mut().all(is_closed_by_peer));
    first.write_all(&frame_of_len(7)).unwrap();
    assert_eq!(next_frame(), Some((0, 7)));
    // Once every connection has sent a frame, a new one is rejected.
    for number in 45..51 {
        silent[number - 1].write_all(&frame_of_len(number)).unwrap();
        assert_eq!(next_frame(), Some((number, number)));
    }
    assert!(is_closed_by_peer(&mut connect_raw_tcp(&addr)));
    drop(late);
    let admitted = (0..200).any(|_| {
        let mut raw = connect_raw_tcp(&addr);
        raw.write_all(&frame_of_len(9)).is_ok()
            && frames.recv_timeout(Duration::from_millis(100)).is_ok()
    });
    assert!(admitted, "a closed connection frees its slot");
}

#[test]
fn full_listener_does_not_block_outgoing_connections() {
    let (machine, _root) = start_machine("dials");
    let host = machine.host();
    let (addr, frames) = spawn_frame_listener(&host, 96);
    let _silent: Vec<TcpStream> = (0..20).map(|_| connect_raw_tcp(&addr)).collect();
    let net = host.net();
    let sent = run_on_host(&host, async move {
        let conn = net.dial(&addr, Duration::from_secs(20), DeliveryMode::Stream).await.unwrap();
        let (mut tx, _rx) = conn.split();
        tx.send(IoClass("test"), Chunks::from(vec![1; 11])).await.is_ok()
    });
    assert_eq!(sent, Some(true));
    assert_eq!(frames.recv_timeout(Duration::from_secs(20)), Ok((20, 11)));
}

#[test]
fn keepalive_starts_the_timer_of_the_kernel() {
    let (machine, _root) = start_machine("keepalive");
    let host = machine.host();
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let peer = listener.local_addr().unwrap();
    // In `/proc/net/tcp`, the sixth column starts with the pending timer, and 02 is keepalive's.
    let pending_timer = move || {
        let table = std::fs::read_to_string("/proc/net/tcp").unwrap();
        let mut rows = table.lines().map(|row| row.split_whitespace().collect::<Vec<_>>());
        let peer = format!("0100007F:{:04X}", peer.port());
        rows.find(|row| (row[2], row[3]) == (&peer, "01")).unwrap()[5][..2].to_string()
    };
    let net = host.net();
    let timers = run_on_host(&host, async move {
        let (addr, timeout) = (Addr(peer.to_string()), Duration::from_secs(20));
        let conn = net.dial(&addr, timeout, DeliveryMode::Stream).await.unwrap();
        [Some(Keepalive::new(timeout, timeout, 3)), None].map(|timing| {
            conn.tcp_socket().set(TcpSetting::Keepalive(timing));
            pending_timer()
        })
    });
    assert_eq!(timers.unwrap(), ["02", "00"]);
}

#[test]
fn unverified_connections_share_a_buffer_limit() {
    let (machine, _root) = start_machine("unfinished");
    let (addr, frames) = spawn_frame_listener(&machine.host(), 95);
    // One frame of the maximum length is accepted. Three incomplete frames that together exceed
    // that length are not.
    let mut complete = connect_raw_tcp(&addr);
    complete.write_all(&frame_of_len(1 << 20)).unwrap();
    assert_eq!(frames.recv_timeout(Duration::from_secs(20)), Ok((0, 1 << 20)));
    let partial_len = frame_of_len(1 << 20).len() - 300_000;
    let mut partial: Vec<TcpStream> = (0..3).map(|_| connect_raw_tcp(&addr)).collect();
    let outcomes: Vec<_> = partial
        .iter_mut()
        .map(|raw| raw.write_all(&frame_of_len(1 << 20)[..partial_len]))
        .collect();
    let start = Instant::now();
    let mut broken = 0;
    while broken < 2 && start.elapsed() < Duration::from_secs(20) {
        partial.retain_mut(|raw| {
            raw.set_read_timeout(Some(Duration::from_millis(50))).unwrap();
            !is_closed_by_peer(raw)
        });
        broken = 3 - partial.len();
    }
    assert_eq!(broken, 2, "{outcomes:?}");
    complete.write_all(&frame_of_len(12)).unwrap();
    assert_eq!(frames.recv_timeout(Duration::from_secs(20)), Ok((0, 12)));
}

#[test]
fn errors_name_the_address_or_path() {
    let client = Machine::diskless("errors").start().unwrap();
    let host = client.host();
    let net = host.net();
    let disk = host.disk();
    let texts = run_on_host(&host, async move {
        let addr = test_addr(94);
        let refused =
            net.dial(&addr, Duration::from_secs(20), DeliveryMode::Stream).await.map(drop);
        let _first = net.listen(&addr).await.unwrap();
        let taken = net.listen(&addr).await.map(drop);
        let file = disk.open("a", OpenMode::Fresh).await.map(drop);
        [refused, taken, file].map(|outcome| outcome.unwrap_err().to_string())
    })
    .unwrap();
    let addr = test_addr(94);
    assert!(texts[0].starts_with(&format!("cannot reach {addr}: ")), "{texts:?}");
    assert!(texts[1].starts_with(&format!("cannot listen on {addr}: ")), "{texts:?}");
    assert_eq!(texts[2], "this host has no disk");
    let (machine, _root) = start_machine("named");
    let host = machine.host();
    let disk = host.disk();
    let missing = run_on_host(&host, async move {
        disk.open("a/b", OpenMode::Existing).await.map(drop).unwrap_err()
    });
    let missing = missing.unwrap();
    assert_eq!(missing.kind(), ErrorKind::NotFound);
    assert!(missing.to_string().starts_with("a/b: "), "{missing}");
    let dir_error =
        Machine::builder("errors", PathBuf::from("/proc/no/such")).start().err().unwrap();
    assert!(dir_error.to_string().starts_with("data directory /proc/no/such: "), "{dir_error}");
}

#[test]
fn blocked_thread_does_not_outlive_its_machine() {
    struct NotifyOnDrop(mpsc::Sender<()>);
    impl Drop for NotifyOnDrop {
        fn drop(&mut self) {
            let _ = self.0.send(());
        }
    }
    let (machine, _root) = start_machine("blocked");
    let thread = machine.host().thread("main");
    let (tx, rx) = mpsc::channel();
    let task_thread = thread.clone();
    let (started_tx, started_rx) = mpsc::channel();
    drop(thread.spawn("blocks", async move {
        let _guard = NotifyOnDrop(tx);
        task_thread
            .block_on(async move {
                started_tx.send(()).unwrap();
                std::future::pending::<()>().await
            })
            .await;
    }));
    started_rx.recv_timeout(Duration::from_secs(20)).unwrap();
    machine.shutdown();
    assert_eq!(rx.try_recv(), Ok(()), "the blocked task was not dropped");
}

/// Appends past the process's file size limit, which must be only a few blocks. Each such append is
/// partly written before it fails.
async fn exceed_file_size_limit(disk: host::Disk, path: PathBuf) {
    let class = IoClass("wal");
    let file = disk.open("wal", OpenMode::Fresh).await.unwrap();
    let mut chunks = Chunks::from(vec![2; 700]);
    chunks.push(vec![3; 1_000_000].into());
    for record in [Chunks::from(vec![1; 1_000_000]), chunks] {
        let before = file.append(class, Chunks::from(vec![9; 300])).await.unwrap() + 300;
        file.append(class, record.clone()).await.unwrap_err();
        assert_eq!(file.len().await.unwrap(), before);
        assert_eq!(
            std::fs::metadata(&path).unwrap().len(),
            before,
            "a partial append was not rolled back"
        );
        let extents = vec![(0, Chunks::from(vec![8; 10])), (before - 5, record)];
        file.write_at(class, extents).await.unwrap_err();
        assert_eq!(
            std::fs::metadata(&path).unwrap().len(),
            before,
            "a partial write was not rolled back"
        );
    }
    assert_eq!(file.append(class, Chunks::from(vec![5; 5])).await.unwrap(), 600);
    file.sync(class).await.unwrap();
    assert_eq!(&file.read_at(600, 9).await.unwrap().to_bytes()[..], [5; 5]);
}

#[test]
fn failed_append_is_rolled_back() {
    const CHILD_ENV_VAR: &str = "WAVETANK_FILES_ARE_SHORT";
    if std::env::var_os(CHILD_ENV_VAR).is_some() {
        let (machine, root) = start_machine("short");
        let disk = machine.host().disk();
        let path = root.0.join("wal");
        assert_eq!(run_on_host(&machine.host(), exceed_file_size_limit(disk, path)), Some(()));
        return;
    }
    let _no_cases = bench::lock_out_cases();
    let child = std::process::Command::new("sh")
        .args(["-c", "trap '' XFSZ; ulimit -f 100; exec \"$0\" --exact \"$1\""])
        .arg(std::env::current_exe().unwrap())
        .arg("real_backend::failed_append_is_rolled_back")
        .env(CHILD_ENV_VAR, "1")
        .output()
        .expect("`sh` runs");
    let stdout = String::from_utf8_lossy(&child.stdout);
    assert!(child.status.success() && stdout.contains("1 passed"), "{stdout}");
}

#[test]
fn append_to_full_device_fails_and_stores_nothing() {
    let (machine, root) = start_machine("spoiled");
    std::os::unix::fs::symlink("/dev/full", root.0.join("wal")).unwrap();
    let disk = machine.host().disk();
    let kinds = run_on_host(&machine.host(), async move {
        let file = disk.open("wal", OpenMode::Existing).await.unwrap();
        let full = file.append(IoClass("wal"), Chunks::from(vec![1; 10])).await.unwrap_err();
        (full.kind(), file.len().await.unwrap(), file.sync(IoClass("wal")).await.is_err())
    });
    // A device cannot be truncated, but `metadata` reports a length of zero, so there is nothing to
    // roll back.
    assert_eq!(kinds, Some((ErrorKind::StorageFull, 0, true)));
}

#[test]
fn tasks_that_ignore_errors_end_on_shutdown() {
    let (machine, _root) = start_machine("endless");
    let alive = Arc::new(());
    for _ in 0..32 {
        let clock = machine.host().clock();
        let held = alive.clone();
        drop(machine.host().thread("main").spawn("endless", async move {
            let _held = held;
            loop {
                clock.sleep(Duration::from_millis(1)).await;
            }
        }));
    }
    std::thread::sleep(Duration::from_millis(20));
    machine.shutdown();
    assert_eq!(Arc::strong_count(&alive), 1, "a task was not dropped");
}

#[test]
fn incomplete_frame_times_out() {
    let (machine, _root) =
        start_machine_with("slow", |b| b.frame_timeout(Duration::from_millis(400)));
    let (addr, frames) = spawn_frame_listener(&machine.host(), 93);
    let next_frame = || frames.recv_timeout(Duration::from_secs(20)).ok();
    let trickle = |raw: &mut TcpStream, bytes: &[u8], pause: u64| {
        bytes.iter().all(|byte| {
            std::thread::sleep(Duration::from_millis(pause));
            raw.write_all(&[*byte]).is_ok()
        })
    };
    let mut slow = connect_raw_tcp(&addr);
    let mut silent = connect_raw_tcp(&addr);
    let mut quick = connect_raw_tcp(&addr);
    silent.write_all(&frame_of_len(3)).unwrap();
    assert_eq!(next_frame(), Some((1, 3)));
    assert!(trickle(&mut quick, &frame_of_len(4), 20));
    assert_eq!(
        next_frame(),
        Some((2, 4)),
        "a slow frame that completes within the timeout is received"
    );
    let begin = Instant::now();
    assert!(
        !trickle(&mut slow, &frame_of_len(400), 20),
        "trickling bytes must not extend the timeout"
    );
    assert!(begin.elapsed() > Duration::from_millis(400));
    assert!(is_closed_by_peer(&mut slow));
    // There is no timeout between frames. Handling idle connections is left to the node.
    silent.write_all(&frame_of_len(5)).unwrap();
    assert_eq!(next_frame(), Some((1, 5)));
}

#[test]
fn listener_can_have_stricter_limits() {
    let frame_max = 100_000;
    let window = 1 << 20;
    let bounds = ListenerLimits { connections: 3, frame: frame_max, unfinished: 200_000, window };
    let (machine, _root) =
        start_machine_with("narrow", |builder| builder.listener_limits(&test_addr(92), bounds));
    let (addr, frames) = spawn_frame_listener(&machine.host(), 92);
    let next_frame = || frames.recv_timeout(Duration::from_secs(20)).ok();
    let mut clients: Vec<TcpStream> = (0..3).map(|_| connect_raw_tcp(&addr)).collect();
    for (number, raw) in clients.iter_mut().enumerate() {
        raw.write_all(&frame_of_len(100_000)).unwrap();
        assert_eq!(next_frame(), Some((number, 100_000)));
    }
    assert!(is_closed_by_peer(&mut connect_raw_tcp(&addr)), "a fourth connection is rejected");
    // Two incomplete frames fit in the shared limit. A third gets only the per-connection
    // allowance.
    clients[0].write_all(&frame_of_len(100_000)[..99_000]).unwrap();
    clients[1].write_all(&frame_of_len(100_000)[..99_000]).unwrap();
    std::thread::sleep(Duration::from_millis(100));
    clients[2].write_all(&frame_of_len(100_000)[..60_000]).unwrap();
    std::thread::sleep(Duration::from_millis(100));
    clients[2].write_all(&frame_of_len(100_000)[60_000..99_000]).unwrap();
    assert!(is_closed_by_peer(&mut clients[2]));
    clients[0].write_all(&frame_of_len(100_000)[99_000..]).unwrap();
    assert_eq!(next_frame(), Some((0, 100_000)));
    clients[0].write_all(&(100_001u32).to_be_bytes()).unwrap();
    assert!(
        is_closed_by_peer(&mut clients[0]),
        "a frame over this listener's limit closes the connection"
    );
}

/// Large frames queue for a permit at a listener that has buffer space for only one. A permit is
/// held until the node requests that connection's next frame, or closes it. A cancelled wait does
/// not block other connections.
#[test]
fn large_frame_waits_until_the_previous_one_is_processed() {
    const LARGE_FRAME_BYTES: usize = 5 << 20;
    let addr = test_addr(91);
    let bounds = ListenerLimits {
        connections: 8,
        frame: LARGE_FRAME_BYTES as u64,
        unfinished: 0,
        window: 1 << 20,
    };
    let (machine, _root) =
        start_machine_with("turns", |builder| builder.listener_limits(&addr, bounds));
    let host = machine.host();
    let listen_addr = addr.clone();
    let net = host.net();
    let listener =
        run_on_host(&host, async move { net.listen(&listen_addr).await.unwrap() }).unwrap();
    // Each sender alternates 1-byte frames and large frames, as fast as they are read.
    let senders = [3, 2].map(|times| {
        let mut raw = connect_raw_tcp(&addr);
        std::thread::spawn(move || {
            let sent = (0..times).try_for_each(|_| {
                raw.write_all(&frame_of_len(1))?;
                raw.write_all(&frame_of_len(LARGE_FRAME_BYTES))
            });
            (sent.is_ok(), raw)
        })
    });
    let clock = host.clock();
    let finished = run_on_host(&host, async move {
        let (_a, mut first) = listener.accept().await.unwrap().split();
        let (b, mut second) = listener.accept().await.unwrap().split();
        let timeout = Duration::from_millis(200);
        let len = |frame: std::io::Result<Option<Chunks>>| frame.unwrap().unwrap().len() as usize;
        assert_eq!((len(first.recv().await), len(second.recv().await)), (1, 1));

        assert_eq!(len(first.recv().await), LARGE_FRAME_BYTES);
        // This `recv` times out, which also removes it from the queue for a permit.
        assert!(
            clock.timeout(timeout, second.recv()).await.is_none(),
            "the first connection still holds the permit"
        );
        assert_eq!(len(first.recv().await), 1);
        assert_eq!(
            len(first.recv().await),
            LARGE_FRAME_BYTES,
            "no other connection is waiting for the permit"
        );
        assert_eq!(len(first.recv().await), 1);
        assert_eq!(len(second.recv().await), LARGE_FRAME_BYTES);

        assert!(
            clock.timeout(timeout, first.recv()).await.is_none(),
            "the second connection still holds the permit"
        );
        b.abort();
        assert_eq!(len(first.recv().await), LARGE_FRAME_BYTES);
    });
    assert_eq!(finished, Some(()));
    for sender in senders {
        drop(sender.join().unwrap());
    }
}
