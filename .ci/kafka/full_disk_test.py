"""A broker whose disk is full rejects records, stops on SIGTERM, and can be freed by a client."""

import contextlib
import os
import shutil
import subprocess
from collections.abc import Callable

from admin import LIMIT, Cluster, done, until
from brokers import Brokers
from confluent_kafka import ConsumerGroupTopicPartitions, KafkaError, KafkaException, Producer, TopicPartition

DISK_BYTES = 4 << 20
RECORD_BYTES = 100_000


class SmallDiskBrokers(Brokers):
    """Brokers whose data directories are separate small file systems."""

    def start(self, number: int) -> None:
        data = self.dir / f"n{number}"
        if not data.exists():
            data.mkdir()
            subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={DISK_BYTES}", "tmpfs", data], check=True)
        super().start(number)

    def __exit__(self, *exception: object) -> None:
        subprocess.run(["umount", "--lazy", *self.dir.glob("n?")], check=True)
        super().__exit__(*exception)

    def free_bytes(self) -> list[int]:
        """The free space on each disk."""
        return [shutil.disk_usage(data).free for data in self.dir.glob("n?")]


def fill_with_records(cluster: Cluster) -> None:
    """Produces to the topic `t` until a record is rejected."""
    cluster.create("t", 1, len(cluster.brokers.nodes))
    producer = Producer({"bootstrap.servers": cluster.servers, "acks": 1, "retries": 0, "log_level": 0})
    errors: list[KafkaError | None] = []
    while not any(errors):
        producer.produce("t", os.urandom(RECORD_BYTES), partition=0, on_delivery=lambda error, _: errors.append(error))
        assert producer.flush(LIMIT) == 0, "the request was not answered"
    assert errors[-1].code() == KafkaError.KAFKA_STORAGE_ERROR and len(errors) > 20, f"{len(errors)}: {errors[-1]}"
    # With acks=1, the leader's disk can be full before a follower has fetched anything.
    until("records fill every disk", lambda: max(cluster.brokers.free_bytes()) < DISK_BYTES // 3)


def fill_with_commits(cluster: Cluster) -> None:
    """Commits offsets until they are rejected."""
    offsets = [ConsumerGroupTopicPartitions("g", [TopicPartition("t", 0, 1, metadata="m" * 4000)])]
    count = 0
    while count < DISK_BYTES // 4000:
        try:
            (result,) = done(cluster.admin.alter_consumer_group_offsets(offsets, request_timeout=5))
            if result.topic_partitions[0].error:
                break
        except KafkaException:
            break
        count += 1
    assert count > 100, f"only {count} commits were accepted"
    assert min(cluster.brokers.free_bytes()) > 0, "commits used the whole reserve"


def fill_with_another_file(cluster: Cluster) -> None:
    for data in cluster.brokers.dir.glob("n?"):
        with contextlib.suppress(OSError):
            (data / "other").write_bytes(bytes(DISK_BYTES))


def restart(cluster: Cluster) -> None:
    numbers = list(cluster.brokers.nodes)
    for number in numbers:
        cluster.brokers.stop(number)
    for number in numbers:
        cluster.brokers.start(number)
    cluster.meet()
    for number in numbers:
        cluster.brokers.until_serves(number)


def delete_topic(cluster: Cluster) -> None:
    done(cluster.delete("t"))
    cluster.create("t", 1, len(cluster.brokers.nodes))


def shorten_retention(cluster: Cluster) -> None:
    done(cluster.change("t", "retention.ms", "500"))


def delete_records(cluster: Cluster) -> None:
    until("the topic has a leader", lambda: cluster.read("t"))
    done(cluster.admin.delete_records([TopicPartition("t", 0, -1)]))


def check(count: int, *steps: Callable[[Cluster], None]) -> None:
    """Fills the disks of `count` brokers with records, and checks that `steps` free them."""
    with SmallDiskBrokers(count, retention_check="1s") as brokers:
        cluster = Cluster(brokers)
        for step in [fill_with_records, *steps]:
            step(cluster)
        until("half of each disk is free", lambda: min(brokers.free_bytes()) > DISK_BYTES // 2)
        assert cluster.produce("t", bytes(RECORD_BYTES)) is None
    print(f"ok  {count} brokers: {', '.join(step.__name__ for step in steps)}", flush=True)


if __name__ == "__main__":
    check(1, fill_with_commits, restart, delete_topic)
    check(1, fill_with_another_file, restart, shorten_retention)
    check(1, delete_records)
    check(3, fill_with_commits, delete_topic)
    check(3, fill_with_another_file, restart, delete_topic)
    check(3, shorten_retention)
