"""What is particular to `kvd --io-threads`. `.ci/run` also runs other files with threads, through KVD_IO_THREADS."""

import concurrent.futures
from pathlib import Path

import pytest
from harness import packed, until


@pytest.fixture
def cluster(new_cluster):
    return new_cluster(options=["--io-threads", 3]).start()


def times_scheduled(node):
    """For each I/O thread."""
    tasks = [task for task in Path(f"/proc/{node.pid}/task").iterdir() if (task / "comm").read_text().startswith("io-")]
    return [int((task / "schedstat").read_text().split()[2]) for task in sorted(tasks)]


def test_info_and_config_show_the_threads_and_count_their_work(cluster):
    leader = cluster.leader()
    with leader.connect() as client:
        before = client.info()
        client.ask("SET", "key", "x" * 100_000)
        assert len(client.ask("GET", "key")) == 100_000
        after = client.info()
        assert client.ask("CONFIG", "GET", "io-threads") == ["io-threads", "3"]
    assert int(after["io_threads_active"]) == 1 and len(times_scheduled(leader)) == 2
    assert int(after["total_net_output_bytes"]) - int(before["total_net_output_bytes"]) > 100_000
    main, total = (sum(float(after[f"used_cpu_{kind}{end}"]) for kind in ("sys", "user")) for end in ("_main_thread", ""))
    assert 0 < main < total


def test_threads_without_clients_sleep_while_the_node_works(cluster):
    leader = cluster.leader()
    follower = next(node for node in cluster if node is not leader)
    with leader.connect() as client:

        def sleeps_through_writes():
            before = times_scheduled(follower)
            for number in range(100):
                client.ask("SET", "key", number)
            return times_scheduled(follower) == before

        # They may still be closing the connections of the cluster's start.
        until("the follower's threads are not woken", sleeps_through_writes)


def test_subscribers_on_all_threads_get_a_flood_of_messages_in_order(cluster):
    leader = cluster.leader()
    subscribers = [leader.connect(binary=True) for _ in range(8)]
    for subscriber in subscribers:
        subscriber.ask("SUBSCRIBE", "news")
    messages = [f"{number:08}" * 1000 for number in range(2000)]

    def receive(subscriber):
        return all(subscriber.read()[2] == message.encode() for message in messages)

    with concurrent.futures.ThreadPoolExecutor(len(subscribers)) as pool, leader.connect() as publisher:
        results = pool.map(receive, subscribers)
        publisher.socket.sendall(b"".join(packed(["PUBLISH", "news", message]) for message in messages))
        assert all(results)


def test_a_node_that_stops_sends_the_replies_to_the_commands_that_it_has_executed(cluster):
    leader = cluster.leader()
    node = next(node for node in cluster if node is not leader)
    clients = [node.connect() for _ in range(50)]
    for client in clients:
        client.ask("PING")
    for number, client in enumerate(clients):
        client.send(["SET", f"key:{number}", 1])
    assert node.stop() == 0
    answered = []
    for client in clients:
        try:
            answered.append(client.read_to_end() == b"+OK\r\n")
        except ConnectionResetError:
            answered.append(False)
    assert [leader.ask("EXISTS", f"key:{number}") == 1 for number in range(len(clients))] == answered
