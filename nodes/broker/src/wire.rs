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

use bytes::{BufMut, Bytes};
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

pub(crate) use unsupported::{api_versions_response, unsupported_version_response};
pub(crate) use zero_copy::{
    FetchedPartition, FetchedTopic, ProduceTopicBatches, ZeroCopyFetchRequest,
    ZeroCopyFetchResponse, ZeroCopyProduceRequest,
};

use crate::api::{self, KafkaApi};
use crate::batch::SizeLimits;
use reader::{ParseError, WireReader};

/// The initial capacity for an encoded message. Computing the exact size costs as much as encoding.
const USUAL_MESSAGE_BYTES: usize = 256;

/// Converts a string to the protocol's string type.
pub(crate) fn str_bytes(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_string())
}

/// Converts a string to a `TopicName`.
pub(crate) fn topic_name(name: &str) -> TopicName {
    TopicName(str_bytes(name))
}

/// A validated and decoded request.
#[derive(Debug)]
pub(crate) struct DecodedRequest {
    /// The API key.
    pub(crate) api_key: ApiKey,
    /// The API version, which is one that the broker supports.
    pub(crate) version: i16,
    /// The correlation id, which the response echoes.
    pub(crate) correlation_id: i32,
    /// The request body.
    pub(crate) body: RequestKind,
    /// The client id. It is kept only for JoinGroup, and is empty otherwise.
    pub(crate) client_id: String,
}

/// The reason that a frame is not a supported request.
#[derive(Debug, PartialEq)]
pub(crate) enum RequestParseError {
    /// The frame is not a valid request. The connection must be closed.
    InvalidFrame(&'static str),
    /// The request's version is unsupported. [`unsupported_version_response`] may have a response
    /// for it.
    UnsupportedVersion(UnsupportedVersionRequest),
}

/// A request with an unsupported version. Only its header has been read.
#[derive(Debug, PartialEq)]
pub(crate) struct UnsupportedVersionRequest {
    /// The API key.
    pub(crate) api_key: ApiKey,
    /// The API version.
    pub(crate) version: i16,
    /// The correlation id, which the response echoes.
    pub(crate) correlation_id: i32,
    /// The bytes after the correlation id.
    unparsed_chunks: Chunks,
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
pub(crate) fn parse_request(
    frame: impl Into<Chunks>,
    limits: &SizeLimits,
) -> Result<DecodedRequest, RequestParseError> {
    let frame = frame.into();
    if frame.len() > limits.request_max as u64 {
        return Err(RequestParseError::InvalidFrame("request exceeds the size limit"));
    }
    let mut reader = WireReader::new(&frame);
    let (key, version, correlation_id) =
        read_request_header(&mut reader).map_err(RequestParseError::InvalidFrame)?;
    let Some(api) = api::find_api(key) else {
        return Err(RequestParseError::InvalidFrame("request has an unknown API key"));
    };
    if !(api.served_versions.0..=api.served_versions.1).contains(&version) {
        let api_key = api.key;
        let unparsed_chunks = unread_chunks(&frame, &reader);
        return Err(RequestParseError::UnsupportedVersion(UnsupportedVersionRequest {
            api_key,
            version,
            correlation_id,
            unparsed_chunks,
        }));
    }
    let client = reader.read_nullable_string().map_err(RequestParseError::InvalidFrame)?;
    let client = client.filter(|_| api.key == ApiKey::JoinGroup);
    let client_id = client.map_or_else(String::new, |client| client.into_owned());
    if version >= api.request_schema.first_flexible_version {
        reader.skip_header_tags().map_err(RequestParseError::InvalidFrame)?;
    }
    // Trailing bytes are ignored, as in Kafka. librdkafka 2.16 sends some.
    reader::validate_message(reader.clone(), api.request_schema, version)
        .map_err(RequestParseError::InvalidFrame)?;
    let body = match api.key {
        ApiKey::Produce => {
            zero_copy::decode_produce(&frame, reader, version).ok().map(RequestKind::Produce)
        }
        key => decode_request(key, &mut unread_chunks(&frame, &reader).to_bytes(), version),
    };
    let body = body.ok_or(RequestParseError::InvalidFrame("failed to decode the request"))?;
    Ok(DecodedRequest { api_key: api.key, version, correlation_id, body, client_id })
}

/// Returns the unread part of `frame`.
fn unread_chunks(frame: &Chunks, reader: &WireReader<'_>) -> Chunks {
    let left = reader.remaining_bytes() as u64;
    frame.slice(frame.len() - left, left)
}

fn read_request_header(reader: &mut WireReader<'_>) -> Result<(i16, i16, i32), ParseError> {
    Ok((reader.read_i16()?, reader.read_i16()?, reader.read_i32()?))
}

/// Encodes a response as a frame. Fails if `version` cannot represent `body`.
pub(crate) fn encode_response<R: Encodable + HeaderVersion>(
    version: i16,
    correlation: i32,
    body: &R,
) -> io::Result<Chunks> {
    let mut out = Vec::with_capacity(USUAL_MESSAGE_BYTES);
    write_response_header(&mut out, R::header_version(version) > 0, correlation);
    body.encode(&mut out, version).map_err(to_encode_error)?;
    Ok(out.into())
}

fn write_response_header(out: &mut impl BufMut, flexible: bool, correlation: i32) {
    out.put_i32(correlation);
    if flexible {
        out.put_u8(0);
    }
}

fn to_encode_error(why: impl std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, why.to_string())
}

/// A response type that can be decoded from a validated frame.
pub(crate) trait DecodeResponse: Sized {
    /// Decodes the response from `body`, a reader positioned within `frame`.
    fn read(frame: &Chunks, body: WireReader<'_>, version: i16) -> Result<Self, ParseError>;
}

impl<R: Decodable> DecodeResponse for R {
    fn read(frame: &Chunks, body: WireReader<'_>, version: i16) -> Result<R, ParseError> {
        let mut bytes = unread_chunks(frame, &body).to_bytes();
        R::decode(&mut bytes, version).map_err(|_| "failed to decode the response")
    }
}

/// A request type that can be encoded.
pub(crate) trait EncodeRequest {
    /// The API key.
    const API_KEY: i16;
    /// The response type.
    type Response: DecodeResponse;

    /// Returns the header `head`, followed by the request in `version`.
    fn encode_after(&self, head: Vec<u8>, version: i16) -> io::Result<Chunks>;
}

impl<R: KafkaRequest> EncodeRequest for R {
    const API_KEY: i16 = R::KEY;
    type Response = R::Response;

    fn encode_after(&self, mut head: Vec<u8>, version: i16) -> io::Result<Chunks> {
        self.encode(&mut head, version).map_err(to_encode_error)?;
        Ok(head.into())
    }
}

/// Encodes a request as a frame.
pub(crate) fn encode_request<A: EncodeRequest>(
    version: i16,
    correlation: i32,
    client: &str,
    body: &A,
) -> io::Result<Chunks> {
    let api = api::find_api(A::API_KEY).ok_or_else(|| to_encode_error("unsupported API key"))?;
    let length = i16::try_from(client.len()).map_err(to_encode_error)?;
    let mut head = Vec::with_capacity(USUAL_MESSAGE_BYTES);
    head.put_i16(api.key as i16);
    head.put_i16(version);
    head.put_i32(correlation);
    head.put_i16(length);
    head.put_slice(client.as_bytes());
    if version >= api.request_schema.first_flexible_version {
        head.put_u8(0);
    }
    body.encode_after(head, version)
}

/// Returns the correlation id of a response frame.
pub(crate) fn response_correlation_id(frame: &Chunks) -> Option<i32> {
    WireReader::new(frame).read_i32().ok()
}

/// Validates and decodes the response to a request of the given version.
pub(crate) fn decode_response<A: EncodeRequest>(
    version: i16,
    frame: impl Into<Chunks>,
) -> io::Result<A::Response> {
    let invalid = |why: &str| io::Error::new(io::ErrorKind::InvalidData, why.to_string());
    let api: &KafkaApi = api::find_api(A::API_KEY).ok_or_else(|| invalid("unsupported API key"))?;
    let frame = frame.into();
    let mut reader = WireReader::new(&frame);
    reader.read_i32().map_err(invalid)?;
    // An ApiVersions response always uses the non-flexible header.
    if version >= api.response_schema.first_flexible_version && api.key != ApiKey::ApiVersions {
        reader.skip_header_tags().map_err(invalid)?;
    }
    if reader::validate_message(reader.clone(), api.response_schema, version).map_err(invalid)? > 0
    {
        return Err(invalid("trailing bytes after the response"));
    }
    A::Response::read(&frame, reader, version).map_err(invalid)
}
