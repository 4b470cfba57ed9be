//! Zero-copy codecs for the two messages that carry records: the Produce request and the Fetch
//! response. Messages are ropes, with scalar fields in a buffer and records as slices shared with
//! the log or the producer. Fields that this broker never sets are written as absent.

use std::io;

use bytes::{BufMut, Bytes};
use host::Chunks;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    ApiKey, FetchRequest, ProduceRequest, ProduceResponse, TopicName, TransactionalId,
};
use kafka_protocol::protocol::StrBytes;

use super::reader::{ParseError, WireReader};
use super::{DecodeResponse, EncodeRequest, to_encode_error, write_response_header};

/// A Produce request, as sent by a client.
#[derive(Clone, Debug, Default)]
pub(crate) struct ZeroCopyProduceRequest {
    /// 0, 1, or -1 for all.
    pub(crate) acks: i16,
    /// How long the broker may wait for replicas, in milliseconds.
    pub(crate) timeout_ms: i32,
    /// The records for each topic.
    pub(crate) topics: Vec<ProduceTopicBatches>,
}

/// Records for a topic.
#[derive(Clone, Debug, Default)]
pub(crate) struct ProduceTopicBatches {
    /// The topic name.
    pub(crate) name: StrBytes,
    /// Pairs of partition index and batch.
    pub(crate) partitions: Vec<(i32, Bytes)>,
}

/// A Fetch response.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ZeroCopyFetchResponse {
    /// The top-level error code.
    pub(crate) error_code: i16,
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
    pub(crate) error_code: i16,
    /// The high watermark, or -1 if unknown.
    pub(crate) high_watermark: i64,
    /// The log start offset, or -1 if unknown.
    pub(crate) log_start_offset: i64,
    /// Set if the follower's log diverges from the leader's: the latest epoch that both may share,
    /// and its end offset.
    pub(crate) diverging_epoch: Option<(i32, i64)>,
    /// The current leader's id and epoch, for a client that fetched from another broker.
    pub(crate) current_leader: Option<(i32, i32)>,
    /// Complete record batches.
    pub(crate) records: Chunks,
}

/// A Fetch request whose response is decoded without copying the records.
pub(crate) struct ZeroCopyFetchRequest(pub(crate) FetchRequest);

/// Builds a rope from a buffer for scalar fields, and the shared slices between them.
struct WireWriter {
    buffer: Vec<u8>,
    /// Each shared slice, with the offset in `buffer` at which it belongs.
    shared_slices: Vec<(usize, Bytes)>,
    flexible: bool,
}

impl WireWriter {
    fn new(buffer: Vec<u8>, flexible: bool) -> WireWriter {
        WireWriter { buffer, shared_slices: Vec::new(), flexible }
    }

    fn append_without_copy(&mut self, bytes: &Bytes) {
        self.shared_slices.push((self.buffer.len(), bytes.clone()));
    }

    fn write_length_prefix(&mut self, n: usize) -> io::Result<()> {
        if self.flexible {
            let mut left = u32::try_from(n).ok().and_then(|n| n.checked_add(1));
            while let Some(rest) = left {
                let more = rest >= 0x80;
                self.buffer.put_u8(rest as u8 & 0x7f | if more { 0x80 } else { 0 });
                left = more.then_some(rest >> 7);
            }
        } else {
            self.buffer.put_i32(i32::try_from(n).map_err(to_encode_error)?);
        }
        Ok(())
    }

    fn write_string(&mut self, text: &str) -> io::Result<()> {
        let length = i16::try_from(text.len()).map_err(to_encode_error)?;
        if self.flexible {
            self.write_length_prefix(text.len())?;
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

    fn finish(self) -> Chunks {
        let mut rest = Bytes::from(self.buffer);
        let mut chunks = Chunks::new();
        let mut taken = 0;
        for (offset, slice) in self.shared_slices {
            chunks.push(rest.split_to(offset - taken));
            chunks.push(slice);
            taken = offset;
        }
        chunks.push(rest);
        chunks
    }
}

impl EncodeRequest for ZeroCopyProduceRequest {
    const API_KEY: i16 = ApiKey::Produce as i16;
    type Response = ProduceResponse;

    fn encode_after(&self, head: Vec<u8>, version: i16) -> io::Result<Chunks> {
        let mut writer = WireWriter::new(head, version >= 9);
        // Null transactional id.
        if writer.flexible {
            writer.buffer.put_u8(0);
        } else {
            writer.buffer.put_i16(-1);
        }
        writer.buffer.put_i16(self.acks);
        writer.buffer.put_i32(self.timeout_ms);
        writer.write_length_prefix(self.topics.len())?;
        for topic in &self.topics {
            writer.write_string(&topic.name)?;
            writer.write_length_prefix(topic.partitions.len())?;
            for (partition, batch) in &topic.partitions {
                writer.buffer.put_i32(*partition);
                writer.write_length_prefix(batch.len())?;
                writer.append_without_copy(batch);
                writer.write_empty_tags();
            }
            writer.write_empty_tags();
        }
        writer.write_empty_tags();
        Ok(writer.finish())
    }
}

impl ZeroCopyFetchResponse {
    /// Encodes the response as a frame. `version` must be 4 to 12.
    pub(crate) fn encode_frame(&self, version: i16, correlation: i32) -> io::Result<Chunks> {
        let flexible = version >= 12;
        let capacity = 64 + self.topics.iter().map(FetchedTopic::max_overhead_bytes).sum::<usize>();
        let mut writer = WireWriter::new(Vec::with_capacity(capacity), flexible);
        write_response_header(&mut writer.buffer, flexible, correlation);
        writer.buffer.put_i32(0);
        if version >= 7 {
            writer.buffer.put_i16(self.error_code);
            // No fetch session.
            writer.buffer.put_i32(0);
        }
        writer.write_length_prefix(self.topics.len())?;
        for topic in &self.topics {
            writer.write_string(&topic.name)?;
            writer.write_length_prefix(topic.partitions.len())?;
            for partition in &topic.partitions {
                partition.write(version, &mut writer)?;
            }
            writer.write_empty_tags();
        }
        writer.write_empty_tags();
        Ok(writer.finish())
    }

    /// The total size of the records, in bytes.
    pub(crate) fn record_bytes(&self) -> u64 {
        self.topics.iter().flat_map(|t| &t.partitions).map(|p| p.records.len()).sum()
    }
}

impl FetchedTopic {
    /// An upper bound on the encoded size, excluding records.
    fn max_overhead_bytes(&self) -> usize {
        16 + self.name.len() + 96 * self.partitions.len()
    }
}

impl FetchedPartition {
    fn write(&self, version: i16, writer: &mut WireWriter) -> io::Result<()> {
        let out = &mut writer.buffer;
        out.put_i32(self.partition);
        out.put_i16(self.error_code);
        out.put_i64(self.high_watermark);
        // Without transactions, the last stable offset equals the high watermark.
        out.put_i64(self.high_watermark);
        if version >= 5 {
            out.put_i64(self.log_start_offset);
        }
        // No aborted transactions and no preferred read replica.
        writer.write_length_prefix(0)?;
        if version >= 11 {
            writer.buffer.put_i32(-1);
        }
        let length = usize::try_from(self.records.len()).map_err(to_encode_error)?;
        writer.write_length_prefix(length)?;
        self.records.parts().for_each(|part| writer.append_without_copy(part));
        if writer.flexible {
            self.write_tagged_fields(&mut writer.buffer);
        }
        Ok(())
    }

    fn write_tagged_fields(&self, out: &mut Vec<u8>) {
        out.put_u8(
            u8::from(self.diverging_epoch.is_some()) + u8::from(self.current_leader.is_some()),
        );
        // Each tagged field is a struct: its fields, then an empty set of tagged fields.
        if let Some((epoch, end)) = self.diverging_epoch {
            out.put_slice(&[0, 13]);
            out.put_i32(epoch);
            out.put_i64(end);
            out.put_u8(0);
        }
        if let Some((leader, epoch)) = self.current_leader {
            out.put_slice(&[1, 9]);
            out.put_i32(leader);
            out.put_i32(epoch);
            out.put_u8(0);
        }
    }
}

impl EncodeRequest for ZeroCopyFetchRequest {
    const API_KEY: i16 = ApiKey::Fetch as i16;
    type Response = ZeroCopyFetchResponse;

    fn encode_after(&self, head: Vec<u8>, version: i16) -> io::Result<Chunks> {
        self.0.encode_after(head, version)
    }
}

impl DecodeResponse for ZeroCopyFetchResponse {
    fn read(
        frame: &Chunks,
        mut body: WireReader<'_>,
        version: i16,
    ) -> Result<ZeroCopyFetchResponse, ParseError> {
        body.set_version(version, version >= 12);
        body.skip(4)?;
        let mut error_code = 0;
        if version >= 7 {
            error_code = body.read_i16()?;
            body.skip(4)?;
        }
        let topics = read_array(&mut body, |body| {
            let name = read_nullable_string(body)?.unwrap_or_default();
            let partitions = read_array(body, |body| FetchedPartition::read(frame, body, version))?;
            body.read_tagged_fields(|_, _| Ok(false))?;
            Ok(FetchedTopic { name, partitions })
        })?;
        Ok(ZeroCopyFetchResponse { error_code, topics })
    }
}

/// Decodes a Produce request without copying its records.
pub(super) fn decode_produce(
    frame: &Chunks,
    mut body: WireReader<'_>,
    version: i16,
) -> Result<ProduceRequest, ParseError> {
    body.set_version(version, version >= 9);
    let request = ProduceRequest::default()
        .with_transactional_id(read_nullable_string(&mut body)?.map(TransactionalId))
        .with_acks(body.read_i16()?)
        .with_timeout_ms(body.read_i32()?);
    let topics = read_array(&mut body, |body| {
        let name = TopicName(read_nullable_string(body)?.unwrap_or_default());
        let partitions = read_array(body, |body| {
            let partition = PartitionProduceData::default().with_index(body.read_i32()?);
            let records = read_nullable_bytes(frame, body)?.map(|records| records.to_bytes());
            body.read_tagged_fields(|_, _| Ok(false))?;
            Ok(partition.with_records(records))
        })?;
        body.read_tagged_fields(|_, _| Ok(false))?;
        Ok(TopicProduceData::default().with_name(name).with_partition_data(partitions))
    })?;
    Ok(request.with_topic_data(topics))
}

/// Reads a nullable string.
fn read_nullable_string(body: &mut WireReader<'_>) -> Result<Option<StrBytes>, ParseError> {
    Ok(body.read_nullable_string()?.map(|text| StrBytes::from_string(text.into_owned())))
}

/// Reads a nullable byte array as a slice of `frame`.
fn read_nullable_bytes(
    frame: &Chunks,
    body: &mut WireReader<'_>,
) -> Result<Option<Chunks>, ParseError> {
    let Some(length) = body.read_length_prefix(true)? else { return Ok(None) };
    if length == 0 {
        return Ok(Some(Chunks::new()));
    }
    let taken = frame.slice(frame.len() - body.remaining_bytes() as u64, length as u64);
    body.skip(length)?;
    Ok(Some(taken))
}

/// Reads an array. A null array is treated as empty.
fn read_array<'a, T>(
    body: &mut WireReader<'a>,
    mut read_element: impl FnMut(&mut WireReader<'a>) -> Result<T, ParseError>,
) -> Result<Vec<T>, ParseError> {
    let count = body.read_length_prefix(true)?.unwrap_or(0);
    // Validation has bounded `count`.
    let mut elements = Vec::with_capacity(count);
    for _ in 0..count {
        elements.push(read_element(body)?);
    }
    Ok(elements)
}

impl FetchedPartition {
    fn read(
        frame: &Chunks,
        body: &mut WireReader<'_>,
        version: i16,
    ) -> Result<FetchedPartition, ParseError> {
        let mut out = FetchedPartition { log_start_offset: -1, ..FetchedPartition::default() };
        (out.partition, out.error_code, out.high_watermark) =
            (body.read_i32()?, body.read_i16()?, body.read_i64()?);
        body.skip(8)?;
        if version >= 5 {
            out.log_start_offset = body.read_i64()?;
        }
        // Aborted transactions.
        read_array(body, |body| {
            body.skip(16).and_then(|()| body.read_tagged_fields(|_, _| Ok(false)))
        })?;
        if version >= 11 {
            body.skip(4)?;
        }
        out.records = read_nullable_bytes(frame, body)?.unwrap_or_default();
        body.read_tagged_fields(|body, tag| {
            match tag {
                0 => {
                    let epoch = body.read_i32()?;
                    let end = body.read_i64()?;
                    // A negative end offset means that the logs do not diverge.
                    out.diverging_epoch = (end >= 0).then_some((epoch, end));
                }
                1 => {
                    let leader = body.read_i32()?;
                    let epoch = body.read_i32()?;
                    out.current_leader = (leader >= 0).then_some((leader, epoch));
                }
                _ => return Ok(false),
            }
            body.read_tagged_fields(|_, _| Ok(false)).map(|()| true)
        })?;
        Ok(out)
    }
}
