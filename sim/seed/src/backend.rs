//! The simulated backend of the seam: one per boot of a host. It translates requests into acts on the world,
//! and does nothing once its boot is over or the run has ended.
//! What needs the thread, the clock or the disk of a host is decided in `world`; here is no law.

use std::io;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use host::arm::{
    Arm, BoxFuture, Close, ConnId, Done, FileId, ListenerId, MemoryOp, Op, Remains, TaskId,
    ThreadId, Ticket,
};
use host::{Chunks, Class, Event, Mono, TrySendError, Wall};

use crate::draw::mix;
use crate::shared::{Lent, Shared};
use crate::task::spawn;
use crate::world::{Request, Waits, World};

/// A ticket of an ended boot: it never completes.
const NEVER: Ticket = Ticket::MAX;

/// One boot of a simulated host.
pub struct SimBackend {
    shared: Shared,
    host: usize,
    boot: u32,
    name: String,
}

impl SimBackend {
    pub(crate) fn new(shared: Shared, host: usize, boot: u32, name: String) -> SimBackend {
        SimBackend { shared, host, boot, name }
    }

    /// The world, unless this boot is over.
    #[inline(always)]
    fn world(&self) -> Option<Lent<World>> {
        let world = self.shared.world_if_any()?;
        let host = &world.hosts[self.host];
        (host.live && host.boot == self.boot).then_some(world)
    }

    /// Does something to the world, unless this boot is over.
    fn act<T>(&self, act: impl FnOnce(&mut World) -> T) -> Option<T> {
        self.world().map(|mut world| act(&mut world))
    }
}

#[inline(always)]
fn submit(w: &mut World, host: usize, op: Op) -> Ticket {
    let done = match op {
        Op::Open { path, mode } => w.open(host, &path, mode),
        Op::Rename { from, to } => w.rename(host, &from, &to),
        Op::Remove { path } => w.remove(host, &path),
        Op::List { prefix } => Ok(Done::Names(w.hosts[host].files.list(&prefix))),
        Op::Truncate { file, len } => w.truncate(host, file, len),
        Op::Len { file } => w.file_len(host, file),
        Op::Space => Ok(Done::Number(w.hosts[host].files.space_left())),
        Op::Listen { addr } => w.listen(host, &addr),
        // These may take their time.
        Op::Sleep { until } => return w.submit_sleep(host, until),
        Op::Append { file, data, class } => return w.append(host, file, data, class),
        Op::WriteAt { file, extents, class } => return w.write_at(host, file, &extents, class),
        Op::ReadAt { file, offset, len } => return w.read_at(host, file, offset, len),
        Op::Sync { file, class } => return w.sync(host, file, class),
        Op::SyncDir => return w.sync_dir(host),
        Op::Accept { listener } => return w.submit_accept(host, listener),
        Op::Dial { addr, within, style } => return w.submit_dial(host, &addr, within, style),
        Op::Send { conn, class, frame } => {
            return w.submit_send(host, conn as usize, class, frame);
        }
        Op::Recv { conn } => return w.submit_recv(host, conn as usize),
        Op::Hold { thread, work } => return w.submit_hold(host, thread, work),
        Op::Block { thread } => return w.submit_block(host, thread),
        Op::Stopping => return w.submit_stopping(host),
        Op::Join { task } => return w.submit_join(host, task),
        Op::Collect => return w.submit_collect(host),
    };
    w.ready(host, done)
}

impl Arm for SimBackend {
    fn name(&self) -> &str {
        &self.name
    }

    fn submit(&self, op: Op) -> Ticket {
        let Some(mut world) = self.world() else { return NEVER };
        if world.observed.is_none() {
            return submit(&mut world, self.host, op);
        }
        let request = Request::of(&op);
        let ticket = submit(&mut world, self.host, op);
        world.show_request(self.host, ticket, request);
        ticket
    }

    fn submit_direct_read(&self, file: FileId, offset: u64, len: u64) -> Ticket {
        self.act(|world| world.read_direct(self.host, file, offset, len)).unwrap_or(NEVER)
    }

    fn poll(&self, ticket: Ticket, cx: &mut Context<'_>) -> Poll<io::Result<Done>> {
        match self.world() {
            Some(mut world) if ticket != NEVER => {
                if world.observed.is_none() {
                    return world.poll_slot(ticket, cx.waker());
                }
                let answer = ready!(world.poll_slot(ticket, cx.waker()));
                world.show_answer(self.host, ticket, Some(&answer));
                Poll::Ready(answer)
            }
            _ => Poll::Pending,
        }
    }

    fn forget(&self, ticket: Ticket) {
        let Some(mut world) = self.world() else { return };
        if ticket == NEVER {
            return;
        }
        if world.observed.is_some() {
            world.show_answer(self.host, ticket, None);
        }
        if let Some(Waits::Recv(end)) = world.free_slot(ticket) {
            world.forget_recv(end, ticket);
        }
    }

    fn now(&self) -> Mono {
        let world = self.shared.world_if_any();
        world.map_or(Mono(0), |mut w| w.read_mono(self.host))
    }

    fn awake(&self) -> Mono {
        let world = self.shared.world_if_any();
        world.map_or(Mono(0), |mut w| w.read_awake(self.host))
    }

    fn wall(&self) -> Wall {
        let world = self.shared.world_if_any();
        world.map_or(Wall(0), |mut w| w.read_wall(self.host))
    }

    fn thread(&self, name: &'static str) -> ThreadId {
        self.world().map_or(0, |mut world| world.thread(self.host, name))
    }

    fn parks(&self) -> bool {
        false
    }

    fn spawn(&self, thread: ThreadId, what: &'static str, task: BoxFuture) -> TaskId {
        let Some(mut world) = self.world() else { return u64::MAX };
        spawn(self.shared, &mut world, self.host, thread, what, task)
    }

    fn cancel(&self, task: TaskId) {
        let Some(mut world) = self.world() else { return };
        world.cancel_task(task);
        let dead = std::mem::take(&mut world.graveyard);
        drop(world);
        drop(dead);
    }

    fn try_send(&self, conn: ConnId, class: Class, frame: Chunks) -> Result<(), TrySendError> {
        let sent = self.act(|world| world.try_send(conn as usize, class, frame));
        sent.unwrap_or(Err(TrySendError::Closed))
    }

    fn close(&self, conn: ConnId, how: Close) {
        self.act(|world| world.close(conn as usize, how));
    }

    fn give_up_after(&self, conn: ConnId, silence: Duration) {
        self.act(|world| world.give_up_after(conn as usize, silence));
    }

    fn close_file(&self, file: FileId) {
        self.act(|world| world.close_file(self.host, file));
    }

    fn close_listener(&self, listener: ListenerId) {
        self.act(|world| world.close_listener(self.host, listener));
    }

    fn draw_key(&self, stream: &'static str, key: u64) -> [u8; 32] {
        match self.world() {
            Some(world) => {
                let owner = world.identity(self.host) << 32 | u64::from(self.boot);
                world.draws.key(stream, owner, mix(key, 0))
            }
            None => [0; 32],
        }
    }

    fn memory(&self, op: MemoryOp) -> io::Result<u64> {
        let answer = self.act(|world| world.memory(self.host, op));
        answer.unwrap_or_else(|| Err(io::Error::other("this boot of the host has ended")))
    }

    fn share(&self, bytes: Bytes) -> Bytes {
        match self.world() {
            Some(mut world) => world.contents.share(bytes),
            None => bytes,
        }
    }

    fn leave(&self, remains: Remains) {
        // A boot leaves this while it ends, so it may be over.
        if let Some(mut world) = self.shared.world_if_any() {
            let machine = &mut world.hosts[self.host];
            if machine.boot == self.boot && machine.blackout != self.boot {
                machine.remains = Some(remains);
            }
        }
    }

    fn inherit(&self) -> Option<Remains> {
        self.world()?.hosts[self.host].remains.take()
    }

    fn emit(&self, event: &dyn Event) {
        self.act(|world| self.shared.emit(world, self.host, event));
    }

    fn planted(&self, plant: &'static str) -> bool {
        self.world().is_some_and(|world| world.plants.iter().any(|p| p == plant))
    }
}
