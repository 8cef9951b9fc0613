"""Blocking commands and pub/sub, against a Redis that fsyncs every write.

    Tests/Benchmarks/run waiting handover [--rounds 5] [--count 300]
    Tests/Benchmarks/run waiting publish  [--rounds 5] [--seconds 2] [--rate 50000]
    Tests/Benchmarks/run waiting crowd    [--rounds 5] [--seconds 2] [--waiters 10000]

handover  The time from sending RPUSH until a client that is blocked in BLPOP has the element, and the time of a SET through the
          same node. The two clients are at the leader, at a follower, or one at each.
publish   50 subscribers of one channel, a third of them at each node. It measures the maximum rate, and then, at --rate
          deliveries a second, the time from when a message was due until a subscriber has it.
crowd     SETs of 50 clients at full speed, in alternating rounds without and with --waiters blocked clients and as many
          subscriptions.

Needs redis-server.
"""

import argparse
import multiprocessing
import resource
import select
import statistics
import sys
import time

from harness import packed, until
from support import bench, directory_on_disk, first_round, running_cluster, running_redis


def percentile(times, share):
    return sorted(times)[min(len(times) - 1, int(len(times) * share))]


# MARK: handing over


def handed_over(pusher, waiter, count):
    """Microseconds of `count` SETs and of as many elements that are handed over, in turn."""
    sets, pops = [], []
    for number in range(count):
        waiter.send(["BLPOP", "queue", 10])
        begun = time.monotonic_ns()
        pusher.ask("SET", "key", number)
        sets.append((time.monotonic_ns() - begun) / 1000)
        # By now the other one waits.
        time.sleep(0.002)
        begun = time.monotonic_ns()
        pusher.send(["RPUSH", "queue", number])
        if waiter.read() != ["queue", str(number)]:
            sys.exit("another element came")
        pops.append((time.monotonic_ns() - begun) / 1000)
        pusher.read()
    return sets, pops


def handover(arguments, cluster, redis):
    leader, follower = cluster.leader(), cluster.followers()[0]
    places = {
        "Coracle, both at the leader": (leader, leader),
        "both at a follower": (follower, follower),
        "RPUSH at the leader, BLPOP at a follower": (leader, follower),
        "RPUSH at a follower, BLPOP at the leader": (follower, leader),
        "Redis": (redis, redis),
    }
    figures = {name: [] for name in places}
    for _ in range(arguments.rounds):
        for name, (push, pop) in places.items():
            figures[name].append(handed_over(push.connect(), pop.connect(), arguments.count))
    print("| | SET, median us | handed over, median us | ratio (rounds) | p99 us of both |\n|---|--:|--:|--:|--:|")
    for name, rounds in figures.items():
        ratios = [statistics.median(pops) / statistics.median(sets) for sets, pops in rounds]
        sets, pops = ([sample for pair in rounds for sample in pair[index]] for index in (0, 1))
        print(
            f"| {name} | {statistics.median(sets):.0f} | {statistics.median(pops):.0f} "
            f"| {statistics.median(ratios):.2f} ({min(ratios):.2f}-{max(ratios):.2f}) "
            f"| {percentile(sets, 0.99):.0f}, {percentile(pops, 0.99):.0f} |"
        )


# MARK: publishing

CHANNEL, SUBSCRIBERS, DIGITS = "news", 50, 19


def subscribers(servers, times, pipe):
    """Counts messages, and with `times` looks how old each is, until told to stop."""
    message = packed(["message", CHANNEL, "0" * DIGITS])
    sockets, rest, ages, count = {}, {}, [], 0
    poll = select.epoll()
    for number in range(SUBSCRIBERS):
        connection = servers[number % len(servers)].connect()
        connection.ask("SUBSCRIBE", CHANNEL)
        sockets[connection.socket.fileno()], rest[connection.socket.fileno()] = connection.socket, b""
        poll.register(connection.socket, select.EPOLLIN)
    pipe.send("ready")
    while not pipe.poll():
        for descriptor, _ in poll.poll(0.1):
            data = rest[descriptor] + sockets[descriptor].recv(1 << 20)
            now, whole = time.monotonic_ns(), len(data) // len(message)
            if times:
                ages += [
                    now - int(data[end - DIGITS - 2 : end - 2])
                    for end in range(len(message), whole * len(message) + 1, len(message))
                ]
            count += whole
            rest[descriptor] = data[whole * len(message) :]
    pipe.send((count, ages))


def published(name, servers, seconds, rate):
    """Deliveries a second, and their ages in ms."""
    fork = multiprocessing.get_context("fork")
    pipe, other = fork.Pipe()
    process = fork.Process(target=subscribers, args=[servers, rate is not None, other])
    process.start()
    pipe.recv()
    publishers = [server.connect() for server in servers]
    sent, begun = 0, time.monotonic_ns()
    end = begun + int(seconds * 1e9)
    while time.monotonic_ns() < end:
        if rate is None:
            now = f"{time.monotonic_ns():0{DIGITS}}"
            for publisher in publishers:
                publisher.socket.sendall(packed(["PUBLISH", CHANNEL, now]) * 32)
            for publisher in publishers:
                for _ in range(32):
                    if publisher.read() != SUBSCRIBERS:
                        sys.exit("a subscriber is missing")
            sent += 32 * len(publishers)
            continue
        due = begun + int(sent * 1e9 * SUBSCRIBERS / rate)
        if due > time.monotonic_ns():
            time.sleep(max(0, due - time.monotonic_ns()) / 1e9)
        publisher = publishers[sent % len(publishers)]
        publisher.send(["PUBLISH", CHANNEL, f"{due:0{DIGITS}}"])
        sent += 1
        # Replies are read as they come, so that a slow one does not hold up what is due next.
        while select.select([publisher.socket], [], [], 0)[0]:
            publisher.socket.recv(1 << 16)
    taken = (time.monotonic_ns() - begun) / 1e9
    time.sleep(0.3)
    pipe.send("stop")
    count, ages = pipe.recv()
    process.join()
    if count != sent * SUBSCRIBERS:
        sys.exit(f"{name}: {sent} messages were published and {count} delivered, not {sent * SUBSCRIBERS}")
    return count / taken, [age / 1e6 for age in ages]


def publish(arguments, cluster, redis):
    print(
        f"| {SUBSCRIBERS} subscribers | deliveries a second | at {arguments.rate:,} a second: median ms | p99 ms | longest ms |"
    )
    print("|---|--:|--:|--:|--:|")
    sides = {"Coracle, 3 nodes": cluster.nodes, "Redis, 1 node": [redis]}
    most, ages = {name: [] for name in sides}, {name: [] for name in sides}
    for _ in range(arguments.rounds):
        for name, servers in sides.items():
            most[name].append(published(name, servers, arguments.seconds, None)[0])
            ages[name] += published(name, servers, arguments.seconds, arguments.rate)[1]
    for name, rates in most.items():
        print(
            f"| {name} | {statistics.median(rates):,.0f} ({min(rates):,.0f}-{max(rates):,.0f}) "
            f"| {statistics.median(ages[name]):.2f} | {percentile(ages[name], 0.99):.2f} | {max(ages[name]):.1f} |"
        )


# MARK: a crowd


class Crowd:
    """Clients that are blocked on keys that stay empty, and subscriptions of channels that stay silent."""

    def __init__(self, nodes, count):
        self.nodes, self.connections = nodes, []
        for number in range(count):
            self.connections.append(nodes[number % len(nodes)].connect())
            self.connections[-1].send(["BLPOP", f"nothing:{number}", 0])
        for first in range(0, count, 100):
            subscriber = nodes[first // 100 % len(nodes)].connect()
            subscriber.ask("SUBSCRIBE", *[f"silence:{number}" for number in range(first, first + 100)])
            for _ in range(99):
                subscriber.read()
            self.connections.append(subscriber)
        self.wait(count)

    def wait(self, count):
        def blocked():
            return sum(int(node.info("clients")["blocked_clients"]) for node in self.nodes)

        until(f"{count} clients are blocked", lambda: blocked() == count, every=0.1)

    def leave(self):
        for connection in self.connections:
            connection.close()
        self.wait(0)


def crowd(arguments, cluster, redis):
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    words = ["--server", cluster.leader().endpoint, "--workload", "set", "--clients", 50, "--seconds", arguments.seconds]
    pairs = []
    for number in range(arguments.rounds):
        alone = first_round(bench(*words)) if number % 2 == 0 else None
        there = Crowd(cluster.nodes, arguments.waiters)
        crowded = first_round(bench(*words))
        there.leave()
        time.sleep(0.5)
        pairs.append((alone or first_round(bench(*words)), crowded))
    print("| SET, 50 clients | requests/s | p99 ms |\n|---|--:|--:|")
    for index, name in enumerate(["alone", f"beside {arguments.waiters:,} that wait and as many subscriptions"]):
        print(
            "| {} | {} | {:.2f} |".format(
                name,
                f"{statistics.median(pair[index]['requestsPerSecond'] for pair in pairs):,.0f}",
                statistics.median(pair[index]["p99Microseconds"] for pair in pairs) / 1000,
            )
        )
    ratios = [crowded["requestsPerSecond"] / alone["requestsPerSecond"] for alone, crowded in pairs]
    print(f"ratio {statistics.median(ratios):.3f} ({min(ratios):.3f}-{max(ratios):.3f})")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    kinds = {"handover": handover, "publish": publish, "crowd": crowd}
    parser.add_argument("what", choices=kinds)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=2)
    parser.add_argument("--count", type=int, default=300)
    parser.add_argument("--rate", type=int, default=50000)
    parser.add_argument("--waiters", type=int, default=10000)
    arguments = parser.parse_args()
    with directory_on_disk() as work, running_cluster(work) as cluster, running_redis(work, aof=True) as redis:
        kinds[arguments.what](arguments, cluster, redis)
