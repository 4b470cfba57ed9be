//! Frames that mean harm, each over a connection of its own to a broker that runs as a process: lengths that
//! are not there, counts that nobody sent, bombs, frames that never end, readers that never read.
//!
//! Asserted of each: it is refused, by an error in a whole answer or by the end of the connection, in time,
//! and the process never holds more than [`ROOM_KB`] beside what it held before. A flood of good records is
//! taken, and held back at [`FLOOD_KB`]. Afterwards the broker takes and gives a record as before, its memory
//! has come back, and it stops when it is asked to. `--nocapture` prints answer, time and memory of each.
//!
//! Left out: processor time, and what a crowd of clients that keep to the protocol may cost.

use std::fs::File;
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use flate2::Compression;
use flate2::write::GzEncoder;
use rustix::process::Signal;

use crate::process::{Folder, PATIENCE, Process, address, alone, memory, program, until};

/// How long an answer may take.
const PROMPT: Duration = Duration::from_secs(5);
/// How long the machine waits for the rest of a frame, with some room.
const SLOW: Duration = Duration::from_secs(35);
/// What one hostile frame may cost at its worst: the frame twice (as it came, as it was copied to be read),
/// and the 16 MiB that a codec may need at once.
const ROOM_KB: u64 = 24 << 10;
/// And a flood of 600 MB of records: two commits of 5 MB that wait, one that is written, 8 MiB kept for
/// readers, and for each connection a frame that is read beside one that is held back, about 32 MB.
const FLOOD_KB: u64 = 48 << 10;

const PRODUCE: i16 = 0;
const FETCH: i16 = 1;
const LIST_OFFSETS: i16 = 2;
const METADATA: i16 = 3;
const API_VERSIONS: i16 = 18;

/// One broker, a process with its files, which ends with the test.
struct Broker {
    process: Process,
    dir: Folder,
    addr: String,
}

impl Broker {
    fn start() -> Broker {
        let dir = Folder::new("hostile");
        let addr = address(46, 9092);
        let mut node = program(&["broker", "--me", "1", "--clients", &addr]);
        node.args(["--peers", &address(46, 9192)]).arg("--data").arg(dir.join("n1"));
        node.args(["--set", "num_partitions=1", "max_connections=400", "wal_profile=low"]);
        node.env("WAVETANK_LOG", "wavetank=debug,warn");
        // With an arena for each thread, glibc's allocator keeps up to as much again.
        node.env("MALLOC_ARENA_MAX", "1").stderr(File::create(dir.log_file("n1")).unwrap());
        let broker = Broker { process: Process::start(&mut node), dir, addr };
        until("the broker serves", || broker.dir.log("n1").contains("serves:").then_some(()));
        broker
    }

    fn connect(&self) -> TcpStream {
        let raw = TcpStream::connect(&self.addr).unwrap();
        raw.set_read_timeout(Some(PROMPT)).unwrap();
        raw.set_write_timeout(Some(PROMPT)).unwrap();
        raw
    }

    fn memory(&self, line: &str) -> u64 {
        memory(self.process.id(), line)
    }

    /// From here on the peak is counted anew.
    fn forget_peak(&self) {
        std::fs::write(format!("/proc/{}/clear_refs", self.process.id()), "5").unwrap();
    }
}

fn frame(body: &[u8]) -> Vec<u8> {
    [&(body.len() as i32).to_be_bytes()[..], body].concat()
}

/// A request with a header of version 1: correlation 7, client `x`.
fn request(api: i16, version: i16, body: &[u8]) -> Vec<u8> {
    let head = [api.to_be_bytes(), version.to_be_bytes()].concat();
    frame(&[&head[..], &7i32.to_be_bytes(), &[0, 1], b"x", body].concat())
}

/// Metadata of the topic `t`, version 1.
fn metadata() -> Vec<u8> {
    request(METADATA, 1, &[&1i32.to_be_bytes()[..], &[0, 1], b"t"].concat())
}

/// Produce version 3 to partition 0 of `t`; `said` is the length before the records.
fn produce_saying(acks: i16, said: i32, records: &[u8]) -> Vec<u8> {
    let none = (-1i16).to_be_bytes();
    let one = 1i32.to_be_bytes();
    let acks = acks.to_be_bytes();
    let head = [&none[..], &acks, &5000i32.to_be_bytes(), &one, &[0, 1], b"t", &one].concat();
    let body = [&head[..], &0i32.to_be_bytes(), &said.to_be_bytes(), records].concat();
    request(PRODUCE, 3, &body)
}

fn produce(records: &[u8]) -> Vec<u8> {
    produce_saying(1, records.len() as i32, records)
}

/// Fetch version 4 of partition 0 of `t` from its start.
fn fetch(wait: i32, least: i32, most: i32) -> Vec<u8> {
    let numbers = |all: &[i32]| all.iter().flat_map(|n| n.to_be_bytes()).collect::<Vec<u8>>();
    let limits = [numbers(&[-1, wait, least, most]), vec![0], numbers(&[1])].concat();
    let part = [numbers(&[1, 0]), 0i64.to_be_bytes().to_vec(), numbers(&[most])].concat();
    request(FETCH, 4, &[&limits[..], &[0, 1], b"t", &part].concat())
}

/// ListOffsets version 1: from when on is there something in partition 0 of `t`, asked so many times?
fn asks_for_time(times: i32) -> Vec<u8> {
    let part = [&0i32.to_be_bytes()[..], &(1i64 << 62).to_be_bytes()].concat();
    let head = [&(-1i32).to_be_bytes()[..], &1i32.to_be_bytes(), &[0, 1], b"t"].concat();
    request(
        LIST_OFFSETS,
        1,
        &[head, times.to_be_bytes().to_vec(), part.repeat(times as usize)].concat(),
    )
}

/// A batch whose checksum is right, whatever else is wrong with it.
fn batch(codec: i16, count: i32, records: &[u8]) -> Vec<u8> {
    let mut summed = codec.to_be_bytes().to_vec();
    summed.extend((count.wrapping_sub(1)).to_be_bytes());
    summed.extend([0; 16]);
    summed.extend([0xff; 14]);
    summed.extend(count.to_be_bytes());
    summed.extend(records);
    let mut batch = vec![0; 8];
    batch.extend((9 + summed.len() as i32).to_be_bytes());
    batch.extend([0xff, 0xff, 0xff, 0xff, 2]);
    batch.extend(crc32c::crc32c(&summed).to_be_bytes());
    batch.extend(summed);
    batch
}

/// A record without key and headers, with the value `v`.
const RECORD: [u8; 8] = [14, 0, 0, 0, 1, 2, b'v', 0];

/// These bytes, and 256 MiB of zeros behind them.
fn gzip_bomb(head: &[u8]) -> Vec<u8> {
    let mut bomb = GzEncoder::new(Vec::new(), Compression::default());
    bomb.write_all(head).unwrap();
    (0..256).for_each(|_| bomb.write_all(&[0; 1 << 20]).unwrap());
    bomb.finish().unwrap()
}

/// How a record without key begins whose value has almost 256 MiB.
const LONG_RECORD: [u8; 14] =
    [0x80, 0x80, 0x80, 0x80, 0x02, 0, 0, 0, 1, 0xe0, 0xff, 0xff, 0xff, 0x01];

/// A frame of zstd whose header asks for a window of 2^31 bytes; its one block repeats a byte.
fn zstd_window() -> Vec<u8> {
    let size = 100_000u32 << 3 | 0b011;
    [&[0x28, 0xb5, 0x2f, 0xfd, 0, 21 << 3][..], &size.to_le_bytes()[..3], &[0]].concat()
}

/// What came back.
#[derive(Debug, PartialEq, Eq)]
enum Answer {
    /// The connection ended.
    Closed,
    /// A whole answer; with an error if there is one where the request's answers have it.
    Whole(Option<i16>),
    /// Nothing, in time.
    Silence,
}

/// Reads one frame.
fn answer(raw: &mut TcpStream) -> Result<Vec<u8>, Answer> {
    let ended = |why: std::io::Error| match why.kind() {
        ErrorKind::WouldBlock | ErrorKind::TimedOut => Answer::Silence,
        _ => Answer::Closed,
    };
    let mut len = [0; 4];
    raw.read_exact(&mut len).map_err(ended)?;
    let mut body = vec![0; i32::from_be_bytes(len).try_into().unwrap()];
    raw.read_exact(&mut body).map_err(ended)?;
    assert_eq!(&body[..4], [0, 0, 0, 7], "the correlation id");
    Ok(body.split_off(4))
}

/// Where an answer has its error: behind so many bytes.
fn error_at(body: &[u8], at: usize) -> Option<i16> {
    body.get(at..)?.first_chunk().map(|two| i16::from_be_bytes(*two))
}

/// In an answer to produce: count, name, count, partition.
const OF_PRODUCE: usize = 4 + 3 + 4 + 4;

/// In an answer about offsets, where the second time that a partition is named has its error: count, name,
/// count, all of the first, partition.
const OF_SECOND_OFFSET: usize = 4 + 3 + 4 + 22 + 4;

/// A hostile frame: what it is, its bytes, and where an answer would have its error.
type Row = (&'static str, Vec<u8>, usize);

fn rows() -> Vec<Row> {
    let good = batch(0, 1, &RECORD);
    let mut wrong = good.clone();
    wrong[20] ^= 1;
    let mut cut = good.clone();
    cut[8..12].copy_from_slice(&1_000_000i32.to_be_bytes());
    let overlong = [&[0xff; 10][..], &[0x7f], &RECORD[1..]].concat();
    let tags = {
        let head = [METADATA.to_be_bytes(), 9i16.to_be_bytes()].concat();
        frame(&[&head[..], &[0, 0, 0, 7, 0, 1], b"x", &[0xff, 0xff, 0xff, 0xff, 0x0f]].concat())
    };
    let many = |count: i32| request(METADATA, 1, &count.to_be_bytes());
    vec![
        ("a length of -1", (-1i32).to_be_bytes().to_vec(), 0),
        ("a length of 2^31-1", i32::MAX.to_be_bytes().to_vec(), 0),
        ("a frame of no bytes", frame(&[]), 0),
        ("an array of 2^31-1 topics", many(i32::MAX), usize::MAX),
        ("an array of -2 topics", many(-2), usize::MAX),
        ("2^32-1 tagged fields", tags, usize::MAX),
        ("records of 2^31-1 bytes, not there", produce_saying(1, i32::MAX, &good), OF_PRODUCE),
        ("a batch that is cut", produce(&cut), OF_PRODUCE),
        ("a batch with a wrong checksum", produce(&wrong), OF_PRODUCE),
        (
            "a batch of 2^31-1 records, of which 1 is there",
            produce(&batch(0, i32::MAX, &RECORD)),
            OF_PRODUCE,
        ),
        ("a record length of eleven bytes", produce(&batch(0, 1, &overlong)), OF_PRODUCE),
        ("256 MiB of zeros in gzip", produce(&batch(1, 1, &gzip_bomb(&[]))), OF_PRODUCE),
        (
            "a record of 256 MiB in gzip",
            produce(&batch(1, 1, &gzip_bomb(&LONG_RECORD))),
            OF_PRODUCE,
        ),
        ("a zstd window of 2 GiB", produce(&batch(4, 1, &zstd_window())), OF_PRODUCE),
        ("a time in 30,000 times one partition", asks_for_time(30_000), OF_SECOND_OFFSET),
        ("ApiVersions of version 99", request(API_VERSIONS, 99, &[]), 0),
        ("a request of kind 32767", request(i16::MAX, 0, &[]), 0),
    ]
}

/// A line of the table.
fn tell(broker: &Broker, what: &str, answer: &Answer, begin: Instant, before: u64) -> u64 {
    let grown = broker.memory("VmHWM").saturating_sub(before);
    let answer = match answer {
        Answer::Closed => "closed".to_string(),
        Answer::Whole(Some(code)) => format!("error {code}"),
        Answer::Whole(None) => "answered".to_string(),
        Answer::Silence => "nothing".to_string(),
    };
    let time = begin.elapsed();
    let after = broker.memory("VmRSS") as i64 - before as i64;
    println!("{what:48} {answer:10} {:9.1} ms {grown:7} kB {after:7} kB", time.as_secs_f64() * 1e3);
    grown
}

/// Runs `work` and prints what it came to; its peak of memory is bounded.
fn measured(broker: &Broker, what: &str, work: impl FnOnce() -> Answer) -> Answer {
    measured_within(ROOM_KB, broker, what, work)
}

fn measured_within(
    room: u64,
    broker: &Broker,
    what: &str,
    work: impl FnOnce() -> Answer,
) -> Answer {
    broker.forget_peak();
    let before = broker.memory("VmRSS");
    let begin = Instant::now();
    let answer = work();
    let grown = tell(broker, what, &answer, begin, before);
    assert!(grown <= room, "{what}: {grown} kB");
    answer
}

/// Sends a frame and reads what comes back.
fn one(broker: &Broker, bytes: &[u8], error: usize) -> Answer {
    let mut raw = broker.connect();
    // A connection that is closed over the first bytes does not take the rest.
    let _ = raw.write_all(bytes);
    match answer(&mut raw) {
        Ok(body) => Answer::Whole(error_at(&body, error).filter(|code| *code != 0)),
        Err(answer) => answer,
    }
}

/// Many requests whose answers nobody reads, for as long as the broker takes them.
fn never_reads(broker: &Broker) -> Answer {
    let mut raw = broker.connect();
    let requests = fetch(0, 0, i32::MAX).repeat(1000);
    raw.set_write_timeout(Some(Duration::from_secs(1))).unwrap();
    for _ in 0..200 {
        match raw.write_all(&requests) {
            Ok(()) => {}
            Err(why) if why.kind() == ErrorKind::WouldBlock => return Answer::Silence,
            Err(_) => return Answer::Closed,
        }
    }
    Answer::Whole(None)
}

/// More records than a disk takes in the time, from four who want no acknowledgement. Each then asks for
/// something, so that all of it has been read.
fn flood(broker: &Broker) -> Answer {
    let record =
        [&[0x90, 0x89, 0x7a, 0, 0, 0, 1, 0x80, 0x89, 0x7a][..], &[b'v'; 1_000_000], &[0]].concat();
    let records = batch(0, 1, &record);
    let write = || {
        let mut raw = broker.connect();
        let frame = produce_saying(0, records.len() as i32, &records);
        raw.set_write_timeout(Some(PATIENCE)).unwrap();
        raw.set_read_timeout(Some(PATIENCE)).unwrap();
        (0..150).for_each(|_| raw.write_all(&frame).unwrap());
        raw.write_all(&metadata()).unwrap();
        answer(&mut raw).map_or_else(|ended| ended, |_| Answer::Whole(None))
    };
    std::thread::scope(|scope| {
        let all: Vec<_> = (0..4).map(|_| scope.spawn(write)).collect();
        let told = all.into_iter().map(|one| one.join().unwrap());
        told.fold(Answer::Whole(None), |all, one| if one == all { all } else { one })
    })
}

/// So many connections that say nothing, of which a broker keeps no more than it may.
fn crowd(broker: &Broker, count: usize) -> Answer {
    let mut all: Vec<TcpStream> = (0..count).map(|_| broker.connect()).collect();
    let mut closed = 0;
    for raw in &mut all {
        raw.set_nonblocking(true).unwrap();
        // Who has to go is reset.
        closed += usize::from(match raw.read(&mut [0; 1]) {
            Ok(read) => read == 0,
            Err(why) => why.kind() != ErrorKind::WouldBlock,
        });
    }
    if closed >= count / 2 { Answer::Closed } else { Answer::Silence }
}

/// A record goes in and comes back.
fn serves(broker: &Broker) {
    until("the topic has a leader", || {
        let mut raw = broker.connect();
        raw.write_all(&metadata()).unwrap();
        answer(&mut raw).unwrap();
        raw.write_all(&produce(&batch(0, 1, &RECORD))).unwrap();
        let told = answer(&mut raw).unwrap();
        (error_at(&told, OF_PRODUCE) == Some(0)).then_some(())
    });
    let mut raw = broker.connect();
    raw.write_all(&fetch(100, 1, 1 << 20)).unwrap();
    let told = answer(&mut raw).unwrap();
    assert!(told.windows(RECORD.len()).any(|some| some == RECORD), "{told:?}");
}

/// Frames that never end: half of one, and a byte now and then. They take their time beside the others.
fn slow(broker: &Broker) -> Vec<std::thread::JoinHandle<(&'static str, Answer, Duration)>> {
    let attack = |what: &'static str, at_once: usize, pause: Duration| {
        let mut raw = broker.connect();
        let bytes = produce(&vec![0; 1_000_000]);
        // One who has spoken does not have to go when there is a crowd.
        raw.write_all(&metadata()).unwrap();
        answer(&mut raw).unwrap();
        std::thread::spawn(move || {
            let begin = Instant::now();
            let _ = raw.write_all(&bytes[..at_once]);
            raw.set_read_timeout(Some(pause)).unwrap();
            for byte in &bytes[at_once..] {
                if begin.elapsed() > SLOW || raw.write_all(&[*byte]).is_err() {
                    break;
                }
                if let Err(Answer::Closed) = answer(&mut raw) {
                    return (what, Answer::Closed, begin.elapsed());
                }
            }
            (what, Answer::Silence, begin.elapsed())
        })
    };
    vec![
        attack("half a frame, and then a byte each ten seconds", 500_000, Duration::from_secs(10)),
        attack("a byte each 100 ms", 1, Duration::from_millis(100)),
    ]
}

#[test]
fn harm_is_refused_and_costs_little() {
    let _alone = alone();
    let broker = Broker::start();
    serves(&broker);
    let calm = broker.memory("VmRSS");
    let slow = slow(&broker);
    println!("\n{:48} {:10} {:>12} {:>10} {:>10}", "", "answer", "after", "peak", "left");
    for (what, bytes, error) in rows() {
        let begin = Instant::now();
        let answer = measured(&broker, what, || one(&broker, &bytes, error));
        let refused = matches!(answer, Answer::Closed | Answer::Whole(Some(_)));
        assert!(refused && begin.elapsed() < PROMPT, "{what}: {answer:?}");
    }
    let wants = "a fetch that wants 2^31-1 bytes at once";
    let answer = measured(&broker, wants, || one(&broker, &fetch(0, 0, i32::MAX), usize::MAX));
    assert_eq!(answer, Answer::Whole(None));
    let waits = "a fetch that waits 24 days for 2^31-1 bytes";
    measured(&broker, waits, || one(&broker, &fetch(i32::MAX, i32::MAX, i32::MAX), usize::MAX));
    let unread = measured(&broker, "200,000 fetches, and nobody reads", || never_reads(&broker));
    assert_ne!(unread, Answer::Whole(None), "the broker takes them all");
    let before = broker.memory("VmRSS");
    measured(&broker, "once more", || never_reads(&broker));
    let leaked = broker.memory("VmRSS").saturating_sub(before);
    assert!(leaked < ROOM_KB / 4, "what they took comes back: {leaked} kB");
    let all = "600 MB of records with acks=0";
    let taken = measured_within(FLOOD_KB, &broker, all, || flood(&broker));
    assert_eq!(taken, Answer::Whole(None), "none of them is refused");
    // Recent records stay for readers, and the allocator keeps some of the rest; a second flood adds nothing.
    let calm = broker.memory("VmRSS").max(calm);
    let again = measured_within(FLOOD_KB, &broker, "once more", || flood(&broker));
    assert_eq!(again, Answer::Whole(None), "none of them is refused");
    let many = measured(&broker, "2,000 connections that say nothing", || crowd(&broker, 2000));
    assert_eq!(many, Answer::Closed);
    for attack in slow {
        let (what, answer, time) = attack.join().unwrap();
        println!(
            "{what:48} {:10} {:9.1} ms",
            format!("{answer:?}").to_lowercase(),
            time.as_secs_f64() * 1e3
        );
        assert_eq!(answer, Answer::Closed, "{what}");
    }
    serves(&broker);
    let left = until("memory comes back", || {
        Some(broker.memory("VmRSS").saturating_sub(calm)).filter(|kb| *kb <= ROOM_KB)
    });
    println!("in the end {left} kB more than before");
    let Broker { process, dir, .. } = broker;
    assert_eq!(process.stop(Signal::TERM).code(), Some(0));
    let log = dir.log("n1");
    let told =
        log.lines().any(|line| line.contains("a frame of -1 bytes") && line.contains("peer="));
    assert!(told, "the log says whom it cut off, and why");
}
