//! The simulated backend of the host interface, one instance per boot of a host. It translates
//! requests into operations on the world, and does nothing once its boot or the run has ended. CPU,
//! clock and disk behaviour is modelled in `world`, not here.

mod computation;
mod linux_device;
mod name_service;
mod supervision;

use std::any::Any;
use std::io;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use filesystem::device::Device;
use hardware::draw::hash_pair;
use host::backend::{
    Attachment, Backend, BoxFuture, CloseMode, ConnId, FileId, ListenerId, MemoryOp, Op, OpOutput,
    RetainedState, TaskId, ThreadId, Ticket,
};
use host::program::{ProgramThread, ScenarioNames};
use host::simulated::{Refusal, Usage};
use host::tcp::TcpSetting;
use host::{Addr, Chunks, DeliveryMode, Event, IoClass, Mono, NoteKind, TrySendError, Wall, Work};

use crate::shared::{RunHandle, RunStateGuard};
use crate::task::spawn_task;
use crate::world::{Env, RequestKind, World};

/// The ticket returned for a request made after the boot has ended. It never completes.
const NEVER_COMPLETING_TICKET: Ticket = Ticket::MAX;

/// The backend for one boot of a simulated host.
#[derive(Clone)]
pub struct SimBackend {
    run_handle: RunHandle,
    host_index: usize,
    boot_number: u32,
    host_name: Arc<str>,
}

impl SimBackend {
    pub(crate) fn new(
        run_handle: RunHandle,
        host_index: usize,
        boot_number: u32,
        host_name: String,
    ) -> SimBackend {
        SimBackend { run_handle, host_index, boot_number, host_name: host_name.into() }
    }

    /// Borrows the world, or returns `None` if this boot has ended.
    #[inline(always)]
    fn world_in_this_boot(&self) -> Option<RunStateGuard<World>> {
        let world = self.run_handle.try_world()?;
        world.env.hosts[self.host_index].is_alive_in_boot(self.boot_number).then_some(world)
    }

    /// Reports a new request to the observer, if there is one.
    #[inline]
    fn report_request(&self, env: &mut Env, ticket: Ticket, kind: RequestKind) {
        if env.observer.is_enabled() {
            let is_pending = env.scheduler.is_pending(ticket);
            let actor = env.current_actor(self.host_index);
            env.observer.on_request(env.now(), actor, ticket, kind, is_pending);
        }
    }

    /// Polls a request, and reports its result to the observer.
    #[cold]
    fn poll_observed(
        &self,
        world: &mut World,
        ticket: Ticket,
        cx: &Context<'_>,
    ) -> Poll<io::Result<OpOutput>> {
        let result = ready!(world.poll_request(ticket, cx.waker()));
        let env = &mut world.env;
        env.observer.on_request_result(
            env.now(),
            env.current_actor(self.host_index),
            ticket,
            &result,
        );
        Poll::Ready(result)
    }

    /// Calls the closure with the world, or returns `None` if this boot has ended.
    fn with_world<T>(&self, act: impl FnOnce(&mut World) -> T) -> Option<T> {
        self.world_in_this_boot().map(|mut world| act(&mut world))
    }

    /// Calls the closure with the world even if this boot has ended. Returns `None` if the run has
    /// ended.
    #[inline]
    fn with_world_in_any_boot<T>(&self, act: impl FnOnce(&mut World) -> T) -> Option<T> {
        self.run_handle.try_world().map(|mut world| act(&mut world))
    }
}

/// Routes a request to the subsystem that owns its resource.
#[inline(always)]
fn submit_to_subsystem(world: &mut World, host: usize, op: Op) -> Ticket {
    let World { env, network, storage, cpus, clocks, memory, .. } = world;
    let result = match op {
        Op::Open { path, mode } => storage.open(env, host, &path, mode),
        Op::Rename { from, to } => storage.rename(env, host, &from, &to),
        Op::Remove { path } => storage.remove(env, host, &path),
        Op::List { prefix } => Ok(storage.list(host, &prefix)),
        Op::Truncate { file, len } => storage.truncate(env, host, file, len),
        Op::Len { file } => storage.file_len(host, file).map(OpOutput::Number),
        Op::Space => {
            storage.disk(host).count_space_query(env);
            Ok(OpOutput::Number(storage.disk(host).files().free_bytes()))
        }
        Op::Listen { addr } => network.listen(env, host, &addr),
        // The remaining operations may complete asynchronously.
        Op::Sleep { until } => return clocks[host].submit_sleep(env, until),
        Op::Append { file, data, class } => {
            return storage.submit_append(env, host, file, data, class);
        }
        Op::WriteAt { file, extents, class } => {
            return storage.submit_write(env, host, file, &extents, class, OpOutput::Unit);
        }
        Op::ReadAt { file, offset, len } => {
            return storage.submit_read(env, host, file, (offset, len), false);
        }
        Op::Sync { file, class } => return storage.submit_fsync(env, host, file, class),
        Op::SyncDir => return storage.submit_dir_fsync(env, host),
        Op::Accept { listener } => return network.submit_accept(env, host, listener),
        Op::Dial { addr, within, style } => {
            return network.submit_connect(env, host, None, &addr, within, style);
        }
        Op::Send { conn, class, frame } => {
            match network.submit_send(env, host, conn as usize, class, frame) {
                Some(ticket) => return ticket,
                None => Ok(OpOutput::Unit),
            }
        }
        Op::Recv { conn } => return network.submit_recv(env, host, conn as usize),
        Op::Hold { thread, work } => match cpus.submit_work(env, host, thread, work) {
            Some(ticket) => return ticket,
            None => Ok(OpOutput::Unit),
        },
        Op::Block { thread } => return cpus.block_thread(env, host, thread),
        Op::Stopping => return env.hosts.submit_stop_signal_wait(&mut env.scheduler, host),
        Op::Join { task } => return env.scheduler.submit_join(host, task),
        Op::Collect => return memory.submit_full_gc(env, cpus, host),
    };
    env.scheduler.open_completed_request(host, result)
}

impl Backend for SimBackend {
    fn name(&self) -> &str {
        &self.host_name
    }

    fn submit(&self, op: Op) -> Ticket {
        let Some(mut world) = self.world_in_this_boot() else { return NEVER_COMPLETING_TICKET };
        let kind = world.env.observer.is_enabled().then(|| RequestKind::from_op(&op));
        let ticket = submit_to_subsystem(&mut world, self.host_index, op);
        if let Some(kind) = kind {
            self.report_request(&mut world.env, ticket, kind);
        }
        ticket
    }

    fn submit_sleep(&self, until: Mono) -> Ticket {
        let Some(mut world) = self.world_in_this_boot() else { return NEVER_COMPLETING_TICKET };
        let World { env, clocks, .. } = &mut *world;
        let ticket = clocks[self.host_index].submit_sleep(env, until);
        self.report_request(env, ticket, RequestKind::Sleep);
        ticket
    }

    fn submit_recv(&self, conn: ConnId) -> Ticket {
        let Some(mut world) = self.world_in_this_boot() else { return NEVER_COMPLETING_TICKET };
        let World { env, network, .. } = &mut *world;
        let ticket = network.submit_recv(env, self.host_index, conn as usize);
        self.report_request(env, ticket, RequestKind::Recv(conn as usize));
        ticket
    }

    fn submit_send(&self, conn: ConnId, class: IoClass, frame: Chunks) -> Option<Ticket> {
        let Some(mut world) = self.world_in_this_boot() else {
            return Some(NEVER_COMPLETING_TICKET);
        };
        world.visit_send_site(self.host_index, conn as usize, &frame);
        let World { env, network, .. } = &mut *world;
        let ticket = network.submit_send(env, self.host_index, conn as usize, class, frame)?;
        self.report_request(env, ticket, RequestKind::Other);
        Some(ticket)
    }

    fn submit_hold(&self, thread: ThreadId, work: Work) -> Option<Ticket> {
        let Some(mut world) = self.world_in_this_boot() else {
            return Some(NEVER_COMPLETING_TICKET);
        };
        let World { env, cpus, .. } = &mut *world;
        let ticket = cpus.submit_work(env, self.host_index, thread, work)?;
        self.report_request(env, ticket, RequestKind::from_op(&Op::Hold { thread, work }));
        Some(ticket)
    }

    fn submit_direct_read(&self, file: FileId, offset: u64, len: u64) -> Ticket {
        let read = |w: &mut World| {
            w.storage.submit_read(&mut w.env, self.host_index, file, (offset, len), true)
        };
        self.with_world(read).unwrap_or(NEVER_COMPLETING_TICKET)
    }

    fn poll(&self, ticket: Ticket, cx: &mut Context<'_>) -> Poll<io::Result<OpOutput>> {
        // The ticket that never completes matches no request.
        let Some(mut world) = self.world_in_this_boot() else { return Poll::Pending };
        if world.env.observer.is_enabled() {
            return self.poll_observed(&mut world, ticket, cx);
        }
        world.poll_request(ticket, cx.waker())
    }

    fn forget(&self, ticket: Ticket) {
        let Some(mut world) = self.world_in_this_boot() else { return };
        if ticket == NEVER_COMPLETING_TICKET {
            return;
        }
        let World { env, network, .. } = &mut *world;
        if env.observer.is_enabled() {
            env.observer.on_request_abandoned(env.now(), self.host_index, ticket, |end| {
                network.inbox_len(end)
            });
        }
        world.free_request(ticket);
    }

    fn now(&self) -> Mono {
        self.with_world_in_any_boot(|w| w.clocks[self.host_index].read_mono(&mut w.env))
            .unwrap_or(Mono(0))
    }

    fn awake(&self) -> Mono {
        self.with_world_in_any_boot(|w| w.clocks[self.host_index].read_awake_time(&mut w.env))
            .unwrap_or(Mono(0))
    }

    fn wall(&self) -> Wall {
        self.with_world_in_any_boot(|w| w.clocks[self.host_index].read_wall(&mut w.env))
            .unwrap_or(Wall(0))
    }

    fn thread(&self, name: &'static str) -> ThreadId {
        self.world_in_this_boot()
            .map_or(0, |mut world| world.cpus.get_or_create_thread(self.host_index, name))
    }

    fn parks(&self) -> bool {
        false
    }

    fn spawn(&self, thread: ThreadId, what: &'static str, task: BoxFuture) -> TaskId {
        let Some(mut world) = self.world_in_this_boot() else { return u64::MAX };
        spawn_task(self.run_handle, &mut world, self.host_index, thread, what, task)
    }

    fn cancel(&self, task: TaskId) {
        let Some(mut world) = self.world_in_this_boot() else { return };
        world.cancel_task(task);
        let dead = world.env.scheduler.take_discarded_futures();
        drop(world);
        drop(dead);
    }

    fn try_send(&self, conn: ConnId, class: IoClass, frame: Chunks) -> Result<(), TrySendError> {
        let sent = self.with_world(|w| {
            w.visit_send_site(self.host_index, conn as usize, &frame);
            w.network.try_send(&mut w.env, conn as usize, class, frame)
        });
        sent.unwrap_or(Err(TrySendError::Closed))
    }

    fn close(&self, conn: ConnId, mode: CloseMode) {
        self.with_world(|w| w.network.close_endpoint(&mut w.env, conn as usize, mode));
    }

    fn give_up_after(&self, conn: ConnId, silence: Duration) {
        self.with_world(|world| world.network.set_user_timeout(conn as usize, silence));
    }

    fn submit_dial_from(&self, source_port: u16, addr: &Addr, timeout: Duration) -> Ticket {
        let connect = |World { env, network, .. }: &mut World| {
            let mode = DeliveryMode::Stream;
            network.submit_connect(env, self.host_index, Some(source_port), addr, timeout, mode)
        };
        self.with_world(connect).unwrap_or(NEVER_COMPLETING_TICKET)
    }

    fn submit_wait_for_failure(&self, conn: ConnId) -> Option<Ticket> {
        self.with_world(|w| {
            w.network.submit_wait_for_failure(&mut w.env, self.host_index, conn as usize)
        })
    }

    fn set_tcp(&self, conn: ConnId, setting: TcpSetting) {
        self.with_world(|w| w.network.apply_tcp_setting(&mut w.env, conn as usize, setting));
    }

    fn peer_port(&self, conn: ConnId) -> Option<u16> {
        self.world_in_this_boot()?.network.peer_port(conn as usize)
    }

    fn next_burst_len(&self, conn: ConnId, remaining: usize) -> usize {
        self.with_world(|w| w.network.next_burst_len(&mut w.env, conn as usize, remaining))
            .unwrap_or(remaining)
    }

    fn may_reset_at_write(&self, conn: ConnId) -> bool {
        self.with_world(|w| w.network.may_reset_at_write(conn as usize)) == Some(true)
    }

    fn reset_at_write(&self, conn: ConnId) -> bool {
        self.with_world(|w| w.network.reset_at_write(&mut w.env, conn as usize)) == Some(true)
    }

    fn limit_connections(&self, listener: ListenerId, total: u64) {
        self.with_world(|world| world.network.limit_connections(listener, total));
    }

    fn send_datagram(&self, addr: &Addr, class: IoClass, datagram: Chunks) -> Option<Duration> {
        let host = self.host_index;
        self.with_world(|w| w.network.send_datagram(&mut w.env, host, addr, class, datagram))?
    }

    fn submit_wait_for_clock_jump(&self) -> Ticket {
        self.with_world(|w| w.clocks[self.host_index].submit_wait_for_jump(&mut w.env))
            .unwrap_or(NEVER_COMPLETING_TICKET)
    }

    fn sample_compute_time(&self) -> Duration {
        let host = self.host_index;
        self.with_world(|w| w.cpus.program_holds(host).sample_compute_time(&mut w.env, host))
            .unwrap_or_default()
    }

    fn is_first_boot(&self) -> bool {
        self.boot_number == 1
    }

    fn run_memory_bytes_max(&self) -> Option<u64> {
        self.with_world(|world| world.env.memory_bytes_max)?
    }

    fn abort_run_for_memory(&self, why: &str) {
        self.with_world(|world| world.env.termination.set_out_of_memory(why.into()));
    }

    fn is_run_cancelled(&self) -> bool {
        self.run_handle.try_world().is_some_and(|world| world.env.cancel_flag.is_set())
    }

    fn submit_delay(&self, span: Duration) -> Ticket {
        self.with_world(|w| w.env.scheduler.submit_delay(self.host_index, host::unit::nanos(span)))
            .unwrap_or(NEVER_COMPLETING_TICKET)
    }

    fn close_file(&self, file: FileId) {
        self.with_world(|world| world.storage.close(&mut world.env, self.host_index, file));
    }

    fn close_listener(&self, listener: ListenerId) {
        self.with_world(|w| w.network.close_listener(&mut w.env, self.host_index, listener));
    }

    fn draw_key(&self, stream: &'static str, key: u64) -> [u8; 32] {
        match self.world_in_this_boot() {
            Some(world) => {
                let owner =
                    world.env.hosts.rng_key(self.host_index) << 32 | u64::from(self.boot_number);
                world.env.rng_streams.key(stream, owner, hash_pair(key, 0))
            }
            None => [0; 32],
        }
    }

    fn draw_key_for_all_boots(&self, stream: &'static str) -> [u8; 32] {
        self.with_world(|w| w.env.rng_streams.key(stream, w.env.hosts.rng_key(self.host_index), 0))
            .unwrap_or_default()
    }

    fn memory(&self, op: MemoryOp) -> io::Result<u64> {
        let result = self.with_world(|world| world.handle_memory_op(self.host_index, op));
        result.unwrap_or_else(|| Err(io::Error::other("this boot of the host has ended")))
    }

    fn share(&self, bytes: Bytes) -> Bytes {
        match self.world_in_this_boot() {
            Some(mut world) => world.memory.dedup(bytes),
            None => bytes,
        }
    }

    fn leave(&self, remains: RetainedState) {
        // A boot calls this while it shuts down, so it may already have ended.
        self.with_world_in_any_boot(|world| {
            world.env.hosts[self.host_index].retain_for_next_boot(self.boot_number, remains)
        });
    }

    fn inherit(&self) -> Option<RetainedState> {
        self.world_in_this_boot()?.env.hosts[self.host_index].take_retained_state()
    }

    fn emit(&self, event: &dyn Event) {
        self.with_world(|world| self.run_handle.emit_event(world, self.host_index, event));
    }

    fn note(&self, kind: NoteKind, text: &str) {
        self.with_world_in_any_boot(|world| world.env.add_note(&self.host_name, kind, text, None));
    }

    fn note_refusal(&self, refusal: Refusal) {
        let text = refusal.to_string();
        self.with_world_in_any_boot(|world| {
            world.env.add_note(&self.host_name, NoteKind::Refusal, &text, Some(refusal));
        });
    }

    fn may_give_up_on_full_disk(&self) -> bool {
        self.with_world_in_any_boot(|world| world.may_give_up_on_full_disk(self.host_index))
            .unwrap_or(false)
    }

    fn attachment(&self) -> Option<Attachment> {
        self.run_handle.try_world()?.env.attachment.clone()
    }

    fn service(&self) -> Option<Box<dyn Any + Send>> {
        let device: Box<dyn Device> = Box::new(self.clone());
        Some(Box::new(device))
    }

    fn isolation(&self) -> Option<host::simulated::Isolation> {
        self.with_world(|world| {
            let env = &world.env;
            let is_before_load = world.run_status.phase_times().load_began.is_none();
            let isolator = env.isolator.as_ref().filter(|_| is_before_load)?;
            let name = env.hosts[self.host_index].name();
            let machine = format!("{:?} {}", env.profile, world.clocks.true_wall_ns(0));
            isolator.of_host(self.host_index, name, &machine, env.now())
        })?
    }

    fn name_service(&self) -> Option<&dyn host::simulated::addresses::NameService> {
        Some(self)
    }

    fn supervision(&self) -> Option<&dyn host::simulated::services::Supervision> {
        Some(self)
    }

    fn computation(&self) -> Option<&dyn host::simulated::computation::ComputationService> {
        let is_node = self.with_world_in_any_boot(|w| w.env.hosts.is_node(self.host_index))?;
        is_node.then_some(self)
    }

    fn submit_computation(&self, lane: u16, name: &str, cost: Duration) -> Ticket {
        let host = self.host_index;
        self.with_world(|w| {
            w.cpus.submit_computation(&mut w.env, host, lane, name, host::unit::nanos(cost))
        })
        .unwrap_or(NEVER_COMPLETING_TICKET)
    }

    fn is_readiness_awaited(&self) -> bool {
        self.world_in_this_boot().is_some()
            && !self.run_handle.history().readiness.is_ready(self.host_index)
    }

    fn scenario_names(&self) -> ScenarioNames {
        self.with_world_in_any_boot(|world| world.env.scenario_names.clone()).unwrap_or_default()
    }

    fn set_thread_inspector(&self, inspector: host::simulated::ThreadInspector) {
        self.with_world(|world| world.env.thread_inspectors.insert(self.host_index, inspector));
    }

    fn has_thread_fault(&self) -> bool {
        let is_active = self.with_world(|world| {
            let holds = world.cpus.program_holds(self.host_index);
            // Only the kernel of a program calls this, at every syscall.
            holds.has_program = true;
            holds.is_active()
        });
        is_active == Some(true)
    }

    fn thread_hold(&self, thread: ProgramThread<'_>) -> Option<Duration> {
        self.with_world(|w| {
            w.cpus.program_holds(self.host_index).hold(&mut w.env, self.host_index, thread)
        })?
    }

    fn report_usage(&self, usage: Usage) {
        let host = self.host_index;
        self.with_world(|World { env, storage, .. }| {
            let now = env.now();
            match usage {
                Usage::Files => {}
                Usage::Descriptors(count) => env.series.on_descriptors(now, host, count),
                Usage::RealMemory(bytes) => env.series.on_real_memory(now, host, bytes),
            }
            // Closing the last descriptor of a deleted file frees its space.
            storage.disk(host).report_usage(env);
        });
    }

    fn virtual_time_ns(&self) -> Option<u64> {
        self.with_world_in_any_boot(|world| world.now())
    }

    fn planted(&self, bug: &'static str) -> bool {
        self.world_in_this_boot().is_some_and(|world| world.env.faults.is_bug_injected(bug))
    }
}
