"""A light, steady load of writes on etcd, for `tune`. The argument lists the hosts."""

from grpc_wire import Channel
from harness import IS_FINAL, record, run_threads, unique_values


def write(channel: Channel) -> None:
    value = next(unique_values)

    def request() -> int:
        channel.call("/etcdserverpb.KV/Put", {1: b"key", 2: b"%d" % value})
        return value

    record("write", "key", value, request)


if not IS_FINAL:
    run_threads(2, lambda host: Channel(host, 2379), write, pause=0.15)
