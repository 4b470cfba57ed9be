//! Reads one HTTP/1 response. `ureq-proto` frames it: interim responses, chunks and trailers.

use bytes::{Buf, BytesMut};
use ureq_proto::client::state::{RecvBody, RecvResponse};
use ureq_proto::client::{Call, RecvBodyResult, RecvResponseResult, SendRequestResult};
use ureq_proto::http::Request;
use ureq_proto::{BodyMode, Error};

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct HttpResponse {
    pub status: u16,
    pub body: Vec<u8>,
    /// Whether the server accepts no more requests on the connection.
    pub closes: bool,
}

enum Stage {
    Head(Call<RecvResponse>),
    Body(Call<RecvBody>),
}

/// Has what has arrived of a response.
#[derive(Default)]
pub(super) struct HttpReader {
    /// `None` between two responses.
    stage: Option<Stage>,
    response: HttpResponse,
}

/// The responses to all our methods are framed like that to a `GET`. We write the real request
/// ourselves, because hand-written servers often depend on the case of `Content-Length`.
fn await_response() -> Call<RecvResponse> {
    let request = Request::get("http://service/").body(()).expect("the URL is valid");
    let mut call = Call::new(request).expect("the request is valid").proceed();
    call.write(&mut [0; 64]).expect("the request fits");
    match call.proceed() {
        Ok(Some(SendRequestResult::RecvResponse(call))) => call,
        _ => unreachable!("a GET has no body"),
    }
}

impl HttpReader {
    /// Consumes `input` up to the end of the response, and returns that once it is complete.
    pub fn read(
        &mut self,
        input: &mut BytesMut,
        is_at_end: bool,
    ) -> Result<Option<HttpResponse>, Error> {
        let mut stage = self.stage.take().unwrap_or_else(|| Stage::Head(await_response()));
        let closes = loop {
            let consumed = match &mut stage {
                Stage::Head(call) => {
                    let (consumed, head) = call.try_response(input, false)?;
                    self.response.status = head.map_or(0, |head| head.status().as_u16());
                    consumed
                }
                Stage::Body(call) => self.read_body(call, input)?,
            };
            input.advance(consumed);
            stage = match stage {
                // The server has switched to another protocol.
                Stage::Head(_) if self.response.status == 101 => break true,
                Stage::Head(call) if call.can_proceed() => match call.proceed().expect("it can") {
                    RecvResponseResult::RecvBody(call) => Stage::Body(call),
                    RecvResponseResult::Redirect(call) => break call.must_close_connection(),
                    RecvResponseResult::Cleanup(call) => break call.must_close_connection(),
                },
                Stage::Body(call) if is_complete(&call, is_at_end && input.is_empty()) => {
                    match call.proceed().expect("it is complete") {
                        RecvBodyResult::Redirect(call) => break call.must_close_connection(),
                        RecvBodyResult::Cleanup(call) => break call.must_close_connection(),
                    }
                }
                stage if consumed == 0 => {
                    self.stage = Some(stage);
                    return Ok(None);
                }
                stage => stage,
            };
        };
        Ok(Some(HttpResponse { closes, ..std::mem::take(&mut self.response) }))
    }

    fn read_body(&mut self, call: &mut Call<RecvBody>, input: &[u8]) -> Result<usize, Error> {
        let body = &mut self.response.body;
        let start = body.len();
        body.resize(start + input.len(), 0);
        let (consumed, produced) = call.read(input, &mut body[start..])?;
        body.truncate(start + produced);
        Ok(consumed)
    }
}

fn is_complete(call: &Call<RecvBody>, is_at_end: bool) -> bool {
    call.can_proceed() && (is_at_end || call.body_mode() != BodyMode::CloseDelimited)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const CHUNKED: &str =
        "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nab\r\n1;a=b\r\nc\r\n0\r\n";
    const SIZED: &str = "Content-Length: 3\r\n\r\nabc";

    proptest! {
        #[test]
        fn legal_response_is_read_however_it_is_split(piece_len in 1usize..200) {
            for (text, closes) in [
                (format!("HTTP/1.1 200 OK\r\n{SIZED}"), false),
                (format!("{CHUNKED}\r\n"), false),
                (format!("{CHUNKED}Server-Timing: db\r\nDigest: 1\r\n\r\n"), false),
                (format!("HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 103 Hint\r\nLink: </a>\r\n\r\nHTTP/1.1 200 OK\r\n{SIZED}"), false),
                (format!("HTTP/1.1 200 OK\r\nConnection: Upgrade, close\r\n{SIZED}"), true),
                (format!("HTTP/1.0 200 OK\r\n{SIZED}"), true),
                (format!("HTTP/1.0 200 OK\r\nConnection: Keep-Alive\r\n{SIZED}"), false),
            ] {
                let mut reader = HttpReader::default();
                let mut input = BytesMut::new();
                let mut responses = Vec::new();
                for piece in text.as_bytes().chunks(piece_len) {
                    prop_assert!(responses.is_empty(), "{}", text);
                    input.extend_from_slice(piece);
                    responses.extend(reader.read(&mut input, false).unwrap());
                }
                prop_assert_eq!(responses, [HttpResponse { status: 200, body: "abc".into(), closes }]);
                prop_assert!(input.is_empty());
            }
        }

        #[test]
        fn damaged_response_causes_no_panic(at: prop::sample::Index, bytes in "[ -~\r\n]{0,12}") {
            let mut text = format!("HTTP/1.1 100 Continue\r\n\r\n{CHUNKED}A: b\r\n\r\n");
            text.insert_str(at.index(text.len()), &bytes);
            _ = HttpReader::default().read(&mut text.as_str().into(), true);
        }
    }

    #[test]
    fn close_ends_only_a_body_that_has_no_length() {
        let read = |text: &str, is_at_end| HttpReader::default().read(&mut text.into(), is_at_end);
        let open = "HTTP/1.0 200 OK\r\n\r\nabc";
        assert_eq!(read(open, false).unwrap(), None);
        assert_eq!(read(open, true).unwrap().unwrap().body, b"abc");
        assert_eq!(read("HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nabc", true).unwrap(), None);
        assert_eq!(read("HTTP/1.1 204 No Content\r\n\r\n", false).unwrap().unwrap().status, 204);
    }
}
