// A replicated key-value store without a leader (Attiya, Bar-Noy and Dolev). Any node serves
// `PUT key value` and `GET key`, through a majority of the replicas. It is plain tokio code.

use std::collections::HashMap;
use std::io::{Error, ErrorKind, Result};
use std::sync::Arc;
use std::time::Duration;

use tokio::fs::{self, File, OpenOptions};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Mutex, mpsc};
use tokio::time::timeout;

const LOG: &str = "kv.log";
const REPLICA_TIMEOUT: Duration = Duration::from_millis(500);

/// A version and a value. Of two with the same version, the greater value is the newer.
type Versioned = (u64, String);

/// A connection that carries one request and one reply at a time, each on a line.
pub struct Connection(BufReader<TcpStream>);

impl Connection {
    pub async fn open(address: &str) -> Result<Connection> {
        Ok(Connection(BufReader::new(TcpStream::connect(address).await?)))
    }

    pub async fn call(&mut self, request: &str) -> Result<String> {
        self.send(request).await?;
        self.receive().await
    }

    async fn send(&mut self, line: &str) -> Result<()> {
        self.0.write_all(format!("{line}\n").as_bytes()).await?;
        self.0.flush().await
    }

    async fn receive(&mut self) -> Result<String> {
        let mut line = String::new();
        self.0.read_line(&mut line).await?;
        if line.pop() == Some('\n') { Ok(line) } else { Err(ErrorKind::UnexpectedEof.into()) }
    }
}

fn parse_versioned(text: &str) -> Option<Versioned> {
    let (version, value) = text.split_once(' ')?;
    Some((version.parse().ok()?, value.to_string()))
}

/// This node's copy of the data.
struct Store {
    table: HashMap<String, Versioned>,
    log: File,
}

impl Store {
    /// Replays the log up to its first torn record.
    async fn recover() -> Result<Store> {
        let log = OpenOptions::new().create(true).append(true).open(LOG).await?;
        let mut table = HashMap::new();
        let mut valid_len = 0;
        for line in fs::read(LOG).await?.split_inclusive(|byte| *byte == b'\n') {
            let Some((key, entry)) = Store::parse_record(line) else { break };
            table.insert(key, entry);
            valid_len += line.len() as u64;
        }
        log.set_len(valid_len).await?;
        log.sync_all().await?;
        Ok(Store { table, log })
    }

    fn parse_record(line: &[u8]) -> Option<(String, Versioned)> {
        let (checksum, record) = str::from_utf8(line).ok()?.split_once(' ')?;
        let (key, entry) = record.strip_suffix('\n')?.split_once(' ')?;
        let is_intact = checksum.parse() == Ok(crc32fast::hash(record.as_bytes()));
        is_intact.then_some((key.to_string(), parse_versioned(entry)?))
    }

    async fn write(&mut self, key: &str, entry: Versioned) -> Result<()> {
        if self.table.get(key).is_none_or(|old| *old < entry) {
            let record = format!("{key} {} {}\n", entry.0, entry.1);
            let line = format!("{} {record}", crc32fast::hash(record.as_bytes()));
            self.log.write_all(line.as_bytes()).await?;
            self.log.flush().await?;
            self.log.sync_data().await?;
            self.table.insert(key.to_string(), entry);
        }
        Ok(())
    }
}

struct Replica {
    address: String,
    idle: Mutex<Vec<Connection>>,
}

impl Replica {
    async fn call(&self, request: &str) -> Result<String> {
        let idle = self.idle.lock().await.pop();
        let mut connection = match idle {
            Some(connection) => connection,
            None => Connection::open(&self.address).await?,
        };
        let reply = connection.call(request).await?;
        self.idle.lock().await.push(connection);
        Ok(reply)
    }
}

struct Node {
    store: Mutex<Store>,
    replicas: Vec<Arc<Replica>>,
}

impl Node {
    /// Sends a request to all replicas, and returns the newest entry in the replies of a majority.
    async fn ask_majority(&self, request: String) -> Result<Versioned> {
        let (sender, mut replies) = mpsc::unbounded_channel();
        for replica in self.replicas.clone() {
            let sender = sender.clone();
            let request = request.clone();
            tokio::spawn(async move {
                if let Ok(Ok(reply)) = timeout(REPLICA_TIMEOUT, replica.call(&request)).await {
                    _ = sender.send(parse_versioned(&reply));
                }
            });
        }
        drop(sender);
        let mut newest = Versioned::default();
        for _ in 0..self.replicas.len() / 2 + 1 {
            newest = newest.max(replies.recv().await.flatten().ok_or(ErrorKind::TimedOut)?);
        }
        Ok(newest)
    }

    async fn execute(&self, request: &str) -> Result<String> {
        let invalid = || Error::from(ErrorKind::InvalidInput);
        let (command, rest) = request.split_once(' ').ok_or_else(invalid)?;
        let (key, argument) = rest.split_once(' ').unwrap_or((rest, ""));
        match command {
            "PUT" => {
                let (version, _) = self.ask_majority(format!("LOAD {key}")).await?;
                self.ask_majority(format!("STORE {key} {} {argument}", version + 1)).await?;
                Ok("OK".to_string())
            }
            "GET" => {
                let (version, value) = self.ask_majority(format!("LOAD {key}")).await?;
                // Only a minority may have this value, and a later read must not miss it.
                self.ask_majority(format!("STORE {key} {version} {value}")).await?;
                Ok(value)
            }
            "LOAD" => {
                let entry = self.store.lock().await.table.get(key).cloned().unwrap_or_default();
                Ok(format!("{} {}", entry.0, entry.1))
            }
            "STORE" => {
                let entry = parse_versioned(argument).ok_or_else(invalid)?;
                self.store.lock().await.write(key, entry).await?;
                Ok(argument.to_string())
            }
            _ => Err(invalid()),
        }
    }

    async fn handle(self: Arc<Node>, mut connection: Connection) -> Result<()> {
        loop {
            let request = connection.receive().await?;
            connection.send(&self.execute(&request).await?).await?;
        }
    }
}

/// Runs one node. `cluster` has the addresses of all nodes, including this one.
pub async fn serve(port: u16, cluster: Vec<String>) -> Result<()> {
    let replica = |address| Arc::new(Replica { address, idle: Mutex::default() });
    let replicas = cluster.into_iter().map(replica).collect();
    let node = Arc::new(Node { store: Mutex::new(Store::recover().await?), replicas });
    let listener = TcpListener::bind(("0.0.0.0", port)).await?;
    loop {
        let (stream, _) = listener.accept().await?;
        tokio::spawn(node.clone().handle(Connection(BufReader::new(stream))));
    }
}
