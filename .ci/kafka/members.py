"""Members of consumer groups, each a process of its own that can be stopped and killed; what each has read, and
which partitions it has held."""

import json
import re
import signal
import subprocess
import sys
import threading
import time
from pathlib import Path

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from brokers import until

HERE = Path(__file__).parent
CLIENTS = ["kcat", "confluent", "kafka-python", "aiokafka", "kafkajs"]


def command(client, asks):
    if client == "kcat":
        settings = {
            "auto.offset.reset": asks["reset"], "auto.commit.interval.ms": 500, "log_level": 0,
            "session.timeout.ms": asks["session"], "heartbeat.interval.ms": 1000,
            "partition.assignment.strategy": "cooperative-sticky" if asks["cooperative"] else "range",
            **({"group.instance.id": asks["instance"]} if asks["instance"] else {}),
        }
        options = [word for key, value in settings.items() for word in ("-X", f"{key}={value}")]
        options += ["-u", "-f", r"r %p %o %s\n"]
        return ["kcat", "-b", asks["servers"], *options, "-G", asks["group"], asks["topic"]]
    if client == "kafkajs":
        return ["node", str(HERE / "member.js"), json.dumps(asks)]
    if client == "platformatic":
        return ["node", str(HERE / "platformatic.mjs"), "member", json.dumps(asks)]
    return [sys.executable, str(HERE / "member.py"), client, json.dumps(asks)]


class Member:
    def __init__(self, client, servers, topic, group, reset="earliest", by_hand=False, instance=None,
                 cooperative=False, session=30_000):
        asks = {"servers": servers, "topic": topic, "group": group, "reset": reset, "by_hand": by_hand,
                "instance": instance, "cooperative": cooperative, "session": session}
        # Values that were read, and when; sets of partitions that it held one after the other; what else it said.
        self.read, self.times, self.held, self.said = [], [], [frozenset()], []
        self.partitions_read = set()
        self.process = subprocess.Popen(command(client, asks), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                                        stderr=subprocess.PIPE)
        self.hearing = [threading.Thread(target=self.hears, args=[stream], daemon=True)
                        for stream in (self.process.stdout, self.process.stderr)]
        for one in self.hearing:
            one.start()

    def hears(self, stream):
        for line in stream:
            # A line that a kill has cut says nothing.
            if not line.endswith(b"\n"):
                continue
            verb, _, rest = line.decode(errors="replace").strip().partition(" ")
            if verb == "r":
                self.times.append(time.monotonic())
                self.read.append(int(rest.split()[2]))
                self.partitions_read.add(int(rest.split()[0]))
            elif verb == "h":
                self.held.append(frozenset(map(int, rest.split())))
            elif told := re.search(r"rebalanced.*: (assigned:|revoked:|incremental \w+) (.*)", rest):
                parts = frozenset(map(int, re.findall(r"\[(\d+)\]", told[2])))
                gone = told[1] in ["revoked:", "incremental revoke"]
                self.held.append(self.held[-1] - parts if gone else self.held[-1] | parts)
            elif not rest.startswith(("Reached end", "Waiting for group")):
                self.said.append(f"{verb} {rest}")

    def ended(self):
        for one in self.hearing:
            one.join(10)
        return self.process.returncode

    def stop(self):
        """Asks it to end. It leaves its group, and commits what it has read."""
        self.process.send_signal(signal.SIGTERM)
        self.process.wait(30)
        if self.ended() != 0:
            raise RuntimeError(f"ended with {self.process.returncode}: {self.said[-3:]}")

    def kill(self):
        self.process.kill()
        self.process.wait()
        self.ended()


def divided(members, parts):
    """Whether each holds some, and nobody what another one has."""
    held = [member.held[-1] for member in members]
    return all(held) and sum(map(len, held)) == parts and len(frozenset().union(*held)) == parts


def together(members, parts, within=60):
    until("members that share all partitions", lambda: divided(members, parts), within,
          lambda: [(member.process.poll(), sorted(member.held[-1]), member.said[-2:]) for member in members])


def admin_of(brokers):
    """An AdminClient, once the brokers know each other. Who asks before the controller is known waits a minute."""
    admin = AdminClient({"bootstrap.servers": brokers.bootstrap, "log_level": 0})

    def ready():
        cluster = admin.list_topics(timeout=10)
        return len(cluster.brokers) == len(brokers.ports) and cluster.controller_id in cluster.brokers

    until("all brokers and a controller", ready)
    return admin


def create(admin, topics, parts, replicas):
    wanted = [NewTopic(topic, parts, replicas) for topic in topics]
    for created in admin.create_topics(wanted).values():
        created.result(30)


def produce(servers, topic, numbers):
    """Writes numbers to a topic's partitions in turn; all are there when it returns."""
    refused = []
    producer = Producer({"bootstrap.servers": servers, "acks": "all", "log_level": 0,
                         "partitioner": "random", "sticky.partitioning.linger.ms": 0})
    for number in numbers:
        producer.produce(topic, b"%d" % number, on_delivery=lambda why, _: why and refused.append(why))
    if producer.flush(30) or refused:
        raise RuntimeError(f"not delivered: {refused[:3]}")
