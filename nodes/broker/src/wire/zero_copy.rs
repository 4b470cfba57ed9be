//! Zero-copy codecs for the two messages that carry records: the Produce request and the Fetch
//! response. Messages are ropes, with scalar fields in a buffer and records as slices shared with
//! the log or the producer. Fields that this broker never sets are written as absent.

use std::io;

use bytes::{BufMut, Bytes, BytesMut};
use host::Chunks;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    ApiKey, FetchRequest, ProduceRequest, ProduceResponse, TopicName, TransactionalId,
};
use kafka_protocol::protocol::StrBytes;

use super::reader::{ParseError, Reader};
use super::{DecodeResponse, EncodeRequest, encode_error, write_response_header};

/// A Produce request, as sent by a client.
#[derive(Clone, Debug, Default)]
pub(crate) struct ZeroCopyProduce {
    /// 0, 1, or -1 for all.
    pub(crate) acks: i16,
    /// How long the broker may wait for replicas, in milliseconds.
    pub(crate) timeout_ms: i32,
    /// The records for each topic.
    pub(crate) topics: Vec<ProducedTopic>,
}

/// Records for a topic.
#[derive(Clone, Debug, Default)]
pub(crate) struct ProducedTopic {
    /// The topic name.
    pub(crate) name: StrBytes,
    /// Pairs of partition index and batch.
    pub(crate) partitions: Vec<(i32, Bytes)>,
}

/// A Fetch response.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct FetchResult {
    /// The top-level error code.
    pub(crate) error: i16,
    /// The result for each topic.
    pub(crate) topics: Vec<FetchedTopic>,
}

/// One topic of a Fetch response.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct FetchedTopic {
    /// The topic name.
    pub(crate) name: StrBytes,
    /// The result for each partition.
    pub(crate) partitions: Vec<FetchedPartition>,
}

/// One partition of a Fetch response.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct FetchedPartition {
    /// The partition index.
    pub(crate) partition: i32,
    /// The error code, or 0 on success.
    pub(crate) error: i16,
    /// The high watermark, or -1 if unknown.
    pub(crate) watermark: i64,
    /// The log start offset, or -1 if unknown.
    pub(crate) start: i64,
    /// Set if the follower's log diverges from the leader's: the latest epoch that both may share,
    /// and its end offset.
    pub(crate) diverging: Option<(i32, i64)>,
    /// The current leader's id and epoch, for a client that fetched from another broker.
    pub(crate) leader: Option<(i32, i32)>,
    /// Complete record batches.
    pub(crate) records: Chunks,
}

/// A Fetch request whose response is decoded without copying the records.
pub(crate) struct ZeroCopyFetch(pub(crate) FetchRequest);

/// Builds a rope from finished chunks and a buffer for scalar fields.
struct Writer {
    done: Chunks,
    buffer: BytesMut,
    flexible: bool,
}

impl Writer {
    fn share(&mut self, bytes: &Chunks) {
        if !bytes.is_empty() {
            self.done.push(self.buffer.split().freeze());
            self.done.extend(bytes);
        }
    }

    fn length(&mut self, n: usize) -> io::Result<()> {
        if self.flexible {
            let mut left = u32::try_from(n).ok().and_then(|n| n.checked_add(1));
            while let Some(rest) = left {
                let more = rest >= 0x80;
                self.buffer.put_u8(rest as u8 & 0x7f | if more { 0x80 } else { 0 });
                left = more.then_some(rest >> 7);
            }
        } else {
            self.buffer.put_i32(i32::try_from(n).map_err(encode_error)?);
        }
        Ok(())
    }

    fn text(&mut self, text: &str) -> io::Result<()> {
        let length = i16::try_from(text.len()).map_err(encode_error)?;
        if self.flexible {
            self.length(text.len())?;
        } else {
            self.buffer.put_i16(length);
        }
        self.buffer.put_slice(text.as_bytes());
        Ok(())
    }

    /// Writes an empty set of tagged fields.
    fn write_empty_tags(&mut self) {
        if self.flexible {
            self.buffer.put_u8(0);
        }
    }

    fn finish(mut self) -> Chunks {
        self.done.push(self.buffer.freeze());
        self.done
    }
}

impl EncodeRequest for ZeroCopyProduce {
    const KEY: i16 = ApiKey::Produce as i16;
    type Response = ProduceResponse;

    fn write(&self, version: i16, out: &mut Chunks, head: BytesMut) -> io::Result<()> {
        let mut rope = Writer { done: Chunks::new(), buffer: head, flexible: version >= 9 };
        // Null transactional id.
        if rope.flexible {
            rope.buffer.put_u8(0);
        } else {
            rope.buffer.put_i16(-1);
        }
        rope.buffer.put_i16(self.acks);
        rope.buffer.put_i32(self.timeout_ms);
        rope.length(self.topics.len())?;
        for topic in &self.topics {
            rope.text(&topic.name)?;
            rope.length(topic.partitions.len())?;
            for (partition, batch) in &topic.partitions {
                rope.buffer.put_i32(*partition);
                rope.length(batch.len())?;
                rope.share(&batch.clone().into());
                rope.write_empty_tags();
            }
            rope.write_empty_tags();
        }
        rope.write_empty_tags();
        out.extend(&rope.finish());
        Ok(())
    }
}

impl FetchResult {
    /// Encodes the response as a frame. `version` must be 4 to 12.
    pub(crate) fn response(&self, version: i16, correlation: i32) -> io::Result<Chunks> {
        let flexible = version >= 12;
        let capacity = 64 + self.topics.iter().map(FetchedTopic::max_overhead).sum::<usize>();
        let buffer = BytesMut::with_capacity(capacity);
        let mut rope = Writer { done: Chunks::new(), buffer, flexible };
        write_response_header(&mut rope.buffer, flexible, correlation);
        rope.buffer.put_i32(0);
        if version >= 7 {
            rope.buffer.put_i16(self.error);
            // No fetch session.
            rope.buffer.put_i32(0);
        }
        rope.length(self.topics.len())?;
        for topic in &self.topics {
            rope.text(&topic.name)?;
            rope.length(topic.partitions.len())?;
            for partition in &topic.partitions {
                partition.write(version, &mut rope)?;
            }
            rope.write_empty_tags();
        }
        rope.write_empty_tags();
        Ok(rope.finish())
    }

    /// The total size of the records, in bytes.
    pub(crate) fn record_bytes(&self) -> u64 {
        self.topics.iter().flat_map(|t| &t.partitions).map(|p| p.records.len()).sum()
    }
}

impl FetchedTopic {
    /// An upper bound on the encoded size, excluding records.
    fn max_overhead(&self) -> usize {
        16 + self.name.len() + 96 * self.partitions.len()
    }
}

impl FetchedPartition {
    fn write(&self, version: i16, rope: &mut Writer) -> io::Result<()> {
        let out = &mut rope.buffer;
        out.put_i32(self.partition);
        out.put_i16(self.error);
        out.put_i64(self.watermark);
        // Without transactions, the last stable offset equals the high watermark.
        out.put_i64(self.watermark);
        if version >= 5 {
            out.put_i64(self.start);
        }
        // No aborted transactions and no preferred read replica.
        rope.length(0)?;
        if version >= 11 {
            rope.buffer.put_i32(-1);
        }
        let length = usize::try_from(self.records.len()).map_err(encode_error)?;
        rope.length(length)?;
        rope.share(&self.records);
        if rope.flexible {
            self.tags(&mut rope.buffer);
        }
        Ok(())
    }

    fn tags(&self, out: &mut BytesMut) {
        out.put_u8(u8::from(self.diverging.is_some()) + u8::from(self.leader.is_some()));
        // Each tagged field is a struct: its fields, then an empty set of tagged fields.
        if let Some((epoch, end)) = self.diverging {
            out.put_slice(&[0, 13]);
            out.put_i32(epoch);
            out.put_i64(end);
            out.put_u8(0);
        }
        if let Some((leader, epoch)) = self.leader {
            out.put_slice(&[1, 9]);
            out.put_i32(leader);
            out.put_i32(epoch);
            out.put_u8(0);
        }
    }
}

impl EncodeRequest for ZeroCopyFetch {
    const KEY: i16 = ApiKey::Fetch as i16;
    type Response = FetchResult;

    fn write(&self, version: i16, out: &mut Chunks, head: BytesMut) -> io::Result<()> {
        self.0.write(version, out, head)
    }
}

impl DecodeResponse for FetchResult {
    fn read(frame: &Chunks, mut body: Reader<'_>, version: i16) -> Result<FetchResult, ParseError> {
        body.set_version(version, version >= 12);
        body.skip(4)?;
        let mut error = 0;
        if version >= 7 {
            error = body.i16()?;
            body.skip(4)?;
        }
        let topics = list(&mut body, |body| {
            let name = text(body)?.unwrap_or_default();
            let partitions = list(body, |body| FetchedPartition::read(frame, body, version))?;
            body.tags(|_, _| Ok(false))?;
            Ok(FetchedTopic { name, partitions })
        })?;
        Ok(FetchResult { error, topics })
    }
}

/// Decodes a Produce request without copying its records.
pub(super) fn decode_produce(
    frame: &Chunks,
    mut body: Reader<'_>,
    version: i16,
) -> Result<ProduceRequest, ParseError> {
    body.set_version(version, version >= 9);
    let request = ProduceRequest::default()
        .with_transactional_id(text(&mut body)?.map(TransactionalId))
        .with_acks(body.i16()?)
        .with_timeout_ms(body.i32()?);
    let topics = list(&mut body, |body| {
        let name = TopicName(text(body)?.unwrap_or_default());
        let partitions = list(body, |body| {
            let partition = PartitionProduceData::default().with_index(body.i32()?);
            let records = blob(frame, body)?.map(|records| records.to_bytes());
            body.tags(|_, _| Ok(false))?;
            Ok(partition.with_records(records))
        })?;
        body.tags(|_, _| Ok(false))?;
        Ok(TopicProduceData::default().with_name(name).with_partition_data(partitions))
    })?;
    Ok(request.with_topic_data(topics))
}

/// Reads a nullable string.
fn text(body: &mut Reader<'_>) -> Result<Option<StrBytes>, ParseError> {
    Ok(body.text()?.map(|text| StrBytes::from_string(text.into_owned())))
}

/// Reads a nullable byte array as a slice of `frame`.
fn blob(frame: &Chunks, body: &mut Reader<'_>) -> Result<Option<Chunks>, ParseError> {
    let Some(length) = body.length(true)? else { return Ok(None) };
    let taken = frame.slice(frame.len() - body.left() as u64, length as u64);
    body.skip(length)?;
    Ok(Some(taken))
}

/// Reads an array. A null array is treated as empty.
fn list<'a, T>(
    body: &mut Reader<'a>,
    mut read_element: impl FnMut(&mut Reader<'a>) -> Result<T, ParseError>,
) -> Result<Vec<T>, ParseError> {
    let count = body.length(true)?.unwrap_or(0);
    (0..count).map(|_| read_element(body)).collect()
}

impl FetchedPartition {
    fn read(
        frame: &Chunks,
        body: &mut Reader<'_>,
        version: i16,
    ) -> Result<FetchedPartition, ParseError> {
        let mut out = FetchedPartition { start: -1, ..FetchedPartition::default() };
        (out.partition, out.error, out.watermark) = (body.i32()?, body.i16()?, body.i64()?);
        body.skip(8)?;
        if version >= 5 {
            out.start = body.i64()?;
        }
        // Aborted transactions.
        list(body, |body| body.skip(16).and_then(|()| body.tags(|_, _| Ok(false))))?;
        if version >= 11 {
            body.skip(4)?;
        }
        out.records = blob(frame, body)?.unwrap_or_default();
        body.tags(|body, tag| {
            match tag {
                0 => {
                    let epoch = body.i32()?;
                    let end = body.i64()?;
                    // A negative end offset means that the logs do not diverge.
                    out.diverging = (end >= 0).then_some((epoch, end));
                }
                1 => {
                    let leader = body.i32()?;
                    let epoch = body.i32()?;
                    out.leader = (leader >= 0).then_some((leader, epoch));
                }
                _ => return Ok(false),
            }
            body.tags(|_, _| Ok(false)).map(|()| true)
        })?;
        Ok(out)
    }
}
