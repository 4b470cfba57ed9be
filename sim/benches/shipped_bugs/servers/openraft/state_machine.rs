//! A map in memory. Only its snapshots are persistent; openraft replays the log after the last one.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::sync::{Arc, Mutex};
use std::{fmt, process};

use openraft::EntryPayload;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::task::spawn_blocking;

use crate::api::{self, Entry, LogId, SnapshotMeta, StoredMembership};

const SNAPSHOT: &str = "snapshot";
const SNAPSHOT_TEMPORARY: &str = "snapshot.tmp";

/// Sets a key, or deletes it. The response says whether the key existed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Command {
    pub key: String,
    pub value: Option<String>,
}

impl fmt::Display for Command {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        write!(formatter, "{self:?}")
    }
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Image {
    pub meta: SnapshotMeta,
    /// The map as JSON.
    pub data: String,
}

#[derive(Default)]
struct State {
    applied: Option<LogId>,
    membership: StoredMembership,
    map: BTreeMap<String, String>,
}

impl State {
    fn restore(image: &Image) -> io::Result<Self> {
        let map = serde_json::from_str(&image.data)?;
        let membership = image.meta.last_membership.clone();
        Ok(Self { applied: image.meta.last_log_id, membership, map })
    }
}

#[derive(Clone)]
pub struct StateMachine {
    state: watch::Sender<State>,
    /// The snapshot on the disk.
    saved: watch::Sender<Option<Image>>,
    file_lock: Arc<Mutex<()>>,
}

impl StateMachine {
    pub fn open() -> io::Result<Self> {
        // The previous process may have been killed between a rename and its fsync.
        File::open(".")?.sync_all()?;
        let saved: Option<Image> = match fs::read(SNAPSHOT) {
            Ok(bytes) => Some(serde_json::from_slice(&bytes)?),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(error),
        };
        let state = saved.as_ref().map(State::restore).transpose()?.unwrap_or_default();
        let state = watch::Sender::new(state);
        Ok(Self { state, saved: watch::Sender::new(saved), file_lock: Arc::default() })
    }

    pub fn applied(&self) -> (Option<LogId>, StoredMembership) {
        let state = self.state.borrow();
        (state.applied, state.membership.clone())
    }

    pub fn apply_entry(&self, entry: Entry) -> bool {
        let mut existed = false;
        self.state.send_modify(|state| {
            state.applied = Some(entry.log_id);
            match entry.payload {
                EntryPayload::Blank => {}
                EntryPayload::Normal(Command { key, value: Some(value) }) => {
                    existed = state.map.insert(key, value).is_some();
                }
                EntryPayload::Normal(Command { key, value: None }) => {
                    existed = state.map.remove(&key).is_some();
                }
                EntryPayload::Membership(membership) => {
                    state.membership = StoredMembership::new(state.applied, membership);
                }
            }
        });
        existed
    }

    /// Waits until the entry at `index` is applied.
    pub async fn read_after(&self, index: Option<u64>, key: &str) -> Option<String> {
        let mut changes = self.state.subscribe();
        let state = changes.wait_for(|state| state.applied.map(|id| id.index) >= index).await;
        state.unwrap().map.get(key).cloned()
    }

    pub fn saved_image(&self) -> Option<Image> {
        self.saved.borrow().clone()
    }

    pub async fn build_image(&self) -> Image {
        let image = {
            let state = self.state.borrow();
            let meta = api::snapshot_meta(state.applied, state.membership.clone());
            Image { meta, data: serde_json::to_string(&state.map).unwrap() }
        };
        self.save(image.clone()).await;
        image
    }

    pub async fn install_image(&self, image: Image) -> io::Result<()> {
        let state = State::restore(&image)?;
        self.save(image).await;
        self.state.send_replace(state);
        Ok(())
    }

    async fn save(&self, image: Image) {
        let this = self.clone();
        if let Err(error) = spawn_blocking(move || this.replace_file(image)).await.unwrap() {
            eprintln!("cannot write {SNAPSHOT}: {error}");
            process::exit(1);
        }
    }

    fn replace_file(&self, image: Image) -> io::Result<()> {
        let _guard = self.file_lock.lock().unwrap();
        // A build may finish after a later snapshot has been installed.
        let saved_id = self.saved.borrow().as_ref().and_then(|saved| saved.meta.last_log_id);
        if saved_id > image.meta.last_log_id {
            return Ok(());
        }
        let mut file = File::create(SNAPSHOT_TEMPORARY)?;
        file.write_all(&serde_json::to_vec(&image)?)?;
        file.sync_all()?;
        fs::rename(SNAPSHOT_TEMPORARY, SNAPSHOT)?;
        File::open(".")?.sync_all()?;
        self.saved.send_replace(Some(image));
        Ok(())
    }
}
