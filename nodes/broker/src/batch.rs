//! Kafka's record batch, version 2: what producers make, brokers store and consumers get, byte for byte.
//! Only the first 16 bytes, which the checksum does not cover, are a broker's to change: the base offset and
//! the leader's epoch. Whatever comes from outside is checked here before anything is allocated for it.
//!
//! Left out: the older message sets (refused), transactions and control batches (refused where a producer
//! sends them), time stamps that the broker sets. Source: the `RecordBatch` section of Kafka's documentation.

mod codec;
mod gzip;
mod lz4;
mod records;
mod snappy;
mod unpack;
mod walk;
mod zstd;

#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::fmt;

use bytes::{Bytes, BytesMut};
use host::Chunks;

pub use codec::Codec;
pub(crate) use records::{Builder, decode};
#[cfg(test)]
pub(crate) use records::{Record, encode, summed};
pub(crate) use walk::first_since;

use crate::config::Own;

/// Bytes of a batch before its first record.
pub(crate) const HEADER: usize = 61;
/// Bytes before what the batch's length counts, and before what a broker never changes.
const LENGTH_END: usize = 12;
/// Where the bytes begin that are the producer's alone.
pub(crate) const STAMP: usize = 16;
/// Where the bytes begin that the checksum covers.
const SUMMED: usize = 21;

const TRANSACTIONAL: i16 = 0x10;
const CONTROL: i16 = 0x20;
const LOG_APPEND_TIME: i16 = 0x08;

/// What a batch says of itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    /// The offset of the first record.
    pub(crate) base_offset: i64,
    /// The epoch of the leader that assigned the offsets.
    pub(crate) leader_epoch: i32,
    /// CRC-32C over everything from the attributes on.
    pub(crate) crc: u32,
    /// Codec, kind of time stamp, transactional, control.
    pub(crate) attributes: i16,
    /// The last record's offset, counted from the first.
    pub(crate) last_offset_delta: i32,
    /// Milliseconds since 1970 from which the records' time stamps count.
    pub(crate) base_timestamp: i64,
    /// The latest time stamp, ms since 1970.
    pub(crate) max_timestamp: i64,
    /// The idempotent producer; -1 if there is none.
    pub(crate) producer: i64,
    /// Its epoch.
    pub(crate) producer_epoch: i16,
    /// The number of the first record.
    pub(crate) sequence: i32,
    /// How many records.
    pub(crate) count: i32,
}

/// A batch whose header and checksum are good. Cloning shares the bytes.
#[derive(Clone)]
pub(crate) struct Batch {
    header: Header,
    form: Form,
}

/// Where its bytes are.
#[derive(Clone)]
enum Form {
    /// In one slice.
    Whole(Bytes),
    /// The first 16, which are a broker's, and what the producer sent behind them.
    Stamped(Bytes, Bytes),
}

/// Who made the bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Trust {
    /// A client: exactly one batch, whose records are walked and counted.
    Producer,
    /// A broker, or this broker's disk: any number of batches, of which headers and checksums are
    /// looked at. The last may be cut off; then it is not there.
    Peer,
}

/// What a batch's records may come to once they are unpacked. As far back may a frame of zstd refer.
const UNPACKED: usize = 128 << 20;
/// What of them may have to be in memory at once; one batch at a time may need more.
const AT_ONCE: usize = 16 << 20;

/// How much may be made of what is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Limits {
    /// Bytes of a batch as it is sent, compressed or not.
    pub(crate) batch: usize,
    /// Bytes of its records once they are unpacked.
    pub(crate) unpacked: usize,
    /// Bytes that a codec may need of these at once without waiting for its turn.
    pub(crate) at_once: usize,
    /// Bytes of a request.
    pub(crate) request: usize,
}

impl Limits {
    /// What these two settings come to.
    pub(crate) fn new(message_max: u64, request_max: u64) -> Limits {
        let bytes = |size: u64| usize::try_from(size).unwrap_or(usize::MAX);
        let batch = bytes(message_max);
        Limits {
            batch,
            unpacked: batch.max(UNPACKED),
            at_once: batch.max(AT_ONCE),
            // A batch that is too long is to be read all the same, to be refused as that.
            request: bytes(request_max).max(batch.saturating_mul(2)),
        }
    }

    /// As configured.
    pub(crate) fn of(own: &Own) -> Limits {
        Limits::new(own.message_max.0, own.request_max.0)
    }

    /// What is wrong with a batch of so many bytes, for who sent it.
    pub(crate) fn explain(&self, error: BatchError, bytes: u64) -> String {
        match error {
            BatchError::TooLarge if bytes > self.batch as u64 => {
                format!("a batch of {bytes} bytes; this broker takes {} (message_max)", self.batch)
            }
            BatchError::TooLarge => {
                format!("a batch unpacks to more than this broker allows, {} bytes", self.unpacked)
            }
            other => other.to_string(),
        }
    }

    /// Bytes of a connection's requests that may wait for their answers before another is read: two of a
    /// full batch, or many short ones.
    pub(crate) fn waiting(&self) -> u64 {
        (self.batch as u64).saturating_mul(2).max(1 << 20)
    }
}

/// What is wrong with a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BatchError {
    /// Its length, its checksum or its header make no sense.
    Corrupt(&'static str),
    /// It is too long, as it is or unpacked.
    TooLarge,
    /// It is of an older format.
    UnsupportedMagic,
    /// Its codec is unknown.
    UnsupportedCodec,
    /// Its records are not what its header says.
    InvalidRecord(&'static str),
    /// A broker is to put the time stamps.
    InvalidTimestamp,
    /// It belongs to a transaction.
    Transactional,
}

impl BatchError {
    /// Kafka's code for it, and what to say.
    fn told(self) -> (i16, &'static str) {
        match self {
            BatchError::Corrupt(why) => (2, why),
            BatchError::TooLarge => (10, "a batch is too large"),
            BatchError::InvalidTimestamp => (32, "a producer's batch has a broker's time"),
            BatchError::UnsupportedMagic => (43, "a batch is not of format 2"),
            BatchError::Transactional => (48, "transactions are not served"),
            BatchError::UnsupportedCodec => (76, "a batch's codec is unknown"),
            BatchError::InvalidRecord(why) => (87, why),
        }
    }

    /// Kafka's code for it.
    pub(crate) fn code(self) -> i16 {
        self.told().0
    }
}

impl fmt::Display for BatchError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.told().1)
    }
}

impl Header {
    /// Reads the first 61 bytes of a batch; checks nothing.
    fn parse(bytes: &[u8; HEADER]) -> Header {
        Header {
            base_offset: i64::from_be_bytes(part(bytes, 0)),
            leader_epoch: i32::from_be_bytes(part(bytes, 12)),
            crc: u32::from_be_bytes(part(bytes, 17)),
            attributes: i16::from_be_bytes(part(bytes, 21)),
            last_offset_delta: i32::from_be_bytes(part(bytes, 23)),
            base_timestamp: i64::from_be_bytes(part(bytes, 27)),
            max_timestamp: i64::from_be_bytes(part(bytes, 35)),
            producer: i64::from_be_bytes(part(bytes, 43)),
            producer_epoch: i16::from_be_bytes(part(bytes, 51)),
            sequence: i32::from_be_bytes(part(bytes, 53)),
            count: i32::from_be_bytes(part(bytes, 57)),
        }
    }

    /// How its records are compressed.
    pub(crate) fn codec(&self) -> Result<Codec, BatchError> {
        Codec::of(self.attributes)
    }
}

/// So many bytes from there on.
pub(crate) fn part<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    let mut out = [0; N];
    out.copy_from_slice(&bytes[at..at + N]);
    out
}

impl fmt::Debug for Batch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} of {} bytes", self.header, self.len())
    }
}

impl PartialEq for Batch {
    fn eq(&self, other: &Batch) -> bool {
        self.header == other.header && self.chunks() == other.chunks()
    }
}

impl Form {
    /// What lies behind the first 16 bytes.
    fn rest(&self) -> Bytes {
        match self {
            Form::Whole(whole) => whole.slice(STAMP..),
            Form::Stamped(_, rest) => rest.clone(),
        }
    }

    /// The header's bytes.
    fn head(&self) -> [u8; HEADER] {
        let mut head = [0; HEADER];
        match self {
            Form::Whole(whole) => head.copy_from_slice(&whole[..HEADER]),
            Form::Stamped(stamp, rest) => {
                head[..STAMP].copy_from_slice(stamp);
                head[STAMP..].copy_from_slice(&rest[..HEADER - STAMP]);
            }
        }
        head
    }

    /// What the checksum covers.
    fn summed(&self) -> &[u8] {
        match self {
            Form::Whole(whole) => &whole[SUMMED..],
            Form::Stamped(_, rest) => &rest[SUMMED - STAMP..],
        }
    }

    fn len(&self) -> usize {
        match self {
            Form::Whole(whole) => whole.len(),
            Form::Stamped(_, rest) => STAMP + rest.len(),
        }
    }
}

impl Batch {
    /// What it says of itself.
    pub(crate) fn header(&self) -> &Header {
        &self.header
    }

    /// How its records are compressed, if that is known here.
    pub(crate) fn codec(&self) -> Option<Codec> {
        self.header.codec().ok()
    }

    /// The offset of its first record.
    pub(crate) fn first(&self) -> i64 {
        self.header.base_offset
    }

    /// The offset of its last record.
    pub(crate) fn last(&self) -> i64 {
        self.header.base_offset + i64::from(self.header.last_offset_delta)
    }

    /// Bytes on the wire and on the disk.
    pub(crate) fn len(&self) -> u64 {
        self.form.len() as u64
    }

    /// The same batch at an offset, as the leader of that epoch puts it. Offsets must leave room for the
    /// last one.
    pub(crate) fn stamped(&self, base_offset: i64, epoch: i32) -> Batch {
        if self.header.base_offset == base_offset && self.header.leader_epoch == epoch {
            return self.clone();
        }
        let mut stamp = [0; STAMP];
        stamp[..8].copy_from_slice(&base_offset.to_be_bytes());
        let length = (self.form.len() - LENGTH_END) as i32;
        stamp[8..LENGTH_END].copy_from_slice(&length.to_be_bytes());
        stamp[LENGTH_END..].copy_from_slice(&epoch.to_be_bytes());
        let header = Header { base_offset, leader_epoch: epoch, ..self.header.clone() };
        let form = Form::Stamped(Bytes::copy_from_slice(&stamp), self.form.rest());
        Batch { header, form }
    }

    /// All its bytes; what the producer sent is shared, not copied.
    pub(crate) fn chunks(&self) -> Chunks {
        match &self.form {
            Form::Whole(whole) => whole.clone().into(),
            Form::Stamped(stamp, rest) => {
                let mut out = Chunks::from(stamp.clone());
                out.push(rest.clone());
                out
            }
        }
    }

    /// Its records, compressed as they are.
    fn payload(&self) -> Bytes {
        self.form.rest().slice(HEADER - STAMP..)
    }

    /// The same batch for who keeps it longer than the message that brought it: `own` bytes for its partition
    /// among `whole`. All of them would stay in memory with it, so it is copied where most are others'.
    pub(crate) fn kept(self, own: u64, whole: u64) -> Batch {
        if 2 * own < whole { self.detached() } else { self }
    }

    /// The same batch in memory of its own.
    pub(crate) fn detached(&self) -> Batch {
        let mut whole = BytesMut::with_capacity(self.form.len());
        for chunk in self.chunks().parts() {
            whole.extend_from_slice(chunk);
        }
        Batch { header: self.header.clone(), form: Form::Whole(whole.freeze()) }
    }
}

/// How long the batch is that begins with these bytes; `None` if they do not reach that far.
fn length(bytes: &[u8], longest: usize) -> Result<Option<usize>, BatchError> {
    if bytes.len() < LENGTH_END {
        return Ok(None);
    }
    let length = usize::try_from(i32::from_be_bytes(part(bytes, 8)))
        .map_err(|_| BatchError::Corrupt("a batch's length is negative"))?;
    // The format's number stands at the same place in all formats, and lengths mean the same.
    if let Some(&magic) = bytes.get(STAMP) {
        check_magic(magic)?;
    }
    if length < HEADER - LENGTH_END {
        return Err(BatchError::Corrupt("a batch is shorter than its header"));
    }
    if length > longest.saturating_sub(LENGTH_END) {
        return Err(BatchError::TooLarge);
    }
    Ok(Some(LENGTH_END + length))
}

fn check_magic(magic: u8) -> Result<(), BatchError> {
    match magic {
        2 => Ok(()),
        0 | 1 => Err(BatchError::UnsupportedMagic),
        _ => Err(BatchError::Corrupt("a batch's format is unknown")),
    }
}

/// The batch that is these bytes, if header and checksum are good.
fn checked(form: Form) -> Result<Batch, BatchError> {
    let head = form.head();
    check_magic(head[STAMP])?;
    let header = Header::parse(&head);
    if crc32c::crc32c(form.summed()) != header.crc {
        return Err(BatchError::Corrupt("a batch's checksum is wrong"));
    }
    check_numbers(&header)?;
    Ok(Batch { header, form })
}

/// The batch at the beginning of `bytes`; `None` if it is cut off. Length, header and checksum are checked.
pub(crate) fn next(bytes: &Bytes, longest: usize) -> Result<Option<Batch>, BatchError> {
    match length(bytes, longest)? {
        Some(length) if length <= bytes.len() => {
            checked(Form::Whole(bytes.slice(..length))).map(Some)
        }
        _ => Ok(None),
    }
}

/// What must hold of every batch that brokers have accepted. They may hold fewer records than offsets, so
/// only producers are held to equality.
fn check_numbers(header: &Header) -> Result<(), BatchError> {
    if header.last_offset_delta < 0 || header.count < 0 {
        return Err(BatchError::Corrupt("a batch counts backwards"));
    }
    let last = header.base_offset.checked_add(i64::from(header.last_offset_delta));
    if header.base_offset < 0 || last.is_none_or(|last| last == i64::MAX) {
        return Err(BatchError::Corrupt("a batch's offsets are out of range"));
    }
    Ok(())
}

/// The batches of `bytes`, which they share.
pub(crate) fn batches(
    bytes: impl Into<Chunks>,
    trust: Trust,
    limits: &Limits,
) -> Result<Vec<Batch>, BatchError> {
    let bytes = bytes.into();
    if trust == Trust::Producer {
        return producers(bytes.to_bytes(), limits).map(|batch| vec![batch]);
    }
    let mut out = Vec::new();
    let mut parts = bytes.parts().cloned().collect::<VecDeque<_>>();
    // What a broker stored may be older than the limit of today.
    while let Some(form) = next_form(&mut parts)? {
        out.push(checked(form)?);
    }
    Ok(out)
}

/// Takes the next batch off a rope; `None` if it is cut off, or there is none. As brokers send them, a
/// batch is one slice or two, the stamp and the rest. What lies in other ways is put together first.
fn next_form(parts: &mut VecDeque<Bytes>) -> Result<Option<Form>, BatchError> {
    while let Some(here) = parts.front_mut() {
        let length = length(here, usize::MAX)?;
        if let Some(length) = length.filter(|length| *length <= here.len()) {
            let whole = here.split_to(length);
            if here.is_empty() {
                parts.pop_front();
            }
            return Ok(Some(Form::Whole(whole)));
        }
        if parts.len() == 1 {
            return Ok(None);
        }
        let stamp = parts[0].clone();
        let rest = length.filter(|_| stamp.len() == STAMP).map(|length| length - STAMP);
        if let Some(rest) = rest.filter(|rest| *rest <= parts[1].len()) {
            parts.pop_front();
            let taken = parts[0].split_to(rest);
            if parts[0].is_empty() {
                parts.pop_front();
            }
            return Ok(Some(Form::Stamped(stamp, taken)));
        }
        let mut joined = BytesMut::with_capacity(parts.iter().map(Bytes::len).sum());
        parts.drain(..).for_each(|part| joined.extend_from_slice(&part));
        parts.push_back(joined.freeze());
    }
    Ok(None)
}

fn producers(bytes: Bytes, limits: &Limits) -> Result<Batch, BatchError> {
    let Some(batch) = next(&bytes, limits.batch)? else {
        return Err(BatchError::Corrupt("a batch is cut off"));
    };
    if batch.len() != bytes.len() as u64 {
        return Err(BatchError::InvalidRecord("a request has several batches for a partition"));
    }
    let header = &batch.header;
    if header.attributes & CONTROL != 0 {
        return Err(BatchError::InvalidRecord("a producer sends a control batch"));
    }
    if header.attributes & TRANSACTIONAL != 0 {
        return Err(BatchError::Transactional);
    }
    if header.attributes & LOG_APPEND_TIME != 0 {
        return Err(BatchError::InvalidTimestamp);
    }
    if header.count < 1 || header.last_offset_delta != header.count - 1 {
        return Err(BatchError::InvalidRecord("a batch's count is not that of its offsets"));
    }
    if header.producer >= 0 && (header.producer_epoch < 0 || header.sequence < 0) {
        return Err(BatchError::InvalidRecord("an idempotent batch has no number"));
    }
    walk::walk(&batch, limits, |_| {})?;
    Ok(batch)
}
