//! Encoding and decoding of Kafka requests and responses, for both servers and clients. A frame is
//! one message without its length prefix, which the connection handles.
//!
//! The `kafka-protocol` crate provides the types and their encoding. Its decoder trusts element
//! counts when it allocates, so a bounded reader (`reader`) first validates every message against
//! the schema of its API and version (`api::schema`). A message that fails validation is never
//! decoded. The two messages that carry records have custom codecs (`zero_copy`) that avoid copying
//! the records. Request handling is in `serve`.

mod reader;
mod unsupported;
mod zero_copy;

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

pub(crate) use unsupported::{api_versions, unsupported_version_response};
pub(crate) use zero_copy::{
    FetchResult, FetchedPartition, FetchedTopic, ProducedTopic, ZeroCopyFetch, ZeroCopyProduce,
};

use crate::api::{self, Api};
use crate::batch::Limits;
use reader::{ParseError, Reader};

/// Converts a string to the protocol's string type.
pub(crate) fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_string())
}

/// Converts a string to a `TopicName`.
pub(crate) fn topic_name(name: &str) -> TopicName {
    TopicName(text(name))
}

/// A validated and decoded request.
#[derive(Debug)]
pub(crate) struct Request {
    /// The API key.
    pub(crate) api: ApiKey,
    /// The API version, which is one that the broker supports.
    pub(crate) version: i16,
    /// The correlation id, which the response echoes.
    pub(crate) correlation: i32,
    /// The request body.
    pub(crate) body: RequestKind,
    /// The client id. It is kept only for JoinGroup, and is empty otherwise.
    pub(crate) client: String,
}

/// The reason that a frame is not a supported request.
#[derive(Debug, PartialEq)]
pub(crate) enum Malformed {
    /// The frame is not a valid request. The connection must be closed.
    Frame(&'static str),
    /// The request's version is unsupported. [`unsupported_version_response`] may have a response
    /// for it.
    UnsupportedVersion(UnsupportedRequest),
}

/// A request with an unsupported version. Only its header has been read.
#[derive(Debug, PartialEq)]
pub(crate) struct UnsupportedRequest {
    /// The API key.
    pub(crate) api: ApiKey,
    /// The API version.
    pub(crate) version: i16,
    /// The correlation id, which the response echoes.
    pub(crate) correlation: i32,
    /// The bytes after the correlation id.
    rest: Chunks,
}

macro_rules! kinds {
    ($($key:ident $body:ident $class:literal $served:tt $advertised:tt $schema:ident;)+) => {
        /// A request body.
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

/// Parses a request. The whole request is validated before it is decoded. Records share the frame's
/// memory.
pub(crate) fn request(frame: impl Into<Chunks>, limits: &Limits) -> Result<Request, Malformed> {
    let frame = frame.into();
    if frame.len() > limits.request as u64 {
        return Err(Malformed::Frame("request exceeds the size limit"));
    }
    let mut reader = Reader::new(frame.parts());
    let (key, version, correlation) = read_header(&mut reader).map_err(Malformed::Frame)?;
    let Some(api) = api::find(key) else {
        return Err(Malformed::Frame("request has an unknown API key"));
    };
    if !(api.served.0..=api.served.1).contains(&version) {
        let api = api.key;
        let rest = rest(&frame, &reader);
        return Err(Malformed::UnsupportedVersion(UnsupportedRequest {
            api,
            version,
            correlation,
            rest,
        }));
    }
    let client = reader.text().map_err(Malformed::Frame)?;
    let client = client.filter(|_| api.key == ApiKey::JoinGroup);
    let client = client.map_or_else(String::new, |client| client.into_owned());
    if version >= api.request.flexible {
        reader.header_tags().map_err(Malformed::Frame)?;
    }
    // Trailing bytes are ignored, as in Kafka. librdkafka 2.16 sends some.
    reader::validate(reader.clone(), api.request, version).map_err(Malformed::Frame)?;
    let body = match api.key {
        ApiKey::Produce => {
            zero_copy::decode_produce(&frame, reader, version).ok().map(RequestKind::Produce)
        }
        key => decode_request(key, &mut rest(&frame, &reader).to_bytes(), version),
    };
    let body = body.ok_or(Malformed::Frame("failed to decode the request"))?;
    Ok(Request { api: api.key, version, correlation, body, client })
}

/// Returns the unread part of `frame`.
fn rest(frame: &Chunks, reader: &Reader<'_>) -> Chunks {
    let left = reader.left() as u64;
    frame.slice(frame.len() - left, left)
}

fn read_header(reader: &mut Reader<'_>) -> Result<(i16, i16, i32), ParseError> {
    Ok((reader.i16()?, reader.i16()?, reader.i32()?))
}

/// Encodes a response as a frame. Fails if `version` cannot represent `body`.
pub(crate) fn response<R: Encodable + HeaderVersion>(
    version: i16,
    correlation: i32,
    body: &R,
) -> io::Result<Chunks> {
    let size = body.compute_size(version).map_err(encode_error)?;
    let mut out = BytesMut::with_capacity(5 + size);
    write_response_header(&mut out, R::header_version(version) > 0, correlation);
    body.encode(&mut out, version).map_err(encode_error)?;
    Ok(out.freeze().into())
}

fn write_response_header(out: &mut impl BufMut, flexible: bool, correlation: i32) {
    out.put_i32(correlation);
    if flexible {
        out.put_u8(0);
    }
}

fn encode_error(why: impl std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, why.to_string())
}

/// A response type that can be decoded from a validated frame.
pub(crate) trait DecodeResponse: Sized {
    /// Decodes the response from `body`, a reader positioned within `frame`.
    fn read(frame: &Chunks, body: Reader<'_>, version: i16) -> Result<Self, ParseError>;
}

impl<R: Decodable> DecodeResponse for R {
    fn read(frame: &Chunks, body: Reader<'_>, version: i16) -> Result<R, ParseError> {
        let mut bytes = rest(frame, &body).to_bytes();
        R::decode(&mut bytes, version).map_err(|_| "failed to decode the response")
    }
}

/// A request type that can be encoded.
pub(crate) trait EncodeRequest {
    /// The API key.
    const KEY: i16;
    /// The response type.
    type Response: DecodeResponse;

    /// Appends the header `head` and the request, encoded in `version`, to `out`.
    fn write(&self, version: i16, out: &mut Chunks, head: BytesMut) -> io::Result<()>;
}

impl<R: KafkaRequest> EncodeRequest for R {
    const KEY: i16 = R::KEY;
    type Response = R::Response;

    fn write(&self, version: i16, out: &mut Chunks, mut head: BytesMut) -> io::Result<()> {
        head.reserve(self.compute_size(version).map_err(encode_error)?);
        self.encode(&mut head, version).map_err(encode_error)?;
        out.push(head.freeze());
        Ok(())
    }
}

/// Encodes a request as a frame.
pub(crate) fn encode_request<A: EncodeRequest>(
    version: i16,
    correlation: i32,
    client: &str,
    body: &A,
) -> io::Result<Chunks> {
    let api = api::find(A::KEY).ok_or_else(|| encode_error("unsupported API key"))?;
    let length = i16::try_from(client.len()).map_err(encode_error)?;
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

/// Returns the correlation id of a response frame.
pub(crate) fn correlation(frame: &Chunks) -> Option<i32> {
    let number = (frame.len() >= 4).then(|| frame.slice(0, 4).to_bytes())?;
    number.first_chunk().copied().map(i32::from_be_bytes)
}

/// Validates and decodes the response to a request of the given version.
pub(crate) fn decode_response<A: EncodeRequest>(
    version: i16,
    frame: impl Into<Chunks>,
) -> io::Result<A::Response> {
    let invalid = |why: &str| io::Error::new(io::ErrorKind::InvalidData, why.to_string());
    let api: &Api = api::find(A::KEY).ok_or_else(|| invalid("unsupported API key"))?;
    let frame = frame.into();
    let mut reader = Reader::new(frame.parts());
    reader.i32().map_err(invalid)?;
    // An ApiVersions response always uses the non-flexible header.
    if version >= api.response.flexible && api.key != ApiKey::ApiVersions {
        reader.header_tags().map_err(invalid)?;
    }
    if reader::validate(reader.clone(), api.response, version).map_err(invalid)? > 0 {
        return Err(invalid("trailing bytes after the response"));
    }
    A::Response::read(&frame, reader, version).map_err(invalid)
}
