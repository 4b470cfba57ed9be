"""Unary gRPC calls over cleartext HTTP/2 (RFC 9113), with protobuf messages as dictionaries."""

import itertools
import struct

from harness import connect, receive

DATA, HEADERS, RST_STREAM, SETTINGS, GOAWAY, WINDOW_UPDATE = 0, 1, 3, 4, 7, 8
END_STREAM = ACK = 1
END_HEADERS = 4
INITIAL_WINDOW_BYTES = 65535

# The value of each field, by number. A nested message is bytes.
Message = dict[int, int | bytes]


def encode_varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + encode_varint(number >> 7)


def encode(message: Message) -> bytes:
    data = b""
    for field, value in message.items():
        if isinstance(value, int):
            data += encode_varint(field << 3) + encode_varint(value)
        else:
            data += encode_varint(field << 3 | 2) + encode_varint(len(value)) + value
    return data


def decode(data: int | bytes) -> Message:
    """Keeps the last value of a repeated field."""
    return dict(decode_fields(data))


def decode_fields(data: int | bytes) -> list[tuple[int, int | bytes]]:
    assert isinstance(data, bytes)
    stream = iter(data)

    def varint(byte: int) -> int:
        return byte if byte < 128 else byte & 127 | varint(next(stream)) << 7

    fields = []
    for byte in stream:
        tag = varint(byte)
        number = varint(next(stream))
        fields.append((tag >> 3, bytes(itertools.islice(stream, number)) if tag & 7 == 2 else number))
    return fields


def frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> bytes:
    return struct.pack(">IBI", len(payload) << 8 | kind, flags, stream) + payload


class Channel:
    def __init__(self, host: str, port: int) -> None:
        self.connection = connect(host, port)
        self.buffer = bytearray()
        self.stream_ids = itertools.count(1, 2)
        window = frame(WINDOW_UPDATE, 0, 0, struct.pack(">I", 1 << 30))
        self.connection.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(SETTINGS, 0, 0) + window)

    def call(self, method: str, request: Message) -> Message:
        return decode(self.call_many(method, [request])[0])

    def call_many(self, method: str, requests: list[Message]) -> list[bytes]:
        """Makes concurrent calls, and returns the encoded responses.

        Each request must fit a frame of 16 KiB, and all together the initial window of 64 KiB.
        """
        fields = {":method": "POST", ":scheme": "http", ":path": method, ":authority": "server"}
        fields["content-type"] = "application/grpc"
        headers = b"".join(f"\0{len(name):c}{name}{len(value):c}{value}".encode() for name, value in fields.items())
        bodies = {}
        output = b""
        for message, stream in zip(map(encode, requests), self.stream_ids, strict=False):
            bodies[stream] = b""
            output += frame(HEADERS, END_HEADERS, stream, headers)
            output += frame(DATA, END_STREAM, stream, struct.pack(">BI", 0, len(message)) + message)
        self.connection.sendall(output)
        open_streams = set(bodies)
        while open_streams:
            kind, flags, stream, payload = self.receive_frame()
            if kind == DATA:
                bodies[stream] += payload
                if payload and len(bodies[stream]) > INITIAL_WINDOW_BYTES // 2:
                    self.connection.sendall(frame(WINDOW_UPDATE, 0, stream, struct.pack(">I", len(payload))))
            elif kind == RST_STREAM or kind == HEADERS and flags & END_STREAM:
                open_streams.discard(stream)
        if not all(bodies.values()):
            raise OSError(f"{method} failed")
        return [body[5:] for body in bodies.values()]

    def receive_frame(self) -> tuple[int, int, int, bytes]:
        length_and_kind, flags, stream = struct.unpack(">IBI", receive(self.connection, self.buffer, 9))
        kind = length_and_kind & 255
        payload = receive(self.connection, self.buffer, length_and_kind >> 8)
        if kind == GOAWAY:
            raise ConnectionError("the server is closing the connection")
        if kind == SETTINGS and not flags & ACK:
            self.connection.sendall(frame(SETTINGS, ACK, 0))
        return kind, flags, stream, payload
