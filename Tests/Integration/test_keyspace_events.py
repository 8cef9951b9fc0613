"""Keyspace events are the same as Redis's, for the writes of Redis 7.0 and each outcome that makes a difference."""

import time
from pathlib import Path

import pytest
from harness import until

# One command a line. Each paragraph starts with an empty database.
SCENARIOS = (Path(__file__).parent / "peers/keyspace-events.txt").read_text().split("\n\n")


class Observed:
    """Sends commands to one server, and receives their events from another."""

    def __init__(self, server, subscribed_server):
        self.client, self.subscriber = server.connect(), subscribed_server.connect()
        # A server may remove an expired key at any time, so these events are compared only at the end of a scenario.
        self.expired = []
        self.client.ask("CONFIG", "SET", "notify-keyspace-events", "AKEnm")
        for pattern in ("__key*", "marker"):
            self.subscriber.ask("PSUBSCRIBE", pattern)

    def events(self, *words):
        """Runs a command, which may fail, and returns the events since the last call."""
        self.client.send(words)
        self.client.read()
        self.client.ask("PUBLISH", "marker", "")
        found = []
        while (message := self.subscriber.read())[2] != "marker":
            event = " ".join(message[2:])
            (self.expired if "expired" in event else found).append(event)
        return found


@pytest.mark.full
def test_every_command_publishes_the_same_events_as_redis(cluster, new_redis):
    server = new_redis()
    server.ask("SET", "s", 1)
    placeholders = {"FUTURE": int(time.time()) + 10_000, "PAYLOAD": server.ask("DUMP", "s"), '""': ""}
    sides = redis, coracle = Observed(server, server), Observed(cluster[1], cluster[3])

    def have_expired_as_many():
        for side in sides:
            side.events("PING")
        return len(coracle.expired) == len(redis.expired)

    for scenario in SCENARIOS:
        for side in sides:
            side.events("FLUSHALL")
            side.expired.clear()
        for line in scenario.splitlines():
            if line == "PAUSE":
                # Lets a TTL of 20 ms pass. Polling the key would publish events of its own.
                time.sleep(0.03)
                continue
            words = [placeholders.get(word, word) for word in line.split()]
            assert coracle.events(*words) == redis.events(*words), line
        until("both servers have expired as many keys", have_expired_as_many)
        assert sorted(coracle.expired) == sorted(redis.expired)
