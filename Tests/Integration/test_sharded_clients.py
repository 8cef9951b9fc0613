"""Clients of three shards lose and repeat nothing while the leaders, and then whole shards, are killed.

plain      connects to the ordinary port of a node that is never killed. It must see no error and keep its connections.
cluster    uses the cluster ports. It loses connections, so it wraps its writes and pops in KV.ONCE and retries them.
pipeline   is a plain client without a library, which keeps many increments in flight.
retrying   is a plain client with KV.ONCE that stays on the keys of a shard while that shard is down. The others avoid that shard.
"""

import subprocess
import threading
import time

import pytest
import redis
from harness import TAGS, block, shard_of, until
from libraries import RELAYS
from rebalancing import HOME, SHARDS, kill_leaders, moving_slots

# How many steps each client must complete in each of its shards after an event.
STEPS = 10


class Worker(threading.Thread):
    """Takes steps in each of its shards in turn. Every reply must fit the number of the step."""

    increments = 1

    def __init__(self, name, shards):
        super().__init__(name=name, daemon=True)
        # The test replaces `shards`, and ends the worker with an empty list.
        self.shards, self.steps = shards, [0 for _ in SHARDS]
        self.errors, self.failure = [], None

    def key(self, shard, kind):
        return f"{{{TAGS[shard]}}}:{self.name}:{kind}"

    def connection_ids(self):
        return []

    def run(self):
        try:
            connections = self.connection_ids()
            while self.shards:
                for shard in self.shards:
                    self.step(shard, self.steps[shard] + 1)
                    self.steps[shard] += 1
            assert self.connection_ids() == connections, "the library has reconnected"
        except Exception as error:  # noqa: BLE001 - the test's thread raises it
            self.failure = error


class Pipeline(Worker):
    increments = 100

    def __init__(self, connection):
        super().__init__("pipeline", SHARDS)
        self.connection = connection

    def step(self, shard, number):
        replies = self.connection.ask_all([("INCR", self.key(shard, "counter"))] * self.increments)
        assert replies == list(range((number - 1) * self.increments + 1, number * self.increments + 1))


class Client(Worker):
    """Blocks one relay program in BLPOP, and sends INCR, GET and RPUSH through the other."""

    def __init__(self, name, shards, producer, consumer):
        super().__init__(name, shards)
        self.producer, self.consumer, self.retries = producer, consumer, name != "plain"

    def connection_ids(self):
        """Libraries reconnect silently, so only the ids show that a connection was closed."""
        return [] if self.retries else [self.ask(relay, "CLIENT ID") for relay in (self.producer, self.consumer)]

    def step(self, shard, number):
        def write(command):
            name, key, *_ = command.split()
            return f"KV.ONCE {name}:{key}:{number} {command}" if self.retries else command

        counter, queue = self.key(shard, "counter"), self.key(shard, "queue")
        pop = write(f"BLPOP {queue} 0")
        print(pop, file=self.consumer.stdin)
        assert self.ask(self.producer, write(f"INCR {counter}")) == str(number)
        assert self.ask(self.producer, f"GET {counter}") == str(number)
        assert self.ask(self.producer, write(f"RPUSH {queue} {number}")) == "1"
        assert self.reply(self.consumer, pop) == str(number)

    def ask(self, relay, command):
        print(command, file=relay.stdin)
        return self.reply(relay, command)

    def reply(self, relay, command):
        while (reply := relay.stdout.readline().strip()).startswith("error"):
            self.errors.append(reply)
            assert self.retries, f"{command}: {reply}"
            time.sleep(0.05)
            print(command, file=relay.stdin)
        assert reply, "the relay program exited"
        return reply


class Clients:
    def __init__(self, cluster, library, cleanup):
        self.cluster, self.library, self.cleanup, self.workers = cluster, library, cleanup, []

    def add(self, worker):
        self.workers.append(worker)
        worker.start()
        return worker

    def add_client(self, name, shards=SHARDS):
        mode = "cluster" if name == "cluster" else "plain"
        ports = [node.cluster_port for node in self.cluster] if name == "cluster" else [self.cluster[HOME].port]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True, "bufsize": 1}
        relays = [self.cleanup.enter_context(self.library.start(mode, ports, **pipes)) for _ in range(2)]
        return self.add(Client(name, shards, *relays))

    def wait(self, what, condition):
        """Also fails as soon as any worker does."""

        def holds():
            # A worker notes its failure before it ends, so look in this order.
            result = condition()
            for worker in self.workers:
                if worker.failure:
                    raise AssertionError(f"the client '{worker.name}' failed") from worker.failure
            return result

        try:
            until(what, holds)
        except TimeoutError:
            print("the last errors:", {worker.name: worker.errors[-3:] for worker in self.workers})
            raise

    def advance(self, workers):
        goals = [(worker, shard, worker.steps[shard] + STEPS) for worker in workers for shard in worker.shards]
        for worker, shard, goal in goals:
            self.wait(f"{worker.name} continues in shard {shard}", lambda w=worker, s=shard, goal=goal: w.steps[s] >= goal)

    def finish(self, worker):
        worker.shards = []
        self.wait(f"{worker.name} has finished", lambda: not worker.is_alive())

    def survive_outage(self, workers, shard):
        retrying = self.add_client(f"retrying-{shard}", [shard])
        for worker in workers:
            worker.shards = [other for other in SHARDS if other != shard]
        self.advance([*workers, retrying])
        self.cluster.kill(self.cluster.members(shard))
        self.advance(workers)
        self.wait("a client gets CLUSTERDOWN", lambda: any("has no known leader" in error for error in retrying.errors))
        self.advance(workers)
        self.cluster.start()
        for worker in workers:
            worker.shards = SHARDS
        self.advance([*workers, retrying])
        self.finish(retrying)


@pytest.mark.parametrize("library", [pytest.param(library, id=library.name, marks=library.tier) for library in RELAYS])
def test_clients_survive_the_loss_of_leaders_and_shards(new_cluster, tmp_path, cleanup, rounds, library):
    library.prepare(tmp_path)
    cluster = new_cluster(shards=3, listeners=["cluster"]).up()
    cluster.wait_until_ready()
    home, clients = cluster[HOME], Clients(cluster, library, cleanup)
    pipeline = Pipeline(cleanup.enter_context(home.connect()))
    workers = [clients.add_client("plain"), clients.add_client("cluster"), clients.add(pipeline)]
    clients.advance(workers)

    with moving_slots(cluster):
        for _ in range(rounds(2)):
            kill_leaders(cluster)
            clients.advance(workers)
            cluster.start()
    clients.advance(workers)
    for shard in SHARDS:
        if shard != home.shard:
            clients.survive_outage(workers, shard)
    for worker in workers:
        clients.finish(worker)

    # A write that was repeated after the last reply would show only here.
    for worker in clients.workers:
        for shard, steps in enumerate(worker.steps):
            assert int(home.ask("GET", worker.key(shard, "counter")) or 0) == steps * worker.increments
            assert home.ask("LRANGE", worker.key(shard, "queue"), 0, -1) == []


@pytest.mark.full
def test_guide_example_works_across_shards(new_cluster):
    for one, other in (("user:7:name", "user:7:city"), ("upload:tmp", "upload:final"), ("account:1", "account:2")):
        assert shard_of(one) != shard_of(other)
    example = [line.partition("#")[0] for line in block("cross-shard-commands.md", "Commands across shards").splitlines()]
    with new_cluster(shards=3).start()[HOME].connect() as connection:
        replies = [connection.ask(*line.split()) for line in ["SET upload:tmp data", *example, "MGET upload:tmp upload:final"]]
    assert replies == ["OK", "OK", ["Ada", "London"], "OK", "OK", "OK", "QUEUED", "QUEUED", [-10, 10], [None, "data"]]


@pytest.mark.full
def test_redis_py_uses_keys_of_all_shards_in_one_call(new_cluster):
    """redis-py wraps a pipeline in MULTI by default."""
    client, keys = (
        redis.Redis(*new_cluster(shards=3).start()[HOME].address, socket_timeout=60),
        [f"unrelated:{number}" for number in range(30)],
    )
    assert set(map(shard_of, keys)) == set(SHARDS)
    pipeline = client.pipeline()
    for number, key in enumerate(keys):
        pipeline.incrby(key, number)
    assert pipeline.execute() == list(range(30))
    assert list(map(int, client.mget(keys))) == list(range(30))
    assert client.delete(*keys) == 30
