//! Kafka's messages on the wire: from a frame to a request and from an answer to a frame, and the other way
//! round for who asks. A frame is one message without the length in front, which is the connection's.
//!
//! `kafka-protocol` has the types and their encoding. Its decoder allocates what a count says, so a bounded
//! reader of our own (`reader`) walks every message first, by the schema of its api and version (`api::schema`);
//! what it refuses is never decoded. The two messages that carry records are written and read by hand
//! (`carry`), so that records are shared and not copied. Left out: what requests do.

mod carry;
mod reader;
mod refusal;

#[cfg(test)]
mod tests;

use std::io;

use bytes::{BufMut, Bytes, BytesMut};
use host::Chunks;
use kafka_protocol::messages::{
    AllocateProducerIdsRequest, AlterConfigsRequest, AlterPartitionRequest, ApiKey,
    ApiVersionsRequest, BrokerHeartbeatRequest, BrokerRegistrationRequest, CreatePartitionsRequest,
    CreateTopicsRequest, DeleteGroupsRequest, DeleteRecordsRequest, DeleteTopicsRequest,
    DescribeClusterRequest, DescribeConfigsRequest, DescribeGroupsRequest, FetchRequest,
    FindCoordinatorRequest, HeartbeatRequest, IncrementalAlterConfigsRequest,
    InitProducerIdRequest, JoinGroupRequest, LeaveGroupRequest, ListGroupsRequest,
    ListOffsetsRequest, MetadataRequest, OffsetCommitRequest, OffsetDeleteRequest,
    OffsetFetchRequest, OffsetForLeaderEpochRequest, ProduceRequest, SyncGroupRequest, TopicName,
};
use kafka_protocol::protocol::{
    Decodable, Encodable, HeaderVersion, Request as KafkaRequest, StrBytes,
};

pub(crate) use carry::{
    Fetched, FetchedPartition, FetchedTopic, Fetching, Produced, ProducedTopic,
};
pub(crate) use refusal::{api_versions, refusal};

use crate::api::{self, Api};
use crate::batch::Limits;
use reader::{Reader, Why};

/// A text as messages have it.
pub(crate) fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_string())
}

/// A topic's name.
pub(crate) fn topic_name(name: &str) -> TopicName {
    TopicName(text(name))
}

/// A request that was walked and decoded.
#[derive(Debug)]
pub(crate) struct Request {
    /// What is asked.
    pub(crate) api: ApiKey,
    /// In which version of it; one that is served.
    pub(crate) version: i16,
    /// The number that the answer carries.
    pub(crate) correlation: i32,
    /// The question.
    pub(crate) body: RequestKind,
    /// What who asks calls itself, where that matters: when it joins a group.
    pub(crate) client: String,
}

/// Why a frame is no request that is served.
#[derive(Debug, PartialEq)]
pub(crate) enum Malformed {
    /// It is no request: the connection is to be closed.
    Frame(&'static str),
    /// It is a request in a version that is not served; [`refusal`] may have an answer.
    Unserved(Unserved),
}

/// A request in a version that is not served, of which nothing but the header was read.
#[derive(Debug, PartialEq)]
pub(crate) struct Unserved {
    /// What is asked.
    pub(crate) api: ApiKey,
    /// In which version.
    pub(crate) version: i16,
    /// The number that the answer carries.
    pub(crate) correlation: i32,
    /// What follows these.
    rest: Chunks,
}

macro_rules! kinds {
    ($($key:ident $body:ident $class:literal $served:tt $advertised:tt $schema:ident;)+) => {
        /// A question.
        #[derive(Debug)]
        #[allow(missing_docs)]
        pub(crate) enum RequestKind {
            $($key($body),)+
        }

        fn decode_request(key: ApiKey, bytes: &mut Bytes, version: i16) -> Option<RequestKind> {
            match key {
                $(ApiKey::$key => $body::decode(bytes, version).ok().map(RequestKind::$key),)+
                _ => None,
            }
        }
    };
}
api::with_apis!(kinds);

/// Reads a request. Nothing is decoded before it was walked to its end; records are shared with the frame.
pub(crate) fn request(frame: impl Into<Chunks>, limits: &Limits) -> Result<Request, Malformed> {
    let frame = frame.into();
    if frame.len() > limits.request as u64 {
        return Err(Malformed::Frame("a request is too long"));
    }
    let mut reader = Reader::new(frame.parts());
    let (key, version, correlation) = head(&mut reader).map_err(Malformed::Frame)?;
    let Some(api) = api::find(key) else {
        return Err(Malformed::Frame("a request of an unknown api"));
    };
    if !(api.served.0..=api.served.1).contains(&version) {
        let api = api.key;
        let rest = rest(&frame, &reader);
        return Err(Malformed::Unserved(Unserved { api, version, correlation, rest }));
    }
    let client = reader.text().map_err(Malformed::Frame)?;
    let client = client.filter(|_| api.key == ApiKey::JoinGroup);
    let client = client.map_or_else(String::new, |client| client.into_owned());
    if version >= api.request.flexible {
        reader.header_tags().map_err(Malformed::Frame)?;
    }
    // What follows a request is no part of it, here as with Kafka: librdkafka 2.16 sends such bytes.
    reader::walk(reader.clone(), api.request, version).map_err(Malformed::Frame)?;
    let body = match api.key {
        ApiKey::Produce => carry::produced(&frame, reader, version).ok().map(RequestKind::Produce),
        key => decode_request(key, &mut rest(&frame, &reader).to_bytes(), version),
    };
    let body = body.ok_or(Malformed::Frame("a request does not decode"))?;
    Ok(Request { api: api.key, version, correlation, body, client })
}

/// What of a frame was not read yet.
fn rest(frame: &Chunks, reader: &Reader<'_>) -> Chunks {
    let left = reader.left() as u64;
    frame.slice(frame.len() - left, left)
}

fn head(reader: &mut Reader<'_>) -> Result<(i16, i16, i32), Why> {
    Ok((reader.i16()?, reader.i16()?, reader.i32()?))
}

/// An answer as a frame. An error says that it holds what its version cannot say.
pub(crate) fn response<R: Encodable + HeaderVersion>(
    version: i16,
    correlation: i32,
    body: &R,
) -> io::Result<Chunks> {
    let size = body.compute_size(version).map_err(unsayable)?;
    let mut out = BytesMut::with_capacity(5 + size);
    response_head(&mut out, R::header_version(version) > 0, correlation);
    body.encode(&mut out, version).map_err(unsayable)?;
    Ok(out.freeze().into())
}

fn response_head(out: &mut impl BufMut, flexible: bool, correlation: i32) {
    out.put_i32(correlation);
    if flexible {
        out.put_u8(0);
    }
}

fn unsayable(why: impl std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, why.to_string())
}

/// What can be read from an answer that was walked.
pub(crate) trait Answer: Sized {
    /// Reads what `body` is about to, which is a part of the frame.
    fn read(frame: &Chunks, body: Reader<'_>, version: i16) -> Result<Self, Why>;
}

impl<R: Decodable> Answer for R {
    fn read(frame: &Chunks, body: Reader<'_>, version: i16) -> Result<R, Why> {
        let mut bytes = rest(frame, &body).to_bytes();
        R::decode(&mut bytes, version).map_err(|_| "an answer does not decode")
    }
}

/// A question that can be put on the wire.
pub(crate) trait Ask {
    /// The number of what is asked.
    const KEY: i16;
    /// What the answer is.
    type Answer: Answer;

    /// Appends the question in that version.
    fn write(&self, version: i16, out: &mut Chunks, head: BytesMut) -> io::Result<()>;
}

impl<R: KafkaRequest> Ask for R {
    const KEY: i16 = R::KEY;
    type Answer = R::Response;

    fn write(&self, version: i16, out: &mut Chunks, mut head: BytesMut) -> io::Result<()> {
        head.reserve(self.compute_size(version).map_err(unsayable)?);
        self.encode(&mut head, version).map_err(unsayable)?;
        out.push(head.freeze());
        Ok(())
    }
}

/// A question as a frame.
pub(crate) fn ask<A: Ask>(
    version: i16,
    correlation: i32,
    client: &str,
    body: &A,
) -> io::Result<Chunks> {
    let api = api::find(A::KEY).ok_or_else(|| unsayable("an api that is not spoken here"))?;
    let length = i16::try_from(client.len()).map_err(unsayable)?;
    let mut head = BytesMut::with_capacity(64 + client.len());
    head.put_i16(api.key as i16);
    head.put_i16(version);
    head.put_i32(correlation);
    head.put_i16(length);
    head.put_slice(client.as_bytes());
    if version >= api.request.flexible {
        head.put_u8(0);
    }
    let mut out = Chunks::new();
    body.write(version, &mut out, head)?;
    Ok(out)
}

/// The number of the question that a frame answers.
pub(crate) fn correlation(frame: &Chunks) -> Option<i32> {
    let number = (frame.len() >= 4).then(|| frame.slice(0, 4).to_bytes())?;
    number.first_chunk().copied().map(i32::from_be_bytes)
}

/// Reads an answer to a question of that version; walked before it is decoded.
pub(crate) fn answer<A: Ask>(version: i16, frame: impl Into<Chunks>) -> io::Result<A::Answer> {
    let broken = |why: &str| io::Error::new(io::ErrorKind::InvalidData, why.to_string());
    let api: &Api = api::find(A::KEY).ok_or_else(|| broken("an api that is not spoken here"))?;
    let frame = frame.into();
    let mut reader = Reader::new(frame.parts());
    reader.i32().map_err(broken)?;
    // The answer to ApiVersions has the old header always.
    if version >= api.response.flexible && api.key != ApiKey::ApiVersions {
        reader.header_tags().map_err(broken)?;
    }
    if reader::walk(reader.clone(), api.response, version).map_err(broken)? > 0 {
        return Err(broken("bytes behind the end of an answer"));
    }
    A::Answer::read(&frame, reader, version).map_err(broken)
}
