"""What people do with Kafka's AdminClient every day, here confluent-kafka's, on three brokers: topics are made,
described, changed, extended and deleted, also while a broker is away. Each check says what it saw, or fails with why."""

import sys
import time

from brokers import Brokers
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import (
    AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, ConfigSource, NewPartitions, NewTopic,
)

LIMIT = 20
TOPIC, BROKER = ConfigResource.Type.TOPIC, ConfigResource.Type.BROKER


def done(futures):
    """What came of each; an error is raised."""
    return [future.result(LIMIT) for future in futures.values()]


def refused(futures, *words):
    """The one error, whose text has these words."""
    try:
        done(futures)
    except KafkaException as why:
        error = why.args[0]
        missing = [word for word in words if word not in error.str()]
        assert not missing, f"`{error.str()}` does not say {missing}"
        return error.name()
    raise AssertionError("it was not refused")


def until(what, so, within=LIMIT):
    deadline = time.monotonic() + within
    while not so():
        assert time.monotonic() < deadline, f"not in {within} s: {what}"
        time.sleep(0.05)


class Cluster:
    def __init__(self, brokers):
        self.brokers, self.servers = brokers, brokers.bootstrap
        self.meet()

    def meet(self):
        """A new client, once the brokers have elected: librdkafka looks for the controller once, then rarely."""
        time.sleep(3)
        self.admin = AdminClient({"bootstrap.servers": self.servers, "log_level": 0})

    def create(self, name, partitions=1, copies=3, **config):
        config = {key.replace("_", "."): value for key, value in config.items()}
        done(self.admin.create_topics([NewTopic(name, partitions, copies, config=config)], operation_timeout=LIMIT))

    def delete(self, *names):
        return self.admin.delete_topics(list(names), operation_timeout=LIMIT)

    def produce(self, topic, value, **settings):
        """The name of the error, if there is one."""
        told = []
        producer = Producer({"bootstrap.servers": self.servers, "log_level": 0, "message.timeout.ms": 15000, **settings})
        producer.produce(topic, value, partition=0, on_delivery=lambda why, _: told.append(why and why.name()))
        producer.flush(LIMIT)
        return told[0] if told else "nothing was told"

    def read(self, topic):
        """Offsets and values of partition 0."""
        settings = {"bootstrap.servers": self.servers, "group.id": "none", "enable.partition.eof": True, "log_level": 0}
        consumer = Consumer({**settings, "enable.auto.commit": False})
        consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
        found = []
        while (message := consumer.poll(LIMIT)) is not None and message.error() is None:
            found.append((message.offset(), message.value()))
        assert message and message.error().code() == KafkaError._PARTITION_EOF, f"{message and message.error()}"
        consumer.close()
        return found

    def config(self, kind, name):
        return done(self.admin.describe_configs([ConfigResource(kind, name)]))[0]

    def change(self, topic, name, value, how=AlterConfigOpType.SET, **more):
        entry = ConfigEntry(name, value, incremental_operation=how)
        return self.admin.incremental_alter_configs([ConfigResource(TOPIC, topic, incremental_configs=[entry])], **more)


def topics(cluster):
    """A topic is created, listed and deleted, and one of its name begins anew."""
    cluster.create("t", 3)
    assert cluster.produce("t", b"old") is None
    assert cluster.read("t") == [(0, b"old")]
    done(cluster.delete("t"))
    assert "t" not in cluster.admin.list_topics(timeout=LIMIT).topics
    code = refused(cluster.delete("t"))
    folders = lambda: list(cluster.brokers.dir.glob("n*/log/t-*"))
    until("its folders are gone", lambda: not folders())
    cluster.create("t", 2)
    assert cluster.produce("t", b"new") is None
    assert cluster.read("t") == [(0, b"new")]
    return f"{code} the second time"


def absent(cluster):
    """A broker that was away while a topic was deleted and created again has nothing of the old one."""
    cluster.create("away", 1, min_insync_replicas="1")
    for number in range(20):
        assert cluster.produce("away", b"old-%d" % number) is None
    cluster.brokers.kill(3)
    cluster.meet()
    done(cluster.delete("away"))
    cluster.create("away", 1, min_insync_replicas="1")
    assert cluster.produce("away", b"new") is None
    cluster.brokers.start(3)
    cluster.brokers.until_serves(3)
    partition = lambda: cluster.admin.list_topics("away", LIMIT).topics["away"].partitions[0]
    until("all are in sync", lambda: sorted(partition().isrs) == [1, 2, 3])
    for number in [1, 2]:
        cluster.brokers.kill(number)
        cluster.brokers.start(number)
        cluster.brokers.until_serves(number)
        until("all are in sync", lambda: sorted(partition().isrs) == [1, 2, 3])
    assert cluster.read("away") == [(0, b"new")]
    held = [number for number in [1, 2, 3] if b"old-" in files(cluster, number)]
    assert not held, f"old records on {held}"
    return "one record, of the new one"


def files(cluster, number):
    return b"".join(path.read_bytes() for path in cluster.brokers.dir.glob(f"n{number}/log/away-*/*.log"))


def grow(cluster):
    """A topic gets more partitions, and never fewer."""
    cluster.create("grows", 2)
    done(cluster.admin.create_partitions([NewPartitions("grows", 6)], operation_timeout=LIMIT))
    partitions = cluster.admin.list_topics("grows", LIMIT).topics["grows"].partitions
    leaders = {partition.leader for partition in partitions.values()}
    assert len(partitions) == 6 and leaders == {1, 2, 3}, f"{partitions}"
    return refused(cluster.admin.create_partitions([NewPartitions("grows", 3)]), "has 6 partitions")


def assigned(cluster):
    """A topic and its added partitions get the replicas that the client assigns."""
    replicas = [[3, 1], [2, 3], [1, 2]]
    done(cluster.admin.create_topics([NewTopic("assigned", 2, replica_assignment=replicas[:2])]))
    done(cluster.admin.create_partitions([NewPartitions("assigned", 3, replica_assignment=replicas[2:])]))
    partitions = lambda: cluster.admin.list_topics("assigned", LIMIT).topics["assigned"].partitions
    until("it has three partitions", lambda: len(partitions()) == 3)
    found = [(partition.leader, partition.replicas) for _, partition in sorted(partitions().items())]
    assert found == [(ids[0], ids) for ids in replicas], f"{found}"
    assert cluster.produce("assigned", b"one") is None
    return refused(cluster.admin.create_topics([NewTopic("nowhere", 1, replica_assignment=[[4]])]), "broker 4")


def closed(cluster):
    """A group can be deleted as soon as its last consumer has closed."""
    cluster.create("closed")
    names = [f"closed-{number}" for number in range(10)]
    consumers = [Consumer({"bootstrap.servers": cluster.servers, "group.id": name}) for name in names]
    for consumer in consumers:
        consumer.subscribe(["closed"])
    has_partitions = lambda consumer: consumer.poll(0.01) is None and consumer.assignment()
    until("all have partitions", lambda: all([has_partitions(consumer) for consumer in consumers]))
    for name, consumer in zip(names, consumers):
        done(cluster.admin.describe_consumer_groups([name]))
        consumer.close()
        done(cluster.admin.delete_consumer_groups([name]))
    return f"{len(names)} groups"


def settings(cluster):
    """A topic's settings are given, described, changed and reset, and hold at once."""
    cluster.create("set", 1, retention_ms="604800000", compression_type="producer", cleanup_policy="delete")
    told = cluster.config(TOPIC, "set")
    assert told["retention.ms"].value == "604800000"
    assert told["retention.ms"].source == ConfigSource.DYNAMIC_TOPIC_CONFIG.value
    assert told["max.message.bytes"].source == ConfigSource.DEFAULT_CONFIG.value
    assert told["cleanup.policy"].is_read_only
    done(cluster.change("set", "max.message.bytes", "2000", validate_only=True))
    assert cluster.produce("set", bytes(5000)) is None
    done(cluster.change("set", "max.message.bytes", "2000"))
    assert cluster.config(TOPIC, "set")["max.message.bytes"].value == "2000"
    until("it is in force", lambda: cluster.produce("set", bytes(5000)) == "MSG_SIZE_TOO_LARGE")
    done(cluster.change("set", "max.message.bytes", None, AlterConfigOpType.DELETE))
    until("it is so no more", lambda: cluster.produce("set", bytes(5000)) is None)
    refused(cluster.change("set", "cleanup.policy", "compact"), "cleanup.policy", "compaction is not supported")
    refused(cluster.change("set", "segment.bytes", "12"), "from 4096")
    return refused(cluster.change("set", "retention.ms", "1", AlterConfigOpType.APPEND), "no list")


def rolled(cluster):
    """Tuning hints are accepted, and segment.ms starts a new segment on every replica."""
    cluster.create("rolled", segment_ms="200", segment_jitter_ms="0", flush_ms="1000", min_cleanable_dirty_ratio="0.5")
    assert cluster.config(TOPIC, "rolled")["segment.ms"].value == "200"
    for value in [b"one", b"two"]:
        assert cluster.produce("rolled", value) is None
        time.sleep(0.3)
    until("two segments on each broker", lambda: len(list(cluster.brokers.dir.glob("n*/log/rolled-0/*.log"))) == 6)
    assert cluster.read("rolled") == [(0, b"one"), (1, b"two")]
    return refused(cluster.change("rolled", "remote.storage.enable", "true"), "tiered storage is not supported")


def replaced(cluster):
    """The older request replaces all that a topic has of its own."""
    cluster.create("replaced", 1, retention_ms="1000000", retention_bytes="1000000")
    resource = ConfigResource(TOPIC, "replaced", set_config={"retention.bytes": "2000000"})
    done(cluster.admin.alter_configs([resource]))
    told = cluster.config(TOPIC, "replaced")
    values = [told[name].value for name in ["retention.ms", "retention.bytes"]]
    assert values[1] == "2000000" and values[0] != "1000000", f"{values}"
    return ", ".join(values)


def needed(cluster):
    """acks=all needs as many replicas in sync as the topic says."""
    cluster.create("needs", 1, 2, min_insync_replicas="2")
    leader = cluster.admin.list_topics("needs", LIMIT).topics["needs"].partitions[0]
    other = next(number for number in leader.replicas if number != leader.leader)
    cluster.brokers.kill(other)
    isr = lambda: cluster.admin.list_topics("needs", LIMIT).topics["needs"].partitions[0].isrs
    until("the other is out of sync", lambda: len(isr()) == 1)
    assert cluster.produce("needs", b"one", **{"message.timeout.ms": 2000}) is not None
    done(cluster.change("needs", "min.insync.replicas", "1"))
    assert cluster.produce("needs", b"two") is None
    cluster.brokers.start(other)
    cluster.brokers.until_serves(other)
    return "refused with 2, taken with 1"


def described(cluster):
    """The cluster and each broker tell of themselves."""
    told = cluster.admin.describe_cluster().result(LIMIT)
    assert sorted(node.id for node in told.nodes) == [1, 2, 3] and told.controller.id in [1, 2, 3]
    for number in [1, 2, 3]:
        broker = cluster.config(BROKER, str(number))
        assert broker["broker.id"].value == str(number) and broker["num.partitions"].value == "3"
        assert broker["broker.session.timeout.ms"].value == "2000"
    return f"{len(broker)} settings, controller {told.controller.id}"


def many(cluster):
    """A topic of 500 partitions."""
    begin = time.monotonic()
    cluster.create("many", 500, 1)
    assert cluster.produce("many", b"one") is None
    spent = time.monotonic() - begin
    begin = time.monotonic()
    done(cluster.delete("many"))
    until("its folders are gone", lambda: not list(cluster.brokers.dir.glob("n*/log/many-*")), 60)
    return f"made in {spent:.1f} s, gone in {time.monotonic() - begin:.1f} s"


def main():
    """Why checks failed."""
    failures = []
    print("\nAdminClient, 3 brokers")
    with Brokers(3) as brokers:
        cluster = Cluster(brokers)
        for check in [topics, grow, assigned, closed, settings, rolled, replaced, described, many, needed, absent]:
            why, said = "", ""
            try:
                said = check(cluster)
            except Exception as error:
                line = error.__traceback__.tb_next
                why = f"{type(error).__name__} in line {line.tb_lineno if line else 0}: {error}"
                failures.append(f"AdminClient, {check.__name__}: {why}")
            print(f"  {check.__doc__:88} {'error' if why else 'ok'}   {said}", flush=True)
    return failures


if __name__ == "__main__":
    found = main()
    print("\n".join(found))
    sys.exit(bool(found))
