"""How kvd reads its options from the environment and from files."""

import contextlib
import json
import os
import stat
from pathlib import Path

import pytest
from harness import BIN, Process, kvctl, run, until

KVD = BIN / "kvd"
CLUSTER_ID = "00000000000000010000000000000002"


@pytest.fixture
def node(new_cluster):
    """Only its ports and paths are used, because these tests configure kvd without the harness's command line."""
    return new_cluster(nodes=1)[1]


def environment(node, **variables):
    own = {"ID": 1, "CLUSTER_ID": CLUSTER_ID, "DATA": node.data, "LISTEN": node.endpoint, "PEER_LISTEN": node.peer_endpoint}
    return os.environ | {f"KVD_{name}": str(value) for name, value in (own | variables).items()}


def start(node, **variables):
    return Process(KVD, "--segment-bytes", "1mb", log=node.log_path, env=environment(node, **variables)).wait_for("has version")


def test_options_come_from_the_environment(node):
    output = run(KVD, "--check", "--id", 2, env=environment(node, PORT=f"tcp://{node.endpoint}", HTPP="x")).stdout
    assert f"ok: node 2 of a single-node cluster, clients at {node.endpoint}" in output
    assert "Did you mean 'KVD_HTTP'?" in output and "KVD_PORT" not in output


@pytest.mark.parametrize(
    ("host", "expected"), [("kvd-0", "ok: node 1 "), ("a-1-12.b-3.example", "ok: node 13 "), ("3f2a9c1b7d42", "use --id instead")]
)
def test_the_id_comes_from_the_host_name(node, host, expected):
    as_host = ["unshare", "--map-root-user", "--uts", "sh", "-c", 'hostname $0 && exec "$@"', host]
    assert expected in run(*as_host, KVD, "--id-from-hostname", "--check", env=environment(node), code=None).output


def test_data_in_a_directory_named_with_quotes_is_not_left_behind(node, tmp_path):
    (tmp_path / "'d'").mkdir()
    (tmp_path / "'d'/identity").touch()
    assert "move that directory to d" in run(KVD, "--check", env=environment(node, DATA="'d'"), cwd=tmp_path, code=64).stderr


def test_config_get_reports_the_file_and_the_start_up_options(node, tmp_path_factory):
    place = tmp_path_factory.mktemp("socket")
    (place / "kvd.conf").write_text(
        "Timeout 300\nbusy-reply-threshold 9\nproto-max-bulk-len 2MB\nlatency-tracking off\nmaxclients 50\nloglevel Verbose\n"
        "state-rate 1gb\nclient-output-buffer-limit normal 0 0 0\nclient-output-buffer-limit pubsub 1kb 0 0\n"
        f"unix-socket '{place}/a socket'"
    )
    start(node, CONFIG=place / "kvd.conf")
    for name, value in {
        "timeout": 300,
        "lua-time-limit": 9,
        "proto-max-bulk-len": 2097152,
        "latency-tracking": "no",
        "maxclients": 50,
        "loglevel": "verbose",
        "port": node.port,
        "bind": "127.0.0.1",
        "client-output-buffer-limit": "normal 0 0 0 slave 268435456 67108864 60 pubsub 1024 0 0",
        "dir": node.data,
        "unixsocket": place / "a socket",
        "unixsocketperm": 600,
        "logfile": node.log_path,
    }.items():
        assert node.ask("CONFIG", "GET", name) == [name, str(value)]


def test_the_option_names_of_redis_get_hints(node, tmp_path):
    (tmp_path / "kvd.conf").write_text("port 6379\nrequirepass hush\nsave 60 1\nnotify-keyspace-events Ex\ntimeout soon\n")
    errors = run(KVD, "--check", env=environment(node, CONFIG=tmp_path / "kvd.conf"), code=64).stderr
    assert ":1: unknown option 'port': use 'listen" in errors
    assert ":2: unknown option 'requirepass': put" in errors and "hush" not in errors
    assert ":3: unknown option 'save': it has no effect" in errors
    assert "set it once with CONFIG SET" in errors
    assert ":5: 'timeout' expects an integer from 0" in errors


def test_config_set_changes_the_log_level_of_a_json_log(node):
    process = start(node, LOG_FORMAT="json")
    # A parameter without effect causes a warning.
    for setting in ["loglevel error", "hz 20", "loglevel warning", "appendonly no"]:
        node.ask("CONFIG", "SET", *setting.split())
    process.wait_for("'appendonly'")
    assert "'hz'" not in node.log()
    for line in map(json.loads, node.log().splitlines()):
        assert sorted(line) == ["level", "message", "node", "time"] and line["node"] == 1


def test_tcp_keepalive_applies_to_new_connections(node):
    def timers():
        """The seconds left on the keepalive timers (kind 2 in proc_net(5)) of the node's open client connections."""
        rows = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()]
        timers = [row[5] for row in rows if row[1].endswith(f":{node.port:04X}") and row[3] == "01"]
        return [int(timer[3:], 16) // 100 for timer in timers if timer.startswith("02:")]

    start(node, TCP_KEEPALIVE=0)
    first = node.connect()
    first.ask("CONFIG", "SET", "tcp-keepalive", 9000)
    second = node.connect()
    second.ask("PING")
    until("only the second connection has a timer", lambda: [seconds > 300 for seconds in timers()] == [True])


def test_a_password_file_with_invisible_bytes_works_for_new_and_old_clusters(node, tmp_path):
    path = tmp_path / "password"
    path.write_bytes("\ufeffexample \r\n".encode())
    start(node, REQUIREPASS_FILE=path)
    assert "has a byte order mark and a leading or trailing blank" in node.log()
    kvctl("-s", node.port, "--password", "example", "set", "a", 1)
    kvctl("-s", node.port, "--password-file", path, "set", "a", 1)
    # The password as an earlier release would have stored it.
    node.connect().ask_all([["AUTH", "example"], ["CONFIG", "SET", "requirepass", "\ufeffexample "]])
    assert "WRONGPASS" in kvctl("-s", node.port, "--password", "example", "ping", code=1).stderr
    kvctl("-s", node.port, "--password-file", path, "set", "a", 1)


def test_new_data_is_private_and_existing_directories_keep_their_mode(node, tmp_path):
    start(node, DATA=f"{node.data}/")
    new, old = tmp_path / "new", tmp_path / "old"
    old.mkdir()
    old.chmod(0o750)
    node.ask("SET", "a", 1)
    for directory in (new, old):
        kvctl("-s", node.port, "snapshot", "take", directory)
    kvctl("-s", node.port, "export", old / "dump.rdb")
    kvctl("--data", tmp_path / "restored", "snapshot", "restore", *node.cluster.port_options, new)
    for directory, mode in [(node.data, 0o700), (new, 0o700), (old, 0o750), (tmp_path / "restored/node-1", 0o700)]:
        assert stat.S_IMODE(directory.stat().st_mode) == mode, directory
        modes = set()
        for path in directory.iterdir():
            # The node may rename a file meanwhile.
            with contextlib.suppress(FileNotFoundError):
                modes.add(stat.S_IMODE(path.stat().st_mode))
        assert modes == {0o600}, directory


def test_a_node_runs_from_its_config_file_and_check_works_while_it_runs(node, tmp_path):
    # Every default in the template is valid when it is uncommented.
    template = run(KVD, "--generate", "config").stdout.splitlines()
    defaults = [line[1:] for line in template if not line.startswith("# ") and "<" not in line and "listen " not in line]
    assert "heartbeat-ms 50" in defaults
    own = ["id 1", f"cluster-id {CLUSTER_ID}", f'data "{node.data}/node one"']
    path = tmp_path / "kvd.conf"
    path.write_text("\n".join([*defaults, *own, f"listen {node.endpoint}", f"peer-listen {node.peer_endpoint}"]))
    check = [KVD, "--config", path, "--check"]
    assert "no data yet" in run(*check).stdout and not node.data.exists()

    process = Process(KVD, "--config", path, "--segment-bytes", 1 << 20, log=node.log_path)
    assert until("the node answers", lambda: node.info("server"))["config_file"] == str(path)
    assert "existing data in" in run(*check).stdout
    assert "never writes" in kvctl("-s", node.port, "config", "rewrite", code=1).stderr
    for options, error in [
        (["--id", 2], "it belongs to node 1"),
        (["--data", tmp_path], "it is not empty"),
        (["--http", node.peer_endpoint], "twice"),
        (["--config", "/dev/zero"], "limit of 1048576 bytes"),
        (["--config", node.data], "Is a directory"),
    ]:
        assert error in run(*check, *options, code=(1, 64)).stderr
    process.terminate()
    assert process.wait(60) == 0
