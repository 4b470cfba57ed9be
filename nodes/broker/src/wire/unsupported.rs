//! Responses to requests with an unsupported version. An ApiVersions request that is too new gets
//! the supported versions in the version 0 format. Versions that are advertised but not served (see
//! `api`) are rejected in their own format, with `UNSUPPORTED_VERSION` for each requested topic or
//! partition. The response is built from the request and response schemas. Any other version gets
//! no response, and the connection is closed.
//!
//! The advertised-only versions are not served because they use message formats 0 and 1, which are
//! obsolete.

use bytes::{BufMut, BytesMut};
use host::Chunks;
use kafka_protocol::messages::api_versions_response::ApiVersion;
use kafka_protocol::messages::{ApiKey, ApiVersionsResponse};

use super::reader::{self, ParseError, WireReader};
use super::{UnsupportedVersionRequest, encode_response, write_response_header};
use crate::api::schema::WireType;
use crate::api::{self, APIS};

/// Kafka's error code for an unsupported API version.
const UNSUPPORTED_VERSION_CODE: i16 = 35;

/// Builds the ApiVersions response that lists the advertised versions.
pub(crate) fn api_versions_response(error: i16) -> ApiVersionsResponse {
    let advertised = APIS.iter().filter_map(|api| Some((api.key, api.advertised_versions?)));
    let keys = advertised.map(|(key, (min, max))| {
        ApiVersion::default().with_api_key(key as i16).with_min_version(min).with_max_version(max)
    });
    ApiVersionsResponse::default().with_error_code(error).with_api_keys(keys.collect())
}

/// Returns the error response to a request with an unsupported version, or `None` if it cannot be
/// encoded or the request expects no response.
pub(crate) fn unsupported_version_response(request: &UnsupportedVersionRequest) -> Option<Chunks> {
    if request.api_key == ApiKey::ApiVersions {
        return encode_response(
            0,
            request.correlation_id,
            &api_versions_response(UNSUPPORTED_VERSION_CODE),
        )
        .ok();
    }
    let api = api::find_api(request.api_key as i16)?;
    let (first, last) = api.advertised_versions?;
    if !(first..=last).contains(&request.version) {
        return None;
    }
    // None of these versions is flexible.
    let mut body = WireReader::new(&request.unparsed_chunks);
    body.read_nullable_string().ok()?;
    reader::validate_message(body.clone(), api.request_schema, request.version).ok()?;
    body.set_version(request.version, false);
    // The first field is `acks`, and acks=0 expects no response.
    if request.api_key == ApiKey::Produce && body.clone().read_i16().ok()? == 0 {
        return None;
    }
    let entries =
        read_entries_to_echo(&mut body, api.request_schema.body.field_types(request.version))
            .ok()?;
    let mut out = BytesMut::with_capacity(64 + 2 * body.remaining_bytes());
    write_response_header(&mut out, false, request.correlation_id);
    write_error_fields(
        &mut out,
        api.response_schema.body.field_types(request.version),
        request.version,
        &entries,
    );
    Some(out.freeze().into())
}

/// A topic or partition in a request: its encoded first field, which the response echoes, and its
/// nested entries.
struct EchoedTopicOrPartition(Vec<u8>, Vec<EchoedTopicOrPartition>);

/// Reads the entries of the first array of structs among `fields`.
fn read_entries_to_echo(
    body: &mut WireReader<'_>,
    fields: impl Iterator<Item = &'static WireType>,
) -> Result<Vec<EchoedTopicOrPartition>, ParseError> {
    let mut found = None;
    for kind in fields {
        let WireType::Array(WireType::Struct(group), _) = kind else {
            body.validate_field(kind)?;
            continue;
        };
        let read_entry = |body: &mut WireReader<'_>| {
            let mut fields = group.field_types(body.version());
            let name = match fields.next() {
                Some(WireType::Text(_)) => {
                    let name = body.read_nullable_string()?.unwrap_or_default();
                    [&(name.len() as i16).to_be_bytes(), name.as_bytes()].concat()
                }
                _ => body.read_byte_array::<4>()?.to_vec(),
            };
            Ok(EchoedTopicOrPartition(name, read_entries_to_echo(body, fields)?))
        };
        let all = (0..body.read_i32()?)
            .map(|_| read_entry(body))
            .collect::<Result<Vec<_>, ParseError>>()?;
        found.get_or_insert(all);
    }
    Ok(found.unwrap_or_default())
}

/// Writes the fields of an error response: the error code, the echoed names, and placeholder values
/// elsewhere.
fn write_error_fields(
    out: &mut BytesMut,
    fields: impl Iterator<Item = &'static WireType>,
    version: i16,
    entries: &[EchoedTopicOrPartition],
) {
    for kind in fields {
        match kind {
            WireType::Fixed(2) => out.put_i16(UNSUPPORTED_VERSION_CODE),
            WireType::Fixed(8) => out.put_i64(-1),
            WireType::Text(_) => out.put_i16(-1),
            WireType::Array(WireType::Struct(group), _) => {
                out.put_i32(entries.len() as i32);
                for EchoedTopicOrPartition(name, below) in entries {
                    out.put_slice(name);
                    write_error_fields(out, group.field_types(version).skip(1), version, below);
                }
            }
            // No throttling, no records.
            _ => out.put_i32(0),
        }
    }
}
