"""Writes to the master that a sentinel names, and asks again after an error. The argument lists the hosts."""

from harness import HOSTS, IS_FINAL, connect, receive_line, record, run_threads, unique_values

SENTINEL_PORT = 26379


class Connection:
    def __init__(self, host: str, port: int) -> None:
        self.socket = connect(host, port)
        self.buffer = bytearray()

    def call(self, command: str, line_count: int) -> list[bytes]:
        """Sends an inline command, and returns the lines of its reply."""
        self.socket.sendall(command.encode() + b"\r\n")
        first = receive_line(self.socket, self.buffer)
        if first.startswith(b"-"):
            raise OSError(first.decode())
        return [first, *(receive_line(self.socket, self.buffer) for _ in range(line_count - 1))]


def connect_to_master(sentinel: str) -> Connection:
    _, _, address, _, port = Connection(sentinel, SENTINEL_PORT).call("SENTINEL GET-MASTER-ADDR-BY-NAME main", 5)
    return Connection(address.decode(), int(port))


def write(master: Connection) -> None:
    value = next(unique_values)

    def request() -> int:
        master.call(f"SET key {value}", 1)
        return value

    record("write", "key", value, request)


if not IS_FINAL:
    run_threads(len(HOSTS), connect_to_master, write, pause=0.1)
