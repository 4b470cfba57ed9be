//! Requests between members: a line of JSON in each direction, over pooled TCP connections.

use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde::de::DeserializeOwned;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use crate::resp::Result;
use crate::{Request, Server, api};

const PORT: u16 = 7001;

type Connection = BufReader<TcpStream>;

#[derive(Clone)]
pub struct Network(Vec<Peer>);

impl Network {
    pub fn resolve(hosts: &[&str]) -> io::Result<Self> {
        let peers = (1..).zip(hosts).map(|(id, host)| {
            let address = (*host, PORT).to_socket_addrs()?.next().ok_or(io::ErrorKind::NotFound)?;
            Ok(Peer { id, address, idle: Arc::default() })
        });
        peers.collect::<io::Result<_>>().map(Self)
    }

    pub fn peer(&self, id: u64) -> &Peer {
        self.0.iter().find(|peer| peer.id == id).expect("the id is not in the list of hosts")
    }
}

#[derive(Clone)]
pub struct Peer {
    pub id: u64,
    address: SocketAddr,
    idle: Arc<Mutex<Vec<Connection>>>,
}

impl Peer {
    /// A call that fails or is cancelled closes its connection, so no later call gets its response.
    pub async fn call<T: DeserializeOwned>(&self, request: &Request) -> io::Result<T> {
        let idle = self.idle.lock().unwrap().pop();
        let mut connection = match idle {
            Some(connection) => connection,
            None => wrap(TcpStream::connect(self.address).await?)?,
        };
        send(&mut connection, serde_json::to_string(request)?).await?;
        let response = receive(&mut connection).await?;
        self.idle.lock().unwrap().push(connection);
        Ok(response)
    }

    pub async fn call_raft<T>(&self, message: api::Message, limit: Duration) -> io::Result<T>
    where
        T: DeserializeOwned,
    {
        timeout(limit, self.call(&Request::Raft(Box::new(message)))).await?
    }
}

pub async fn listen(server: Server) -> io::Result<()> {
    let listener = TcpListener::bind(server.network.peer(server.id).address).await?;
    tokio::spawn(async move {
        loop {
            if let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve_connection(server.clone(), stream));
            }
        }
    });
    Ok(())
}

async fn serve_connection(server: Server, stream: TcpStream) -> Result<()> {
    let mut connection = wrap(stream)?;
    loop {
        let request = receive(&mut connection).await?;
        let response = server.handle(request).await?;
        send(&mut connection, response).await?;
    }
}

fn wrap(stream: TcpStream) -> io::Result<Connection> {
    stream.set_nodelay(true)?;
    Ok(BufReader::new(stream))
}

async fn send(connection: &mut Connection, json: String) -> io::Result<()> {
    connection.write_all((json + "\n").as_bytes()).await
}

async fn receive<T: DeserializeOwned>(connection: &mut Connection) -> io::Result<T> {
    let mut line = String::new();
    connection.read_line(&mut line).await?;
    let json = line.strip_suffix('\n').ok_or(io::ErrorKind::UnexpectedEof)?;
    Ok(serde_json::from_str(json)?)
}
