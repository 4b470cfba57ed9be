//! Sends malicious messages to a real broker process, each on a separate connection: false lengths
//! and counts, decompression bombs, messages that never end, and clients that never read.
//!
//! Each must be rejected promptly, by an error response or by closing the connection, and the
//! process must not grow by more than [`MAX_GROWTH_KB`]. A flood of valid records is accepted, with
//! backpressure that limits the growth to [`MAX_FLOOD_GROWTH_KB`]. Afterwards, the broker must
//! still produce and fetch a record, release the memory, and shut down gracefully. `--nocapture`
//! prints the response, time and memory of each case.
//!
//! Not tested: CPU time, and the cost of many well-behaved clients.

use std::fs::File;
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use flate2::Compression;
use flate2::write::GzEncoder;
use rustix::process::Signal;

use crate::process::{
    ChildProcess, TestDir, WAIT_TIMEOUT, lock_out_other_tests, proc_status_kb, program_command,
    unique_loopback_addr, wait_for,
};

/// How long a response may take.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the host waits for the rest of a message, plus a margin.
const PARTIAL_FRAME_TIMEOUT: Duration = Duration::from_secs(35);
/// The most memory that one malicious message may cost: two copies of it (as received, and as
/// copied for parsing), and the 16 MiB that a codec may need.
const MAX_GROWTH_KB: u64 = 24 << 10;
/// The most memory that a flood of 600 MB of records may cost. About 32 MB is expected: two waiting
/// commits of 5 MB and one being written, 8 MiB cached for readers, and per connection one message
/// being read and one held back.
const MAX_FLOOD_GROWTH_KB: u64 = 48 << 10;

const PRODUCE_API_KEY: i16 = 0;
const FETCH_API_KEY: i16 = 1;
const LIST_OFFSETS_API_KEY: i16 = 2;
const METADATA_API_KEY: i16 = 3;
const API_VERSIONS_API_KEY: i16 = 18;

/// A broker process and its files, both removed when the test ends.
struct BrokerProcess {
    process: ChildProcess,
    dir: TestDir,
    addr: String,
}

impl BrokerProcess {
    fn start() -> BrokerProcess {
        let dir = TestDir::new("hostile");
        let addr = unique_loopback_addr(46, 9092);
        let mut node = program_command(&["broker", "--me", "1", "--clients", &addr]);
        node.args(["--peers", &unique_loopback_addr(46, 9192)]).arg("--data").arg(dir.join("n1"));
        node.args(["--set", "num_partitions=1", "max_connections=400", "wal_profile=low"]);
        node.env("WAVETANK_LOG", "wavetank=debug,warn");
        // With one arena per thread, glibc's allocator retains up to twice as much memory.
        node.env("MALLOC_ARENA_MAX", "1").stderr(File::create(dir.log_path("n1")).unwrap());
        let broker = BrokerProcess { process: ChildProcess::start(&mut node), dir, addr };
        wait_for("the broker to start serving", || {
            broker.dir.read_log("n1").contains("serves:").then_some(())
        });
        broker
    }

    fn connect(&self) -> TcpStream {
        let stream = TcpStream::connect(&self.addr).unwrap();
        stream.set_read_timeout(Some(RESPONSE_TIMEOUT)).unwrap();
        stream.set_write_timeout(Some(RESPONSE_TIMEOUT)).unwrap();
        stream
    }

    fn proc_status_kb(&self, line: &str) -> u64 {
        proc_status_kb(self.process.pid(), line)
    }

    /// Resets the process's peak RSS (`VmHWM`).
    fn reset_peak_rss(&self) {
        std::fs::write(format!("/proc/{}/clear_refs", self.process.pid()), "5").unwrap();
    }
}

fn length_prefixed(body: &[u8]) -> Vec<u8> {
    [&(body.len() as i32).to_be_bytes()[..], body].concat()
}

/// Builds a request with a version 1 header, correlation id 7 and client id `x`.
fn encode_request(api: i16, version: i16, body: &[u8]) -> Vec<u8> {
    let head = [api.to_be_bytes(), version.to_be_bytes()].concat();
    length_prefixed(&[&head[..], &7i32.to_be_bytes(), &[0, 1], b"x", body].concat())
}

/// Builds a Metadata v1 request for the topic `t`.
fn metadata_request() -> Vec<u8> {
    encode_request(METADATA_API_KEY, 1, &[&1i32.to_be_bytes()[..], &[0, 1], b"t"].concat())
}

/// Builds a Produce v3 request for partition 0 of `t`, with `declared_len` as the length of the
/// records.
fn produce_request_with_len(acks: i16, declared_len: i32, records: &[u8]) -> Vec<u8> {
    let none = (-1i16).to_be_bytes();
    let one = 1i32.to_be_bytes();
    let acks = acks.to_be_bytes();
    let head = [&none[..], &acks, &5000i32.to_be_bytes(), &one, &[0, 1], b"t", &one].concat();
    let body = [&head[..], &0i32.to_be_bytes(), &declared_len.to_be_bytes(), records].concat();
    encode_request(PRODUCE_API_KEY, 3, &body)
}

fn produce_request(records: &[u8]) -> Vec<u8> {
    produce_request_with_len(1, records.len() as i32, records)
}

/// Builds a Fetch v4 request for partition 0 of `t`, from offset 0.
fn fetch_request(max_wait_ms: i32, min_bytes: i32, max_bytes: i32) -> Vec<u8> {
    let numbers = |all: &[i32]| all.iter().flat_map(|n| n.to_be_bytes()).collect::<Vec<u8>>();
    let limits =
        [numbers(&[-1, max_wait_ms, min_bytes, max_bytes]), vec![0], numbers(&[1])].concat();
    let part = [numbers(&[1, 0]), 0i64.to_be_bytes().to_vec(), numbers(&[max_bytes])].concat();
    encode_request(FETCH_API_KEY, 4, &[&limits[..], &[0, 1], b"t", &part].concat())
}

/// Builds a ListOffsets v1 request that repeats a timestamp lookup in partition 0 of `t`, `times`
/// times.
fn repeated_list_offsets(times: i32) -> Vec<u8> {
    let part = [&0i32.to_be_bytes()[..], &(1i64 << 62).to_be_bytes()].concat();
    let head = [&(-1i32).to_be_bytes()[..], &1i32.to_be_bytes(), &[0, 1], b"t"].concat();
    encode_request(
        LIST_OFFSETS_API_KEY,
        1,
        &[head, times.to_be_bytes().to_vec(), part.repeat(times as usize)].concat(),
    )
}

/// Builds a record batch with a valid CRC, however invalid its contents are.
fn record_batch(codec: i16, count: i32, records: &[u8]) -> Vec<u8> {
    let mut checksummed = codec.to_be_bytes().to_vec();
    checksummed.extend((count.wrapping_sub(1)).to_be_bytes());
    checksummed.extend([0; 16]);
    checksummed.extend([0xff; 14]);
    checksummed.extend(count.to_be_bytes());
    checksummed.extend(records);
    let mut batch = vec![0; 8];
    batch.extend((9 + checksummed.len() as i32).to_be_bytes());
    batch.extend([0xff, 0xff, 0xff, 0xff, 2]);
    batch.extend(crc32c::crc32c(&checksummed).to_be_bytes());
    batch.extend(checksummed);
    batch
}

/// A record with the value `v`, and no key or headers.
const MINIMAL_RECORD: [u8; 8] = [14, 0, 0, 0, 1, 2, b'v', 0];

/// Compresses `head` followed by 256 MiB of zeros.
fn gzip_bomb(head: &[u8]) -> Vec<u8> {
    let mut bomb = GzEncoder::new(Vec::new(), Compression::default());
    bomb.write_all(head).unwrap();
    (0..256).for_each(|_| bomb.write_all(&[0; 1 << 20]).unwrap());
    bomb.finish().unwrap()
}

/// The start of a record with no key and a value of almost 256 MiB.
const HUGE_RECORD_PREFIX: [u8; 14] =
    [0x80, 0x80, 0x80, 0x80, 0x02, 0, 0, 0, 1, 0xe0, 0xff, 0xff, 0xff, 0x01];

/// Builds a zstd frame whose header requests a window of 2^31 bytes. Its only block repeats one
/// byte.
fn huge_window_zstd_frame() -> Vec<u8> {
    let size = 100_000u32 << 3 | 0b011;
    [&[0x28, 0xb5, 0x2f, 0xfd, 0, 21 << 3][..], &size.to_le_bytes()[..3], &[0]].concat()
}

/// How the broker reacted to a request.
#[derive(Debug, PartialEq, Eq)]
enum BrokerReaction {
    /// The broker closed the connection.
    ClosedConnection,
    /// A complete response, with its error code, if any.
    Response(Option<i16>),
    /// No response before the timeout.
    TimedOut,
}

/// Reads one response, and returns its body after the correlation id.
fn read_response(stream: &mut TcpStream) -> Result<Vec<u8>, BrokerReaction> {
    let ended = |why: std::io::Error| match why.kind() {
        ErrorKind::WouldBlock | ErrorKind::TimedOut => BrokerReaction::TimedOut,
        _ => BrokerReaction::ClosedConnection,
    };
    let mut len = [0; 4];
    stream.read_exact(&mut len).map_err(ended)?;
    let mut body = vec![0; i32::from_be_bytes(len).try_into().unwrap()];
    stream.read_exact(&mut body).map_err(ended)?;
    assert_eq!(&body[..4], [0, 0, 0, 7], "the correlation id");
    Ok(body.split_off(4))
}

/// Returns the error code at offset `at` of a response body.
fn error_code_at(body: &[u8], at: usize) -> Option<i16> {
    body.get(at..)?.first_chunk().map(|two| i16::from_be_bytes(*two))
}

/// The offset of the error code in a Produce response: after topic count, name, partition count and
/// partition.
const PRODUCE_ERROR_AT: usize = 4 + 3 + 4 + 4;

/// The offset of the second entry's error code in a ListOffsets response: after topic count, name,
/// partition count, the whole first entry, and partition.
const SECOND_LIST_OFFSETS_ERROR_AT: usize = 4 + 3 + 4 + 22 + 4;

/// A malicious message: its description, its bytes, and the offset of the error code in its
/// response.
type HostileMessage = (&'static str, Vec<u8>, usize);

fn hostile_messages() -> Vec<HostileMessage> {
    let good = record_batch(0, 1, &MINIMAL_RECORD);
    let mut wrong = good.clone();
    wrong[20] ^= 1;
    let mut truncated = good.clone();
    truncated[8..12].copy_from_slice(&1_000_000i32.to_be_bytes());
    let overlong = [&[0xff; 10][..], &[0x7f], &MINIMAL_RECORD[1..]].concat();
    let tags = {
        let head = [METADATA_API_KEY.to_be_bytes(), 9i16.to_be_bytes()].concat();
        length_prefixed(
            &[&head[..], &[0, 0, 0, 7, 0, 1], b"x", &[0xff, 0xff, 0xff, 0xff, 0x0f]].concat(),
        )
    };
    let many = |count: i32| encode_request(METADATA_API_KEY, 1, &count.to_be_bytes());
    vec![
        ("a length of -1", (-1i32).to_be_bytes().to_vec(), 0),
        ("a length of 2^31-1", i32::MAX.to_be_bytes().to_vec(), 0),
        ("an empty frame", length_prefixed(&[]), 0),
        ("an array of 2^31-1 topics", many(i32::MAX), usize::MAX),
        ("an array of -2 topics", many(-2), usize::MAX),
        ("2^32-1 tagged fields", tags, usize::MAX),
        (
            "a declared records length of 2^31-1 bytes",
            produce_request_with_len(1, i32::MAX, &good),
            PRODUCE_ERROR_AT,
        ),
        ("a truncated batch", produce_request(&truncated), PRODUCE_ERROR_AT),
        ("a batch with a wrong checksum", produce_request(&wrong), PRODUCE_ERROR_AT),
        (
            "a batch that declares 2^31-1 records but has 1",
            produce_request(&record_batch(0, i32::MAX, &MINIMAL_RECORD)),
            PRODUCE_ERROR_AT,
        ),
        (
            "a record length of eleven bytes",
            produce_request(&record_batch(0, 1, &overlong)),
            PRODUCE_ERROR_AT,
        ),
        (
            "256 MiB of zeros in gzip",
            produce_request(&record_batch(1, 1, &gzip_bomb(&[]))),
            PRODUCE_ERROR_AT,
        ),
        (
            "a record of 256 MiB in gzip",
            produce_request(&record_batch(1, 1, &gzip_bomb(&HUGE_RECORD_PREFIX))),
            PRODUCE_ERROR_AT,
        ),
        (
            "a zstd window of 2 GiB",
            produce_request(&record_batch(4, 1, &huge_window_zstd_frame())),
            PRODUCE_ERROR_AT,
        ),
        (
            "30,000 timestamp lookups in one partition",
            repeated_list_offsets(30_000),
            SECOND_LIST_OFFSETS_ERROR_AT,
        ),
        ("ApiVersions of version 99", encode_request(API_VERSIONS_API_KEY, 99, &[]), 0),
        ("a request with API key 32767", encode_request(i16::MAX, 0, &[]), 0),
    ]
}

/// Prints one row of the results table. Returns the peak memory growth in kB.
fn print_result_row(
    broker: &BrokerProcess,
    what: &str,
    reaction: &BrokerReaction,
    begin: Instant,
    before: u64,
) -> u64 {
    let grown = broker.proc_status_kb("VmHWM").saturating_sub(before);
    let reaction = match reaction {
        BrokerReaction::ClosedConnection => "closed".to_string(),
        BrokerReaction::Response(Some(code)) => format!("error {code}"),
        BrokerReaction::Response(None) => "response".to_string(),
        BrokerReaction::TimedOut => "timeout".to_string(),
    };
    let time = begin.elapsed();
    let after = broker.proc_status_kb("VmRSS") as i64 - before as i64;
    println!(
        "{what:48} {reaction:10} {:9.1} ms {grown:7} kB {after:7} kB",
        time.as_secs_f64() * 1e3
    );
    grown
}

/// Runs `work`, prints its result, and asserts that memory grows by at most `MAX_GROWTH_KB`.
fn assert_small_memory_growth(
    broker: &BrokerProcess,
    what: &str,
    work: impl FnOnce() -> BrokerReaction,
) -> BrokerReaction {
    assert_memory_growth(MAX_GROWTH_KB, broker, what, work)
}

fn assert_memory_growth(
    max_growth_kb: u64,
    broker: &BrokerProcess,
    what: &str,
    work: impl FnOnce() -> BrokerReaction,
) -> BrokerReaction {
    broker.reset_peak_rss();
    let before = broker.proc_status_kb("VmRSS");
    let begin = Instant::now();
    let reaction = work();
    let grown = print_result_row(broker, what, &reaction, begin, before);
    assert!(grown <= max_growth_kb, "{what}: {grown} kB");
    reaction
}

/// Sends one message on a new connection, and reads the response.
fn send_on_new_connection(broker: &BrokerProcess, bytes: &[u8], error: usize) -> BrokerReaction {
    let mut stream = broker.connect();
    // Ignore write errors: the broker may close the connection after the first bytes.
    let _ = stream.write_all(bytes);
    match read_response(&mut stream) {
        Ok(body) => BrokerReaction::Response(error_code_at(&body, error).filter(|code| *code != 0)),
        Err(reaction) => reaction,
    }
}

/// Sends requests without reading the responses, for as long as the broker accepts them.
fn send_without_reading(broker: &BrokerProcess) -> BrokerReaction {
    let mut stream = broker.connect();
    let requests = fetch_request(0, 0, i32::MAX).repeat(1000);
    stream.set_write_timeout(Some(Duration::from_secs(1))).unwrap();
    for _ in 0..200 {
        match stream.write_all(&requests) {
            Ok(()) => {}
            Err(why) if why.kind() == ErrorKind::WouldBlock => return BrokerReaction::TimedOut,
            Err(_) => return BrokerReaction::ClosedConnection,
        }
    }
    BrokerReaction::Response(None)
}

/// Produces records faster than the disk can write them, from four clients with `acks=0`. Each then
/// sends a Metadata request, whose response shows that the broker has read everything.
fn flood_with_records(broker: &BrokerProcess) -> BrokerReaction {
    let record =
        [&[0x90, 0x89, 0x7a, 0, 0, 0, 1, 0x80, 0x89, 0x7a][..], &[b'v'; 1_000_000], &[0]].concat();
    let records = record_batch(0, 1, &record);
    let write = || {
        let mut stream = broker.connect();
        let frame = produce_request_with_len(0, records.len() as i32, &records);
        stream.set_write_timeout(Some(WAIT_TIMEOUT)).unwrap();
        stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
        (0..150).for_each(|_| stream.write_all(&frame).unwrap());
        stream.write_all(&metadata_request()).unwrap();
        read_response(&mut stream).map_or_else(|ended| ended, |_| BrokerReaction::Response(None))
    };
    std::thread::scope(|scope| {
        let all: Vec<_> = (0..4).map(|_| scope.spawn(write)).collect();
        let response = all.into_iter().map(|one| one.join().unwrap());
        response.fold(BrokerReaction::Response(None), |all, one| if one == all { all } else { one })
    })
}

/// Opens `count` idle connections. Returns `ClosedConnection` if the broker closes at least half of
/// them.
fn open_idle_connections(broker: &BrokerProcess, count: usize) -> BrokerReaction {
    let mut all: Vec<TcpStream> = (0..count).map(|_| broker.connect()).collect();
    let mut closed = 0;
    for stream in &mut all {
        stream.set_nonblocking(true).unwrap();
        // An evicted connection is reset.
        closed += usize::from(match stream.read(&mut [0; 1]) {
            Ok(read) => read == 0,
            Err(why) => why.kind() != ErrorKind::WouldBlock,
        });
    }
    if closed >= count / 2 { BrokerReaction::ClosedConnection } else { BrokerReaction::TimedOut }
}

/// Asserts that a record can be produced and fetched.
fn assert_produce_and_fetch(broker: &BrokerProcess) {
    wait_for("the topic to have a leader", || {
        let mut stream = broker.connect();
        stream.write_all(&metadata_request()).unwrap();
        read_response(&mut stream).unwrap();
        stream.write_all(&produce_request(&record_batch(0, 1, &MINIMAL_RECORD))).unwrap();
        let response = read_response(&mut stream).unwrap();
        (error_code_at(&response, PRODUCE_ERROR_AT) == Some(0)).then_some(())
    });
    let mut stream = broker.connect();
    stream.write_all(&fetch_request(100, 1, 1 << 20)).unwrap();
    let response = read_response(&mut stream).unwrap();
    assert!(
        response.windows(MINIMAL_RECORD.len()).any(|some| some == MINIMAL_RECORD),
        "{response:?}"
    );
}

/// Starts slow attacks, which trickle single bytes of a message that never completes. They run
/// concurrently with the other cases.
fn start_slow_attacks(
    broker: &BrokerProcess,
) -> Vec<std::thread::JoinHandle<(&'static str, BrokerReaction, Duration)>> {
    let attack = |what: &'static str, initial_bytes: usize, pause: Duration| {
        let mut stream = broker.connect();
        let bytes = produce_request(&vec![0; 1_000_000]);
        // Send a complete request first, so that this connection is not evicted in favour of the
        // idle ones.
        stream.write_all(&metadata_request()).unwrap();
        read_response(&mut stream).unwrap();
        std::thread::spawn(move || {
            let begin = Instant::now();
            let _ = stream.write_all(&bytes[..initial_bytes]);
            stream.set_read_timeout(Some(pause)).unwrap();
            for byte in &bytes[initial_bytes..] {
                if begin.elapsed() > PARTIAL_FRAME_TIMEOUT || stream.write_all(&[*byte]).is_err() {
                    break;
                }
                if let Err(BrokerReaction::ClosedConnection) = read_response(&mut stream) {
                    return (what, BrokerReaction::ClosedConnection, begin.elapsed());
                }
            }
            (what, BrokerReaction::TimedOut, begin.elapsed())
        })
    };
    vec![
        attack("half a frame, then one byte every 10 s", 500_000, Duration::from_secs(10)),
        attack("one byte every 100 ms", 1, Duration::from_millis(100)),
    ]
}

#[test]
fn malicious_messages_are_rejected_with_bounded_memory() {
    let _exclusive = lock_out_other_tests();
    let broker = BrokerProcess::start();
    assert_produce_and_fetch(&broker);
    let baseline_rss = broker.proc_status_kb("VmRSS");
    let slow = start_slow_attacks(&broker);
    println!("\n{:48} {:10} {:>12} {:>10} {:>10}", "", "response", "time", "peak", "retained");
    for (what, bytes, error) in hostile_messages() {
        let begin = Instant::now();
        let reaction = assert_small_memory_growth(&broker, what, || {
            send_on_new_connection(&broker, &bytes, error)
        });
        let refused = matches!(
            reaction,
            BrokerReaction::ClosedConnection | BrokerReaction::Response(Some(_))
        );
        assert!(refused && begin.elapsed() < RESPONSE_TIMEOUT, "{what}: {reaction:?}");
    }
    let huge_fetch = "a fetch with max_bytes of 2^31-1";
    let reaction = assert_small_memory_growth(&broker, huge_fetch, || {
        send_on_new_connection(&broker, &fetch_request(0, 0, i32::MAX), usize::MAX)
    });
    assert_eq!(reaction, BrokerReaction::Response(None));
    let long_fetch = "a fetch that waits 24 days for 2^31-1 bytes";
    assert_small_memory_growth(&broker, long_fetch, || {
        send_on_new_connection(&broker, &fetch_request(i32::MAX, i32::MAX, i32::MAX), usize::MAX)
    });
    let unread =
        assert_small_memory_growth(&broker, "200,000 fetches with unread responses", || {
            send_without_reading(&broker)
        });
    assert_ne!(
        unread,
        BrokerReaction::Response(None),
        "the broker accepted all requests without backpressure"
    );
    let before = broker.proc_status_kb("VmRSS");
    assert_small_memory_growth(&broker, "once more", || send_without_reading(&broker));
    let leaked = broker.proc_status_kb("VmRSS").saturating_sub(before);
    assert!(leaked < MAX_GROWTH_KB / 4, "the memory was not released: {leaked} kB");
    let all = "600 MB of records with acks=0";
    let taken =
        assert_memory_growth(MAX_FLOOD_GROWTH_KB, &broker, all, || flood_with_records(&broker));
    assert_eq!(taken, BrokerReaction::Response(None), "no record is rejected");
    // Recent records stay cached for readers, and the allocator retains some more. A second flood
    // adds nothing.
    let baseline_rss = broker.proc_status_kb("VmRSS").max(baseline_rss);
    let again = assert_memory_growth(MAX_FLOOD_GROWTH_KB, &broker, "once more", || {
        flood_with_records(&broker)
    });
    assert_eq!(again, BrokerReaction::Response(None), "no record is rejected");
    let many = assert_small_memory_growth(&broker, "2,000 idle connections", || {
        open_idle_connections(&broker, 2000)
    });
    assert_eq!(many, BrokerReaction::ClosedConnection);
    for attack in slow {
        let (what, reaction, time) = attack.join().unwrap();
        println!(
            "{what:48} {:10} {:9.1} ms",
            format!("{reaction:?}").to_lowercase(),
            time.as_secs_f64() * 1e3
        );
        assert_eq!(reaction, BrokerReaction::ClosedConnection, "{what}");
    }
    assert_produce_and_fetch(&broker);
    let left = wait_for("memory to be released", || {
        Some(broker.proc_status_kb("VmRSS").saturating_sub(baseline_rss))
            .filter(|kb| *kb <= MAX_GROWTH_KB)
    });
    println!("final memory use is {left} kB above the baseline");
    let BrokerProcess { process, dir, .. } = broker;
    assert_eq!(process.signal_and_wait(Signal::TERM).code(), Some(0));
    let log = dir.read_log("n1");
    let is_logged =
        log.lines().any(|line| line.contains("a frame of -1 bytes") && line.contains("peer="));
    assert!(is_logged, "the log names the disconnected peer and the reason");
}
