//! The service on plain madsim. madsim-tokio has no simulated `fs`, so a small adapter appends to
//! madsim's files, on which a write and an fsync take no time and lose nothing.

use madsim::net::NetSim;
use madsim::runtime::Runtime;

use super::{NODE_COUNT, PORT, addresses};

mod tokio {
    pub use ::tokio::{io, sync};
    pub use madsim::task::spawn;
    pub use madsim::{net, time};

    pub mod fs {
        use std::io::Result;

        pub use madsim::fs::read;

        pub struct OpenOptions;

        impl OpenOptions {
            pub fn new() -> OpenOptions {
                OpenOptions
            }

            pub fn create(self, _: bool) -> OpenOptions {
                self
            }

            pub fn append(self, _: bool) -> OpenOptions {
                self
            }

            /// No node restarts, so the file is always new.
            pub async fn open(self, path: &str) -> Result<File> {
                Ok(File { file: madsim::fs::File::create(path).await?, len: 0 })
            }
        }

        pub struct File {
            file: madsim::fs::File,
            len: u64,
        }

        impl File {
            pub async fn write_all(&mut self, data: &[u8]) -> Result<()> {
                self.file.write_all_at(data, self.len).await?;
                self.len += data.len() as u64;
                Ok(())
            }

            pub async fn flush(&self) -> Result<()> {
                Ok(())
            }

            pub async fn sync_data(&self) -> Result<()> {
                self.file.sync_all().await
            }
        }

        impl std::ops::Deref for File {
            type Target = madsim::fs::File;

            fn deref(&self) -> &madsim::fs::File {
                &self.file
            }
        }
    }
}

super::service_and_client!();

pub fn run(seed: u64) -> u64 {
    let simulate = move || {
        let runtime = Runtime::with_seed_and_config(seed, madsim::Config::default());
        let start = |number: u64| {
            let [node_ip, client_ip] = [0, 1].map(|net| [10, net, 0, number as u8 + 1].into());
            runtime.create_node().ip(node_ip).build().spawn(async move {
                NetSim::current().add_dns_record(&format!("n{}", number + 1), node_ip);
                serve(PORT, addresses()).await
            });
            runtime.create_node().ip(client_ip).build().spawn(run_client(number))
        };
        let clients: Vec<_> = (0..NODE_COUNT).map(start).collect();
        clients.into_iter().flat_map(|client| runtime.block_on(client)).flatten().sum()
    };
    std::thread::spawn(simulate).join().expect("no panic")
}
