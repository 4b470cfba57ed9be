//! What who asks in a version that is not served is told. Whoever sends ApiVersions in too new a version
//! learns in the oldest format what there is. Versions that are only advertised (`api`) are refused in
//! their own format, each topic or partition that was named with `UNSUPPORTED_VERSION`, by the schemas of
//! request and answer. Everything else has no answer: the connection is to be closed.
//!
//! Left out: serving these. Their batches are of formats 0 and 1, which nobody writes any more.

use bytes::{BufMut, BytesMut};
use host::Chunks;
use kafka_protocol::messages::api_versions_response::ApiVersion;
use kafka_protocol::messages::{ApiKey, ApiVersionsResponse};

use super::reader::{self, Reader, Why};
use super::{Unserved, response, response_head};
use crate::api::schema::Kind;
use crate::api::{self, APIS};

/// Kafka's code for it.
const UNSUPPORTED_VERSION: i16 = 35;

/// What this broker says it speaks.
pub(crate) fn api_versions(error: i16) -> ApiVersionsResponse {
    let told = APIS.iter().filter_map(|api| Some((api.key, api.advertised?)));
    let keys = told.map(|(key, (min, max))| {
        ApiVersion::default().with_api_key(key as i16).with_min_version(min).with_max_version(max)
    });
    ApiVersionsResponse::default().with_error_code(error).with_api_keys(keys.collect())
}

/// The answer to a request of a version that is not served; `None` if there is no way to say it, or if
/// the request wants no answer.
pub(crate) fn refusal(asked: &Unserved) -> Option<Chunks> {
    if asked.api == ApiKey::ApiVersions {
        return response(0, asked.correlation, &api_versions(UNSUPPORTED_VERSION)).ok();
    }
    let api = api::find(asked.api as i16)?;
    let (first, last) = api.advertised?;
    if !(first..=last).contains(&asked.version) {
        return None;
    }
    // None of these versions is flexible.
    let mut body = Reader::new(asked.rest.parts());
    body.text().ok()?;
    reader::walk(body.clone(), api.request, asked.version).ok()?;
    body.become_version(asked.version, false);
    // Its first field says whether anybody waits for an answer.
    if asked.api == ApiKey::Produce && body.clone().i16().ok()? == 0 {
        return None;
    }
    let named = named(&mut body, api.request.body.kinds(asked.version)).ok()?;
    let mut out = BytesMut::with_capacity(64 + 2 * body.left());
    response_head(&mut out, false, asked.correlation);
    refuse(&mut out, api.response.body.kinds(asked.version), asked.version, &named);
    Some(out.freeze().into())
}

/// A topic or a partition that a request names: its first field, which stands first in the answer too, and
/// what is named below it.
struct Named(Vec<u8>, Vec<Named>);

/// What the first list of groups among these fields names.
fn named(
    body: &mut Reader<'_>,
    fields: impl Iterator<Item = &'static Kind>,
) -> Result<Vec<Named>, Why> {
    let mut found = None;
    for kind in fields {
        let Kind::List(Kind::Group(group), _) = kind else {
            body.kind(kind)?;
            continue;
        };
        let one = |body: &mut Reader<'_>| {
            let mut fields = group.kinds(body.version());
            let name = match fields.next() {
                Some(Kind::Text(_)) => {
                    let name = body.text()?.unwrap_or_default();
                    [&(name.len() as i16).to_be_bytes(), name.as_bytes()].concat()
                }
                _ => body.array::<4>()?.to_vec(),
            };
            Ok(Named(name, named(body, fields)?))
        };
        let all = (0..body.i32()?).map(|_| one(body)).collect::<Result<Vec<_>, Why>>()?;
        found.get_or_insert(all);
    }
    Ok(found.unwrap_or_default())
}

/// Writes fields of an answer: the code, names again, and everywhere else that nothing is known.
fn refuse(
    out: &mut BytesMut,
    fields: impl Iterator<Item = &'static Kind>,
    version: i16,
    named: &[Named],
) {
    for kind in fields {
        match kind {
            Kind::Fixed(2) => out.put_i16(UNSUPPORTED_VERSION),
            Kind::Fixed(8) => out.put_i64(-1),
            Kind::Text(_) => out.put_i16(-1),
            Kind::List(Kind::Group(group), _) => {
                out.put_i32(named.len() as i32);
                for Named(name, below) in named {
                    out.put_slice(name);
                    refuse(out, group.kinds(version).skip(1), version, below);
                }
            }
            // No throttling, no records.
            _ => out.put_i32(0),
        }
    }
}
