"""Prints how TCP and UDP behave between two hosts. On real and on simulated hosts, it must print the same.

Usage: tcp.py serve COMMAND...    COMMAND cuts the server off the network for five seconds
       tcp.py ask SERVER

For each case the client opens a control connection. The server forks a process that listens on a new port, and runs
the case's server half there. Only lower bounds of times are printed, so a slow machine changes nothing.
"""

import errno
import os
import select
import signal
import socket
import struct
import subprocess
import sys
import time
from collections.abc import Callable

CONTROL_PORT = 7000
CLOSED_PORT = 7001
IP_MTU_DISCOVER = 10
IP_PMTUDISC_DO = 2
OUTAGE_S = 5
LARGE = 8 << 20
SMALL = 16 << 10


def outcome(action: Callable[[], object]) -> object:
    """Returns the action's result, or the name of its error."""
    try:
        return action()
    except OSError as error:
        return errno.errorcode[error.errno or 0]


def wait_for(sock: socket.socket, events: int, seconds: float = 30) -> int:
    poller = select.poll()
    poller.register(sock, events)
    return sum(ready for _, ready in poller.poll(seconds * 1000))


def names(events: int) -> str:
    return "|".join(name for name in ["IN", "OUT", "ERR", "HUP", "RDHUP"] if events & getattr(select, f"POLL{name}"))


def state(sock: socket.socket) -> str:
    """Returns the socket's readiness, and the number of its TCP state."""
    events = names(wait_for(sock, select.POLLIN | select.POLLOUT | select.POLLRDHUP, 0))
    return f"{events}/{sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 1)[0]}"


class Server:
    """The server halves of the cases."""

    def __init__(self, control: socket.socket) -> None:
        self.control = control
        self.listener = socket.socket()
        self.listener.bind(("", 0))
        self.port = self.listener.getsockname()[1]

    def run(self, case: str) -> None:
        if case == "small":
            self.listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, SMALL)
        self.listener.listen(1 if case == "backlog" else 16)
        self.tell(self.port)
        getattr(self, case)()

    def tell(self, value: object) -> None:
        self.control.sendall(f"{value}\n".encode())

    def accept(self) -> socket.socket:
        return self.listener.accept()[0]

    def nagle(self) -> None:
        sock = self.accept()
        while request := sock.recv(2, socket.MSG_WAITALL):
            sock.sendall(request)

    def datagrams(self) -> None:
        """The client sends to a closed port."""

    def killed(self) -> None:
        self.accept().sendall(b"last")
        with self.accept() as read, self.accept() as unread:
            read.recv(1)
            wait_for(unread, select.POLLIN)
            read.sendall(b"last")
            os.kill(os.getpid(), signal.SIGKILL)

    def closed(self) -> None:
        self.accept().close()
        with self.accept() as unread:
            wait_for(unread, select.POLLIN)
        with self.accept() as lingering:
            lingering.recv(1)
            lingering.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))

    def half_closed(self) -> None:
        with self.accept() as peer:
            for byte in b"".join(iter(lambda: peer.recv(100), b"")).upper():
                peer.sendall(bytes([byte]))
                time.sleep(0.05)

    def large(self) -> None:
        peer = self.accept()
        self.control.recv(1)
        reads = [len(data) for data in iter(lambda: peer.recv(LARGE), b"")]
        self.tell(f"{sum(reads)} bytes, in several reads: {len(reads) > 1}")

    def small(self) -> None:
        self.large()

    def interrupted(self) -> None:
        with self.accept() as peer:
            wait_for(peer, select.POLLIN)
            time.sleep(0.3)

    def backlog(self) -> None:
        self.control.recv(1)
        accepted = [self.accept() for _ in range(3)]
        self.tell(len(accepted))
        self.control.recv(1)

    def time_wait(self) -> None:
        self.accept().close()
        self.listener.close()
        self.control.recv(1)
        self.tell(outcome(lambda: socket.socket().bind(("", self.port))))

    def outage(self) -> None:
        accepted = [self.accept() for _ in range(4)]
        self.control.recv(1)
        self.tell(len(accepted))
        time.sleep(0.3)
        subprocess.run(sys.argv[2:], check=True)
        self.control.recv(1)


class Client:
    """The client halves of the cases."""

    def __init__(self, host: str, case: str) -> None:
        self.host = socket.gethostbyname(host)
        while isinstance(control := outcome(lambda: socket.create_connection((host, CONTROL_PORT))), str):
            time.sleep(0.1)
        assert isinstance(control, socket.socket)
        self.control = control
        self.replies = control.makefile()
        control.sendall(case.encode())
        self.port = int(self.reply())

    def reply(self) -> str:
        return self.replies.readline().strip()

    def proceed(self) -> None:
        self.control.sendall(b".")

    def connect(self) -> socket.socket:
        return socket.create_connection((self.host, self.port))

    def start_connect(self, port: int) -> socket.socket:
        sock = socket.socket()
        sock.setblocking(False)
        sock.connect_ex((self.host, port))
        return sock

    def killed(self) -> None:
        closed, read, unread = self.connect(), self.connect(), self.connect()
        read.sendall(b".")
        unread.sendall(b".")
        for name, sock in [("closed before", closed), ("nothing unread", read), ("unread data", unread)]:
            wait_for(sock, select.POLLRDHUP)
            print(f"killed, {name}:", state(sock), outcome(lambda: sock.recv(9)), outcome(lambda: sock.recv(9)))  # noqa: B023

    def closed(self) -> None:
        sock = self.connect()
        print("closed:", sock.recv(1), state(sock), outcome(lambda: sock.send(b".")))
        wait_for(sock, select.POLLERR)
        print("closed, after a write:", state(sock), outcome(lambda: sock.send(b".")), outcome(lambda: sock.recv(1)))
        for name in ["with unread data", "with a linger time of 0"]:
            sock = self.connect()
            sock.sendall(b".")
            print(f"closed {name}:", outcome(lambda: sock.recv(1)), outcome(lambda: sock.send(b".")), state(sock))  # noqa: B023
        refused = self.start_connect(CLOSED_PORT)
        events = names(wait_for(refused, select.POLLOUT))
        print("refused:", events, errno.errorcode[refused.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)])

    def half_closed(self) -> None:
        sock = self.connect()
        sock.sendall(b"abc")
        sock.shutdown(socket.SHUT_WR)
        print("peek at all:", sock.recv(3, socket.MSG_PEEK | socket.MSG_WAITALL))
        wait_for(sock, select.POLLRDHUP)
        print("half closed:", sock.recv(9), sock.recv(9), state(sock), outcome(lambda: sock.send(b".")))

    def large(self) -> None:
        sock = self.connect()
        data = bytes(LARGE)
        sent = sock.send(data, socket.MSG_DONTWAIT)
        print("large send is short:", 0 < sent < LARGE)
        self.proceed()
        sock.sendall(data[sent:])
        sock.close()
        print("large send:", self.reply())

    def small(self) -> None:
        sock = self.connect()
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, SMALL)
        sent = 0
        while wait_for(sock, select.POLLOUT, 0.3):
            sent += sock.send(bytes(SMALL), socket.MSG_DONTWAIT)
        # Each end doubles the size that was set.
        print("small buffers fill:", SMALL < sent < 8 * SMALL)
        self.proceed()
        sock.sendall(bytes(max(0, 64 * SMALL - sent)))
        sock.close()
        print("small buffers drain:", self.reply())

    def interrupted(self) -> None:
        sock = self.connect()
        sent = sock.send(bytes(LARGE))
        print("reset during a send:", 0 < sent < LARGE, outcome(lambda: sock.send(b".")))

    def backlog(self) -> None:
        established = [self.connect(), self.connect()]
        time.sleep(0.3)
        began = time.monotonic()
        third = self.start_connect(self.port)
        print("listen(1) admits:", len(established) + bool(wait_for(third, select.POLLOUT, 0.3)))
        self.proceed()
        events = names(wait_for(third, select.POLLOUT))
        print("admitted by a retransmitted SYN:", events, time.monotonic() - began > 0.9, self.reply())

    def time_wait(self) -> None:
        with self.connect() as sock:
            sock.recv(1)
        time.sleep(0.3)
        self.proceed()
        print("bind in TIME_WAIT:", self.reply())

    def nagle(self) -> None:
        sock = self.connect()
        for no_delay in [0, 1]:
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, no_delay)
            times = []
            for _ in range(9):
                began = time.monotonic()
                sock.sendall(b"a")
                sock.sendall(b"b")
                sock.recv(2)
                times.append(time.monotonic() - began)
            print(f"two writes stall with TCP_NODELAY={no_delay}:", sorted(times)[4] > 0.035)

    def datagrams(self) -> None:
        sock = socket.socket(type=socket.SOCK_DGRAM)
        sock.connect((self.host, CLOSED_PORT))
        sock.send(b".")
        print("datagram to a closed port:", outcome(lambda: sock.recv(1)))
        sock.setsockopt(socket.IPPROTO_IP, IP_MTU_DISCOVER, IP_PMTUDISC_DO)
        print("without fragmentation:", outcome(lambda: sock.send(bytes(1473))), sock.send(bytes(1472)))

    def outage(self) -> None:
        keepalive, impatient, patient, idle = (self.connect() for _ in range(4))
        keepalive.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for option, value in [(socket.TCP_KEEPIDLE, 1), (socket.TCP_KEEPINTVL, 1), (socket.TCP_KEEPCNT, 2)]:
            print("default:", keepalive.getsockopt(socket.IPPROTO_TCP, option))
            keepalive.setsockopt(socket.IPPROTO_TCP, option, value)
        impatient.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 1000)
        print("keepalive with a live peer:", names(wait_for(keepalive, select.POLLIN, 3.5)) or "silent")
        self.proceed()
        self.reply()
        time.sleep(1.3)
        began = time.monotonic()
        impatient.sendall(b".")
        patient.sendall(b".")
        refused = self.start_connect(CLOSED_PORT)
        print("user timeout:", outcome(lambda: impatient.recv(1)), time.monotonic() - began > 0.9)
        print("keepalive with a silent peer:", outcome(lambda: keepalive.recv(1)))
        wait_for(refused, select.POLLOUT)
        error = errno.errorcode[refused.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)]
        print("refused after the outage:", error, time.monotonic() - began > OUTAGE_S - 2)
        print("survivors:", state(patient), state(idle))


def serve() -> None:
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)
    listener = socket.create_server(("", CONTROL_PORT))
    while True:
        with listener.accept()[0] as control:
            if os.fork() == 0:
                listener.close()
                signal.signal(signal.SIGCHLD, signal.SIG_DFL)
                Server(control).run(control.recv(100).decode())
                os._exit(0)


if sys.argv[1] == "serve":
    serve()
elif os.environ.get("WAVETANK_PHASE") != "after":
    cases = ["killed", "closed", "half_closed", "large", "small", "interrupted", "backlog", "time_wait"]
    for case in [*cases, "nagle", "datagrams", "outage"]:
        getattr(Client(sys.argv[2], case), case)()
