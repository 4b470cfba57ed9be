"""Asks the operating system for what Rust's standard library does not ask for, and prints the answers. As the
program beside it: a test runs this on this machine and on a simulated host, and both must print the same. So
nothing is printed that differs from run to run."""

import array
import ctypes
import fcntl
import mmap
import os
import select
import signal
import socket
import struct
import subprocess
import sys
import termios
import threading
import time

QUESTIONS = []


def question(ask):
    QUESTIONS.append(ask)
    return ask


def listener(address="127.0.0.1", port=0, *options):
    one = socket.socket()
    for option in options:
        one.setsockopt(socket.SOL_SOCKET, option, 1)
    one.bind((address, port))
    one.listen()
    return one


def span(seconds):
    return struct.pack("ll", int(seconds), int(seconds % 1 * 1_000_000))


def child(does):
    """Forks; the child ends with what it comes to."""
    number = os.fork()
    if number == 0:
        os._exit(does() or 0)
    return number


def refusal(does):
    try:
        return does()
    except OSError as error:
        return error.strerror


# Sockets


@question
def one_port_at_two_addresses():
    first = listener()
    second = listener("127.0.0.2", first.getsockname()[1])
    return second.getsockname()[1] == first.getsockname()[1]


@question
def any_address_clashes_with_each():
    first = listener()
    return listener("0.0.0.0", first.getsockname()[1])


@question
def a_port_is_free_when_its_listener_is_closed():
    first = listener("0.0.0.0", 0, socket.SO_REUSEADDR)
    port = first.getsockname()[1]
    for _ in range(3):
        first.close()
        first = listener("0.0.0.0", port, socket.SO_REUSEADDR)
    letters = [socket.socket(type=socket.SOCK_DGRAM) for _ in range(2)]
    letters[0].bind(("0.0.0.0", port))
    letters[0].close()
    letters[1].bind(("0.0.0.0", port))


@question
def listeners_share_a_port():
    first = listener("0.0.0.0", 0, socket.SO_REUSEPORT)
    listener("0.0.0.0", first.getsockname()[1], socket.SO_REUSEPORT)


@question
def a_socket_is_named_once():
    listener().bind(("127.0.0.1", 0))


@question
def shutdown_ends_accept():
    one, answers = listener(), []

    def accept():
        try:
            one.accept()
        except OSError as error:
            answers.append(error.errno)

    thread = threading.Thread(target=accept)
    thread.start()
    time.sleep(0.05)
    one.shutdown(socket.SHUT_RDWR)
    thread.join()
    return answers


@question
def accept_is_given_up_in_time():
    one = listener()
    one.setsockopt(socket.SOL_SOCKET, socket.SO_RCVTIMEO, span(0.1))
    one.accept()


@question
def send_is_given_up_in_time():
    one, _other = socket.socketpair()
    one.setsockopt(socket.SOL_SOCKET, socket.SO_SNDTIMEO, span(0.1))
    while True:
        one.send(bytes(100_000))


@question
def who_does_not_linger_resets():
    one = listener()
    client = socket.create_connection(one.getsockname())
    server, _ = one.accept()
    client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    client.close()
    return server.recv(1)


@question
def descriptors_come_with_their_byte():
    one, other = socket.socketpair()
    number = array.array("i", [other.fileno()])
    one.send(b"a")
    one.sendmsg([b"b"], [(socket.SOL_SOCKET, socket.SCM_RIGHTS, number)])
    one.send(b"c")
    return [(data, len(control)) for data, control, *_ in (other.recvmsg(n, 64) for n in (1, 9, 9))]


@question
def a_packet_says_that_it_was_cut():
    one, other = socket.socketpair(type=socket.SOCK_DGRAM)
    one.send(b"hello")
    data, _, flags, _ = other.recvmsg(2)
    letter = socket.socket(type=socket.SOCK_DGRAM)
    letter.bind(("127.0.0.1", 0))
    one = socket.socket(type=socket.SOCK_DGRAM)
    one.sendto(b"hello", letter.getsockname())
    return data, flags & socket.MSG_TRUNC != 0, letter.recv_into(bytearray(2), 2, socket.MSG_TRUNC)


@question
def who_is_connected_hears_nobody_else():
    one, other, third = (socket.socket(type=socket.SOCK_DGRAM) for _ in range(3))
    for each in one, other, third:
        each.bind(("127.0.0.1", 0))
    one.connect(other.getsockname())
    third.connect(one.getsockname())
    third.send(b"no")
    other.sendto(b"yes", one.getsockname())
    return one.recv(9), refusal(lambda: third.send(b"no"))


@question
def an_answer_comes_from_where_it_was_asked():
    server, client = (socket.socket(type=socket.SOCK_DGRAM) for _ in range(2))
    server.bind(("0.0.0.0", 0))
    client.connect(("127.0.0.1", server.getsockname()[1]))
    client.send(b"question")
    _, asks = server.recvfrom(9)
    server.sendto(b"answer", asks)
    return client.recv(9)


@question
def any_address_is_the_own_host():
    server, client = (socket.socket(type=socket.SOCK_DGRAM) for _ in range(2))
    server.bind(("", 0))
    client.connect(server.getsockname())
    client.send(b"question")
    data, asks = server.recvfrom(9, socket.MSG_WAITALL)
    server.sendto(b"answer", asks)
    return data, client.recv(9), client.getpeername()[0], client.getsockname()[0]


@question
def who_sends_has_a_port_and_no_address():
    one, other = (socket.socket(type=socket.SOCK_DGRAM) for _ in range(2))
    other.bind(("127.0.0.1", 0))
    one.sendto(b"hello", other.getsockname())
    waiting = array.array("i", [0])
    fcntl.ioctl(other, termios.FIONREAD, waiting)
    first = one.getsockname()[0]
    one.connect(other.getsockname())
    second = one.getsockname()[0]
    other.close()
    one.send(b"nobody")
    poll = select.poll()
    poll.register(one, select.POLLIN)
    return first, second, waiting[0], poll.poll(100)[0][1], refusal(lambda: one.recv(1))


@question
def who_is_connected_comes_first():
    one, other, client = (socket.socket(type=socket.SOCK_DGRAM) for _ in range(3))
    for each in one, other:
        each.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        each.bind(("127.0.0.1", one.getsockname()[1]))
    client.bind(("127.0.0.1", 0))
    other.connect(client.getsockname())
    for _ in range(4):
        client.sendto(b"x", other.getsockname())
    return [other.recv(1) for _ in range(4)]


@question
def a_pair_has_no_names():
    one, other = socket.socketpair(type=socket.SOCK_DGRAM)
    one.send(b"x")
    return other.recvfrom(1)


@question
def shutdown_ends_letters():
    one, other = (socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) for _ in range(2))
    one.bind("ended")
    poll = select.poll()
    poll.register(one, select.POLLIN | select.POLLRDHUP)
    one.shutdown(socket.SHUT_RD)
    half = poll.poll(100)[0][1], one.recv(1), refusal(lambda: other.sendto(b"x", "ended"))
    one.shutdown(socket.SHUT_WR)
    unknown = socket.socket(type=socket.SOCK_DGRAM)
    return half, poll.poll(100)[0][1], refusal(lambda: one.sendto(b"x", "ended")), refusal(
        lambda: unknown.shutdown(socket.SHUT_RD)
    )


@question
def a_pair_hangs_up():
    one, other = socket.socketpair()
    other.close()
    poll = select.poll()
    poll.register(one, 0)
    return [event for _, event in poll.poll(100)]


@question
def there_are_interfaces():
    return "lo" in [name for _, name in socket.if_nameindex()]


# Pipes and waiting


@question
def a_full_pipe_is_not_writable():
    _reader, writer = os.pipe()
    os.set_blocking(writer, False)
    try:
        while True:
            os.write(writer, bytes(100))
    except BlockingIOError:
        return select.select([], [writer], [], 0.01)[1]


@question
def readable_has_two_names():
    reader, writer = os.pipe()
    os.write(writer, b"x")
    poll = select.poll()
    poll.register(reader, select.POLLRDNORM)
    return [event for _, event in poll.poll(100)]


@question
def a_pipe_that_nobody_writes_is_at_its_end():
    os.mkfifo("pipe")
    return os.read(os.open("pipe", os.O_RDONLY | os.O_NONBLOCK), 1)


@question
def nothing_can_be_watched():
    select.epoll().register(os.open("/dev/null", os.O_RDWR), select.EPOLLIN)


@question
def a_file_is_sent_whole():
    with open("large", "wb") as file:
        file.write(os.urandom(1 << 20))
    one, other = socket.socketpair()
    one.setblocking(False)
    came = []

    def read():
        while data := other.recv(1 << 16):
            came.append(data)

    thread = threading.Thread(target=read)
    thread.start()
    with open("large", "rb") as file:
        while True:
            try:
                if os.sendfile(one.fileno(), file.fileno(), None, 1 << 20) == 0:
                    break
            except BlockingIOError:
                select.select([], [one], [])
    one.close()
    thread.join()
    return b"".join(came) == open("large", "rb").read()


@question
def parts_are_written_in_their_order():
    parts = [b"a" * (20 << 20), b"end"]
    with open("parts", "wb") as file:
        done = os.writev(file.fileno(), parts)
    return done == (20 << 20) + 3 and open("parts", "rb").read()[-4:]


# Files


@question
def files_count_their_names():
    file = open("one", "w")
    os.link("one", "other")
    two = os.stat("one").st_nlink
    os.unlink("one")
    os.unlink("other")
    return two, os.fstat(file.fileno()).st_nlink


@question
def a_folder_knows_when_it_changed():
    os.mkdir("folder")
    os.utime("folder", (1, 1))
    open("folder/new", "w").close()
    made = os.stat("folder").st_mtime > 1
    os.utime("folder", (1, 1))
    os.unlink("folder/new")
    return made, os.stat("folder").st_mtime > 1


@question
def an_open_folder_is_read_anew():
    folder = os.open("folder", os.O_RDONLY)
    before = os.listdir(folder)
    open("folder/new", "w").close()
    return before, os.listdir(folder)


@question
def an_open_folder_may_be_renamed():
    folder = os.open("folder", os.O_RDONLY)
    os.rename("folder", "moved")
    return os.listdir(folder), os.listdir("moved"), os.path.exists("folder")


@question
def a_folder_has_a_mode():
    folder = os.open("moved", os.O_RDONLY)
    os.fchmod(folder, 0o700)
    os.rename("moved", "private")
    return oct(os.stat("private").st_mode), oct(os.fstat(folder).st_mode), os.listdir("private")


@question
def a_plain_file_is_no_program():
    open("plain", "w").close()
    return os.access("plain", os.X_OK), os.access("plain", os.R_OK)


@question
def a_name_is_made_once():
    os.symlink("nowhere", "link")
    os.open("link", os.O_CREAT | os.O_EXCL | os.O_WRONLY)


@question
def a_long_name_is_refused():
    open("x" * 300, "w")


@question
def nothing_has_no_file_system():
    os.statvfs("nothing")


@question
def memory_is_another_device():
    path = f"/dev/shm/{os.getpid()}"
    with open(path, "w") as file:
        same = os.path.samestat(os.fstat(file.fileno()), os.stat(path))
    try:
        os.rename(path, "file")
    finally:
        os.unlink(path)
    return same


@question
def what_was_mapped_is_in_the_file():
    with open("mapped", "w+b") as file:
        file.truncate(8192)
        with mmap.mmap(file.fileno(), 8192) as memory:
            memory[4096:4099] = b"abc"
    return open("mapped", "rb").read()[4094:4100]


# Processes


@question
def a_thread_may_block_a_broken_pipe():
    def write():
        signal.signal(signal.SIGPIPE, signal.SIG_DFL)
        reader, writer = os.pipe()
        os.close(reader)

        def blocked():
            signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGPIPE])
            try:
                os.write(writer, b"x")
            except BrokenPipeError:
                pass

        thread = threading.Thread(target=blocked)
        thread.start()
        thread.join()
        return 7

    return os.waitpid(child(write), 0)[1]


@question
def ignored_children_are_not_fetched():
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)
    try:
        os.waitpid(child(lambda: 0), 0)
    finally:
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)


@question
def an_orphan_has_another_parent():
    reader, writer = os.pipe()

    def middle():
        own = os.getpid()

        def orphan():
            time.sleep(0.2)
            os.write(writer, b"same" if os.getppid() == own else b"other")

        child(orphan)

    first = child(middle)
    said = os.read(reader, 9)
    os.waitpid(first, 0)
    return said


@question
def the_system_lists_descriptors_and_processes():
    other = child(lambda: time.sleep(0.2))
    there = os.path.exists(f"/proc/{other}/stat")
    os.waitpid(other, 0)
    gone = os.path.exists(f"/proc/{other}/stat")
    return "0" in os.listdir("/proc/self/fd"), there, gone


@question
def a_program_finds_itself():
    with open("/proc/self/exe", "rb") as program:
        return program.read(4), os.path.samefile("/proc/self/exe", os.path.realpath(sys.executable))


@question
def time_runs_out():
    return subprocess.run(["timeout", "0.1", "sleep", "5"]).returncode


@question
def a_sleep_says_what_is_left():
    libc = ctypes.CDLL(None, use_errno=True)
    signal.signal(signal.SIGALRM, lambda *_: None)
    signal.setitimer(signal.ITIMER_REAL, 0.5)
    asked, left = (ctypes.c_long * 2)(3, 0), (ctypes.c_long * 2)()
    return libc.nanosleep(asked, left), left[0]


@question
def a_lock_learns_that_its_owner_died():
    libc = ctypes.CDLL(None)
    memory = mmap.mmap(-1, 4096)
    lock = ctypes.c_char.from_buffer(memory)
    how = ctypes.create_string_buffer(64)
    libc.pthread_mutexattr_init(how)
    libc.pthread_mutexattr_setpshared(how, 1)
    libc.pthread_mutexattr_setrobust(how, 1)
    libc.pthread_mutex_init(ctypes.byref(lock), how)

    def hold():
        libc.pthread_mutex_lock(ctypes.byref(lock))
        time.sleep(9)

    holder = child(hold)
    time.sleep(0.1)
    os.kill(holder, signal.SIGKILL)
    return libc.pthread_mutex_lock(ctypes.byref(lock))


@question
def locks_on_files_are_seen():
    file = open("locked", "w")
    fcntl.lockf(file, fcntl.LOCK_EX)

    def bars():
        try:
            fcntl.lockf(open("locked", "w"), fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError as error:
            return error.errno

    return os.waitpid(child(bars), 0)[1] >> 8


# Signals beside other things, and what is left of whom


@question
def one_queue_does_not_silence_another():
    one, other = socket.socketpair()
    queues = [select.epoll(), select.epoll()]
    for queue in queues:
        queue.register(one, select.EPOLLIN)
    queues[0].unregister(one)
    other.send(b"x")
    return len(queues[1].poll(1))


@question
def a_signal_takes_no_bytes_with_it():
    one, other = socket.socketpair()
    signal.signal(signal.SIGALRM, lambda *_: other.send(b"67890"))
    signal.setitimer(signal.ITIMER_REAL, 0.02)
    other.send(b"12345")
    data = one.recv(10, socket.MSG_WAITALL)
    return data + (one.recv(10) if len(data) < 10 else b"")


@question
def letters_on_one_machine_arrive():
    to, sender = (socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) for _ in range(2))
    to.bind("letters")
    sends = threading.Thread(target=lambda: [sender.sendto(b"x", "letters") for _ in range(3000)])
    # The thread can outlive `join`, and must not receive the signals of the next question.
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1, signal.SIGCHLD])
    sends.start()
    signal.pthread_sigmask(signal.SIG_SETMASK, mask)
    got = sum(len(to.recv(1)) for _ in range(3000))
    sends.join()
    return got


@question
def a_signal_says_who_sent_it():
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1, signal.SIGCHLD])
    os.kill(os.getpid(), signal.SIGUSR1)
    own = signal.sigwaitinfo([signal.SIGUSR1])
    number = child(lambda: 3)
    told = signal.sigwaitinfo([signal.SIGCHLD])
    os.waitpid(number, 0)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGUSR1, signal.SIGCHLD])
    return own.si_pid == os.getpid(), own.si_code, told.si_pid == number, told.si_code, told.si_status


@question
def a_group_is_set_beside_threads():
    over = threading.Event()
    threading.Thread(target=over.wait).start()
    os.setgid(os.getgid())
    over.set()
    return "set"


@question
def who_may_only_read_cuts_nothing():
    open("cut", "w").write("kept")
    try:
        os.ftruncate(os.open("cut", os.O_RDONLY), 0)
    except OSError as error:
        return error.errno, open("cut").read()


@question
def folders_can_be_locked():
    fcntl.flock(os.open(".", os.O_RDONLY), fcntl.LOCK_EX)

    def bars():
        try:
            fcntl.flock(os.open(".", os.O_RDONLY), fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError as error:
            return error.errno

    return os.waitpid(child(bars), 0)[1] >> 8


@question
def a_link_has_a_time_of_its_own():
    open("target", "w").close()
    os.symlink("target", "linked")
    os.utime("linked", (5, 5), follow_symlinks=False)
    return os.lstat("linked").st_mtime, os.stat("linked").st_mtime > 5


@question
def who_reads_no_more_is_still_written_to():
    door = listener()
    one = socket.create_connection(door.getsockname())
    other, _ = door.accept()
    one.shutdown(socket.SHUT_RD)
    return one.recv(1), other.send(b"x"), other.send(b"y")


@question
def the_folder_that_one_is_in_may_move():
    os.mkdir("before")
    os.chdir("before")
    os.rename("../before", "../after")
    open("new", "w").close()
    os.chdir("..")
    return os.listdir("after")


for ask in QUESTIONS:
    try:
        answer = ask()
    except OSError as error:
        answer = error.errno
    print(f"{ask.__name__}: {answer}", flush=True)
