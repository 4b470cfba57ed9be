//! A server of the Redis protocol (SET, GET and DEL) over a key-value store, with one thread per
//! connection.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::{env, panic, process, thread};

pub type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// Threads call these methods concurrently. A write is acknowledged when its method returns `Ok`.
pub trait Store: Sync {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>>;
    fn put(&self, key: &[u8], value: &[u8]) -> Result<()>;
    /// Returns whether the key existed.
    fn delete(&self, key: &[u8]) -> Result<bool>;
}

/// Listens on port 7000, or on the one in the variable `PORT`. From then on, a panic in any thread
/// exits the process with 101.
pub fn serve(store: &impl Store) -> Result<()> {
    let print_panic = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        print_panic(info);
        process::exit(101);
    }));
    let port = env::var("PORT").map_or(Ok(7000), |port| port.parse())?;
    // The standard library sets SO_REUSEADDR.
    let listener = TcpListener::bind(("0.0.0.0", port))?;
    thread::scope(|scope| {
        for connection in listener.incoming().flatten() {
            scope.spawn(move || serve_connection(store, &connection));
        }
    });
    Ok(())
}

fn serve_connection(store: &impl Store, mut connection: &TcpStream) -> Result<()> {
    connection.set_nodelay(true)?;
    let mut stream = BufReader::new(connection);
    loop {
        let command = read_command(&mut stream)?;
        let Some((name, arguments)) = command.split_first() else { continue };
        let reply = execute(store, name, arguments).unwrap_or_else(|error| {
            let text = error.to_string().replace(['\r', '\n'], " ");
            eprintln!("error: {text}");
            format!("-ERR {text}\r\n").into_bytes()
        });
        connection.write_all(&reply)?;
    }
}

fn execute(store: &impl Store, name: &[u8], arguments: &[Vec<u8>]) -> Result<Vec<u8>> {
    Ok(match (name.to_ascii_uppercase().as_slice(), arguments) {
        (b"GET", [key]) => match store.get(key)? {
            Some(value) => [format!("${}\r\n", value.len()).as_bytes(), &value, b"\r\n"].concat(),
            None => b"$-1\r\n".to_vec(),
        },
        (b"SET", [key, value]) => {
            store.put(key, value)?;
            b"+OK\r\n".to_vec()
        }
        (b"DEL", [key]) => format!(":{}\r\n", u8::from(store.delete(key)?)).into_bytes(),
        (b"PING", []) => b"+PONG\r\n".to_vec(),
        _ => b"-ERR unknown command\r\n".to_vec(),
    })
}

/// Reads an array of bulk strings, or an inline command.
fn read_command(stream: &mut impl BufRead) -> Result<Vec<Vec<u8>>> {
    let line = read_line(stream)?;
    if !line.starts_with(b"*") {
        let words = line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
        return Ok(words.map(<[u8]>::to_vec).collect());
    }
    (0..parse_length(&line)?).map(|_| read_bulk_string(stream)).collect()
}

fn read_bulk_string(stream: &mut impl BufRead) -> Result<Vec<u8>> {
    let length = parse_length(&read_line(stream)?)?;
    let mut bytes = vec![0; length + 2];
    Read::read_exact(stream, &mut bytes)?;
    bytes.truncate(length);
    Ok(bytes)
}

fn read_line(stream: &mut impl BufRead) -> io::Result<Vec<u8>> {
    let mut line = Vec::new();
    stream.read_until(b'\n', &mut line)?;
    if line.ends_with(b"\n") { Ok(line) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
}

/// Parses a header such as `*3` or `$5`.
fn parse_length(line: &[u8]) -> Result<usize> {
    Ok(str::from_utf8(&line[1..])?.trim().parse()?)
}
