//! Stores each key in a separate file, written with the atomic-write-file crate. Before 0.2.0,
//! `commit` renamed the new file but left the directory fsync to the caller, so a power loss could
//! undo writes that this service had acknowledged. Since 0.2.0, `commit` fsyncs the directory
//! itself.

#[cfg(not(feature = "fixed"))]
use faulty::AtomicWriteFile;
#[cfg(feature = "fixed")]
use fixed::AtomicWriteFile;
use std::io::{self, Write};
use tiny_http::{Method, Request, Response, Server};

fn main() {
    let server = Server::http("0.0.0.0:8080").expect("port 8080 is free");
    for mut request in server.incoming_requests() {
        let (status, body) = match handle(&mut request) {
            Ok(body) => (200, body),
            Err(error) if error.kind() == io::ErrorKind::NotFound => (404, Vec::new()),
            Err(error) => (500, error.to_string().into_bytes()),
        };
        // The client may have disconnected.
        let _ = request.respond(Response::from_data(body).with_status_code(status));
    }
}

fn handle(request: &mut Request) -> io::Result<Vec<u8>> {
    let file = request.url().trim_start_matches('/').replace('/', "_");
    if *request.method() != Method::Put {
        return std::fs::read(file);
    }
    let mut value = Vec::new();
    request.as_reader().read_to_end(&mut value)?;
    let mut file = AtomicWriteFile::open(file)?;
    file.write_all(&value)?;
    file.commit()?;
    Ok(Vec::new())
}
