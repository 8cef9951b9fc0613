"""Inputs that an earlier build handled wrongly, each sent to a three-node cluster."""

import shutil

import pytest
from harness import Cluster


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with Cluster(tmp_path_factory.mktemp("regressions"), segment_bytes=None) as cluster:
        yield cluster.start()
    # They hold 2 GB, which pytest would keep if any test of the run fails.
    for node in cluster:
        shutil.rmtree(node.data)


@pytest.fixture
def client(cluster):
    with cluster[1].client() as client:
        client.flushall()
        yield client


def rdb_string(text):
    return bytes([len(text)]) + text


def rdb_file(version, key, preamble=b""):
    """An RDB file with one string in database 0. A zero checksum means that there is none."""
    return (
        b"REDIS%04d" % version
        + preamble
        + b"\xfe\x00\xfb\x01\x00\x00"
        + rdb_string(key)
        + rdb_string(b"welcome")
        + b"\xff"
        + bytes(8)
    )


def crc64(data):
    """The checksum of DUMP payloads."""
    crc = 0
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x95AC9329AC4BC9B5 if crc & 1 else 0)
    return crc.to_bytes(8, "little")


def test_every_node_reports_itself_as_master(cluster):
    """StackExchange.Redis refuses to send writes to a node that calls itself a replica."""
    for node in cluster:
        assert node.ask("SET", "written", "here") == "OK"
        assert node.info("replication")["role"] == "master"
        assert node.ask("ROLE")[0] == "master"


def test_role_and_info_list_client_addresses(cluster):
    """Lettuce connects to these addresses. They used to be the peer ports."""
    in_role, in_info = set(), set()
    for node in cluster:
        in_role |= {(host, int(port)) for host, port, _ in node.ask("ROLE")[2]}
        in_info |= {
            (row["ip"], row["port"]) for name, row in node.client().info("replication").items() if name.startswith("slave")
        }
    for listed in (in_role, in_info):
        assert len(listed) >= 2
        assert listed <= {node.address for node in cluster}


def test_import_accepts_rdb_version_12(cluster, client, tmp_path):
    """Redis 7.4 and 8.0 write this version."""
    (tmp_path / "dump.rdb").write_bytes(rdb_file(12, b"moved", b"\xfa" + rdb_string(b"redis-ver") + rdb_string(b"7.4.5")))
    cluster.kvctl("import", tmp_path / "dump.rdb")
    assert client.get("moved") == b"welcome"


def test_import_skips_functions_of_redis_7_release_candidates(cluster, client, tmp_path):
    """They use opcode 246, which used to make the import refuse the whole file."""
    source = rdb_string(b"redis.register_function('f', function() return 1 end)")
    library = b"\xf6" + rdb_string(b"mylib") + rdb_string(b"LUA") + b"\x00" + source
    version = b"\xfa" + rdb_string(b"redis-ver") + rdb_string(b"6.9.241")
    (tmp_path / "dump.rdb").write_bytes(rdb_file(10, b"moved", version + library))
    cluster.kvctl("import", "--skip-unsupported", tmp_path / "dump.rdb")
    assert client.get("moved") == b"welcome"


def test_restore_accepts_a_stream_with_a_stale_length(client):
    """XDEL in Redis 5.0-rc1 did not lower the stored length, and later versions carry the wrong value from file to file."""
    for number in (1, 2, 3):
        client.xadd("orders", {"sum": number}, id=f"{number}-0")
    payload = bytearray(client.dump("orders")[:-8])
    length_and_last_id = bytes([3, 3, 0])
    payload[payload.rindex(length_and_last_id)] = 4
    client.restore("moved", 0, bytes(payload) + crc64(payload))
    assert client.xrange("moved") == client.xrange("orders")


def test_large_command_after_a_local_command_is_answered(cluster):
    """The node used to stop reading the connection. That depended on how the bytes arrived, hence the repetition."""
    for number in range(1, 13):
        with cluster[1].connect() as connection:
            assert connection.ask_all([["INCR", "visits"], ["PING"], ["SET", "page", b"p" * 1_500_000]]) == [number, "PONG", "OK"]


def test_pipelined_pops_above_the_output_limit_are_delivered(cluster, client):
    """With more than 256 MiB of replies the node used to close the connection, and the popped elements were lost."""
    count, padding = 80, b"j" * (4 << 20)
    for number in range(count):
        client.rpush("jobs", b"%08d" % number + padding)
    with cluster[1].connect(binary=True) as connection:
        connection.send(*[["LPOP", "jobs"]] * count)
        different = [number for number in range(count) if connection.read() != b"%08d" % number + padding]
    assert not different
    assert client.llen("jobs") == 0


def test_throttle_applies_a_raised_rate_at_once(client):
    """Keeping the arrival time of the old rate used to lock the caller out for 47 seconds."""
    for _ in range(8):
        client.execute_command("CL.THROTTLE", "plan", 15, 10, 60)
    is_limited, _, _, retry_seconds, _ = client.execute_command("CL.THROTTLE", "plan", 15, 1000, 60)
    assert not is_limited or retry_seconds <= 1


def test_cpu_time_is_current(client):
    def cpu_seconds():
        info = client.info("cpu")
        return info["used_cpu_user"] + info["used_cpu_sys"]

    for _ in range(3):
        before = cpu_seconds()
        client.eval("for i = 1, 100000 do end", 0)
        assert cpu_seconds() > before
