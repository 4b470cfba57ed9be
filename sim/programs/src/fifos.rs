//! Named pipes (FIFOs). Opening one end blocks until the other end is open, unless the open is
//! non-blocking. A FIFO remains the same pipe while its name exists, however often it is opened and
//! closed. Source: fifo(7).
//!
//! Unlike on Linux, unread data survives the last close and is available after the next open.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use crate::bell::{Bell, any, lock};
use crate::call::Call;
use crate::descriptor::Object;
use crate::disk::Node;
use crate::errno::{Errno, Outcome};
use crate::queue::{PIPE, Queue, Reader, Writer};

/// One pipe: its bytes, and how many have each end open.
pub struct Fifo {
    queue: Arc<Queue>,
    ends: Mutex<[usize; 2]>,
    opened: Arc<Bell>,
}

/// The pipes of a host, by the numbers of their names.
#[derive(Default)]
pub struct Fifos(Mutex<BTreeMap<u64, Arc<Fifo>>>);

const READS: usize = 0;
const WRITES: usize = 1;

/// An end that is open.
pub struct End(Arc<Fifo>, usize);

impl Drop for End {
    fn drop(&mut self) {
        let left = {
            let mut ends = lock(&self.0.ends);
            ends[self.1] -= 1;
            ends[self.1]
        };
        match (left, self.1) {
            (0, READS) => self.0.queue.abandon(),
            (0, _) => self.0.queue.end(None),
            _ => {}
        }
    }
}

impl End {
    /// Whether nobody has the other end open.
    pub fn is_alone(&self) -> bool {
        lock(&self.0.ends)[1 - self.1] == 0
    }
}

impl Fifo {
    fn open(self: &Arc<Fifo>, end: usize) -> End {
        lock(&self.ends)[end] += 1;
        self.queue.begin_again(end == READS);
        self.opened.ring();
        End(self.clone(), end)
    }
}

/// Opens an end, or with `O_RDWR` both.
pub async fn open(call: &Call, node: &Node, flags: i32) -> Outcome<Object> {
    let fifo = lock(&call.machine.fifos.0)
        .entry(node.number)
        .or_insert_with(|| {
            // One bell for both, for some have both ends.
            let bell = Arc::<Bell>::default();
            let queue = Queue::new(PIPE, false, bell.clone(), bell);
            Arc::new(Fifo { queue, ends: Mutex::default(), opened: Arc::default() })
        })
        .clone();
    let access = flags & libc::O_ACCMODE;
    let waits = flags & libc::O_NONBLOCK == 0;
    let ends: &[usize] = match access {
        libc::O_RDONLY => &[READS],
        libc::O_WRONLY => &[WRITES],
        _ => &[READS, WRITES],
    };
    if access == libc::O_WRONLY && !waits && lock(&fifo.ends)[READS] == 0 {
        return Err(Errno(libc::ENXIO));
    }
    let named: Vec<End> = ends.iter().map(|end| fifo.open(*end)).collect();
    while waits && lock(&fifo.ends).contains(&0) {
        any(vec![fifo.opened.clone()]).await;
    }
    let queue = fifo.queue.clone();
    Ok(match access {
        libc::O_WRONLY => Object::Writer(Writer { bell: queue.writer.clone(), queue, named }),
        _ => Object::Reader(Reader { bell: queue.reader.clone(), queue, named }),
    })
}
