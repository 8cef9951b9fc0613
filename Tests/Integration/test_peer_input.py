"""Invalid input and misconfigured nodes on the peer port."""

import contextlib
import random
import shutil
import socket
import struct

from harness import Connection, packed, until
from workloads.journal import SHARED_COUNTER, audited_load
from workloads.node_clients import wait_for_progress


def wait_for_line(node, *parts):
    until(f"{node} logs {parts}", lambda: any(all(part in line for part in parts) for line in node.log().splitlines()))


def send_until_closed(node, data, half_close=False):
    with Connection((node.ip, node.peer_port)) as peer, contextlib.suppress(ConnectionError):
        peer.socket.sendall(data)
        if half_close:
            # The node may have reset the connection already.
            with contextlib.suppress(OSError):
                peer.socket.shutdown(socket.SHUT_WR)
        peer.read_to_end()


def test_garbage_on_the_peer_port_is_logged_and_closed(cluster, seed):
    chance = random.Random(seed)
    with audited_load(cluster) as journals:
        for node in cluster:
            send_until_closed(node, b"\xff" * 64)
            wait_for_line(node, "closed the link", "over the limit")
            send_until_closed(node, b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n")
            send_until_closed(node, packed(["PING"]), half_close=True)
            send_until_closed(node, bytes(28))
            wait_for_line(node, "closed the link", "checksum")
            for _ in range(20):
                send_until_closed(node, chance.randbytes(500), half_close=True)
        wait_for_progress(journals)
    cluster.check_serving()


def test_a_silent_peer_connection_times_out(new_cluster):
    cluster = new_cluster(nodes=1).start()
    Connection((cluster[1].ip, cluster[1].peer_port)).read_to_end()
    wait_for_line(cluster[1], "no hello within 5 seconds")
    cluster.check_serving()


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return crc ^ 0xFFFFFFFF


def hello(version, cluster_id):
    """From node 2 to node 1, in the layout of `PeerHello` and `PeerFrame`."""
    payload = b"CRCL" + struct.pack("<I2Q2IQ", version, *divmod(cluster_id, 1 << 64), 2, 1, 1)
    if version >= 4:
        # Nothing is known of the receiver. The release has one cluster version and no name.
        payload += struct.pack("<40xBQB", 1, 0, 0)
    checked = struct.pack("<B19x", 1) + payload
    return struct.pack("<2I", len(payload), crc32c(checked)) + checked


def test_a_hello_of_another_cluster_or_version_is_refused_with_a_reason(cluster):
    node = cluster[1]
    own = int(node.info()["cluster_id"], 16)
    for version, cluster_id, parts in [(4, 77, ["cluster id", "another cluster"]), (3, own, ["go through release 0.7.0"])]:
        peer = Connection((node.ip, node.peer_port))
        peer.socket.sendall(hello(version, cluster_id))
        peer.read_to_end()
        wait_for_line(node, "refused the peer", *parts)
    cluster.check_serving()


def test_a_node_with_another_cluster_id_is_refused_without_affecting_the_cluster(cluster):
    *members, other = cluster
    with audited_load(cluster, members) as journals:
        other.kill()
        shutil.rmtree(other.data)
        other.start("--cluster-id", "0123456789abcdef0123456789abcdef")
        wait_for_line(other, "refused this one", "cluster id")
        for node in members:
            wait_for_line(node, "refused the peer", "belongs to another cluster")
        wait_for_progress(journals, 500)
        assert other.is_running
        other.kill()
    assert all(node.ask("GET", SHARED_COUNTER) for node in members)
