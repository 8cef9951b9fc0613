"""TLS and the peer secret on loopback, with kvctl, redis-cli, redis-py and openssl. It needs a build with --traits TLS."""

import contextlib
import itertools
import os
import random
import re
import shutil
import signal
import socket
import ssl
import time
from pathlib import Path

import pytest
from harness import BIN, Connection, Ports, Process, kvctl, require, run, until
from harness.guides import block, certificate_script, shell

pytestmark = pytest.mark.full

CLUSTER, OTHER_CLUSTER = "000000000000000a000000000000000b", "f" * 32
HOST = "127.0.0.1"
SECRET = ["--peer-secret-file", "peer-secret"]


@pytest.fixture(scope="module")
def certificates(tmp_path_factory):
    """The guide's files, for loopback; the same from another CA in `foreign`; and some that are wrong."""
    require("openssl")
    directory = tmp_path_factory.mktemp("certificates")
    guide = certificate_script().replace("10.0.0.$id", HOST).replace("$(cat cluster-id)", CLUSTER)
    guide += block("encryption.md", "A secret instead of TLS")
    script = f"""mkdir foreign; cd foreign; {guide} cd ..
        {guide} cat foreign/ca.crt ca.crt > foreign/both.crt
        certificate renewed -addext subjectAltName=URI:coracle://$CLUSTER/1,IP:{HOST},DNS:store.test
        certificate other -addext subjectAltName=URI:coracle://{OTHER_CLUSTER}/1,URI:coracle://{OTHER_CLUSTER}/2
        for id in 1 2; do
            openssl req -new $new -subj /CN=expired -keyout expired$id.key -addext subjectAltName=URI:coracle://$CLUSTER/$id |
                openssl x509 -req -copy_extensions copy -CA ca.crt -CAkey ca.key -days 0 -out expired$id.crt
        done
        openssl pkey -in node1.key -aes128 -passout pass:phrase -out locked.key; cp node1.crt locked.crt
        cp node1.crt mixed.crt; cp node2.key mixed.key; echo short > short.secret"""
    shell(script, cwd=directory)
    verify = "openssl verify -CAfile ca.crt expired2.crt"
    until("a certificate has expired", lambda: "has expired" in shell(verify, cwd=directory, code=None))
    return directory


@pytest.fixture(autouse=True)
def beside_the_certificates(certificates, tmp_path, monkeypatch):
    monkeypatch.chdir(shutil.copytree(certificates, tmp_path / "files"))


@pytest.fixture
def new_nodes(new_cluster):
    def make(count):
        cluster = new_cluster(nodes=count)
        cluster.id = CLUSTER
        return cluster.nodes

    return make


@pytest.fixture
def node(new_nodes):
    return new_nodes(1)[0]


def tls(name, authorities="ca.crt"):
    return ["--tls-cert-file", f"{name}.crt", "--tls-key-file", f"{name}.key", "--tls-ca-file", authorities]


def install(name, target):
    for kind in ("crt", "key"):
        shutil.copy(f"{name}.{kind}", f"{target}.{kind}")


def restart(node, *options):
    if node.process and not node.is_exit_expected:
        node.kill()
    return node.start(*options).process.wait_for("serves clients")


def reload(node, message):
    before = node.process.output().count(message)
    node.signal(signal.SIGHUP)
    node.process.wait_for(message, before + 1)


def context(name=None):
    made = ssl.create_default_context(cafile="ca.crt")
    if name:
        made.load_cert_chain(f"{name}.crt", f"{name}.key")
    return made


def secure(port, name=None):
    """Reading to its end fails unless the server closes the TLS session properly."""
    connection = Connection((HOST, port), tls=context(name))
    connection.socket.suppress_ragged_eofs = False
    return connection


def redis_py(node, uses_tls=True):
    return node.client(ssl=uses_tls, ssl_ca_certs="ca.crt")


def cli(port, *words, uses_tls=True):
    options = ["--tls", "--cacert", "ca.crt"] if uses_tls else []
    return run(require("redis-cli"), "-p", port, *options, *words, code=None).output.strip()


class StepwiseClient:
    """A client whose bytes the test sends itself. `pending` begins with the last message of its handshake."""

    def __init__(self, node, context):
        self.socket, self.input, self.pending = socket.create_connection(node.address, 60), ssl.MemoryBIO(), ssl.MemoryBIO()
        self.tls = context.wrap_bio(self.input, self.pending, server_hostname=HOST)
        self.begin(self.tls.do_handshake)
        self.flush()

    def begin(self, step):
        with contextlib.suppress(ssl.SSLWantReadError):
            step()

    def finish(self, step):
        while True:
            try:
                return step()
            except ssl.SSLWantReadError:
                data = self.socket.recv(1 << 16)
                assert data, "the connection was closed"
                self.input.write(data)

    def write(self, data):
        self.finish(self.tls.do_handshake)
        self.tls.write(data)

    def flush(self):
        self.socket.sendall(self.pending.read())


# Clients


def test_plain_clients_get_a_port_of_their_own_or_share_one(node):
    with Ports() as plain:
        restart(node, *tls("node1"), "--plain-listen", f"{HOST}:{plain.first}")
        assert cli(node.port, "ping") == cli(plain.first, "ping", uses_tls=False) == "PONG"
        assert cli(node.port, "ping", uses_tls=False) == "ERR this port requires TLS"
        assert "does not speak TLS" in kvctl("-s", plain.first, "--tls", "ping", code=1).stderr
    restart(node, *tls("node1"), "--client-tls", "optional")
    assert cli(node.port, "ping") == cli(node.port, "ping", uses_tls=False) == "PONG"
    info = redis_py(node).info("coracle")
    assert (info["tls_connections"], info["connections_without_tls"]) == (2, 1)


def test_the_cluster_and_sentinel_ports_use_tls_and_the_unix_socket_does_not(node):
    node.cluster.listeners = ["cluster", "sentinel"]
    restart(node, *tls("node1"), "--unix-socket", "kvd.sock")
    for port, mode in [(node.cluster_port, "cluster"), (node.sentinel_port, "sentinel")]:
        assert cli(port, "ping", uses_tls=False) == "ERR this port requires TLS"
        assert f"redis_mode:{mode}" in cli(port, "info", "server")
    assert run("redis-cli", "-s", "kvd.sock", "ping").stdout == "PONG\n"


def test_a_killed_client_gets_a_clean_end(node):
    restart(node, *tls("node1"))
    connection = secure(node.port)
    redis_py(node).client_kill_filter(_id=connection.ask("CLIENT", "ID"))
    assert connection.read_to_end() == b""


def test_a_chain_expires_with_its_first_certificate_to_expire(node):
    install("node1", "chain")
    restart(node, *tls("chain"))
    shell("cat expired2.crt >> chain.crt")
    reload(node, "keeping the old certificates")


def test_only_the_expiry_of_a_ca_in_use_is_a_finding(node):
    def health(authorities):
        restart(node, *tls("node1", authorities))
        return kvctl("--server", f"{HOST}:{node.port}", "--tls-ca-file", "ca.crt", "status").stdout

    shell("""openssl x509 -in ca.crt -key ca.key -days 3 -out short-ca.crt
        openssl x509 -in foreign/ca.crt -key foreign/ca.key -subj /CN=unrelated -days 3 -out unrelated.crt
        cat short-ca.crt foreign/ca.crt > expiring.crt; cat short-ca.crt ca.crt unrelated.crt > renewed-ca.crt""")
    assert "has a CA certificate that expires in 2 days" in health("expiring.crt")
    assert "certificate-expiring" not in health("renewed-ca.crt")


def test_old_protocols_and_ciphers_are_off(node):
    restart(node, *tls("node1"))
    for port, version, ciphers, outcome in [
        (node.port, "-tls1", "ALL", "alert protocol version"),
        (node.port, "-tls1_1", "ALL", "alert protocol version"),
        (node.port, "-tls1_2", "ALL:!AESGCM:!CHACHA20", "alert handshake failure"),
        (node.port, "-tls1_2", "ALL", "New, TLSv1.2"),
        (node.port, "-tls1_3", "ALL", "New, TLSv1.3"),
        (node.peer_port, "-tls1_2", "ALL", "alert protocol version"),
    ]:
        words = ["-connect", f"{HOST}:{port}", version, "-cipher", f"{ciphers}:@SECLEVEL=0"]
        assert outcome in run("openssl", "s_client", *words, code=None).output


def test_both_sides_say_why_a_certificate_is_refused(node):
    process = restart(node, *tls("renewed"), "--client-tls", "mutual")
    assert kvctl("-s", node.endpoint, *tls("client"), "--tls-server-name", "store.test", "ping").stdout == "PONG\n"
    for options, printed, logged in [
        (["--tls-ca-file", "ca.crt"], "certificate required", "it presented no certificate"),
        (tls("expired2"), "certificate expired", "certificate has expired"),
        (tls("foreign/client"), "unknown CA", "unable to get local issuer"),
        (["--tls"], "its certificate is not accepted", "unknown CA"),
        ([*tls("client"), "--tls-server-name", "other.test"], "not valid for other.test", "bad certificate"),
        ([*tls("client"), "--tls-server-name", "127.0.0.2"], "not valid for 127.0.0.2", "bad certificate"),
    ]:
        assert printed in kvctl("-s", node.endpoint, *options, "ping", code=1).stderr
        process.wait_for(logged)


def test_the_http_port_can_require_a_client_certificate(node):
    def metrics(connection):
        connection.socket.sendall(f"GET /metrics HTTP/1.1\r\nHost: {HOST}\r\n\r\n".encode())
        return connection.read_to_end().decode()

    node.cluster.listeners = ["http"]
    restart(node, *tls("node1"), "--http-tls", "mutual")
    assert re.search(r"\ncoracle_certificate_expiry_timestamp_seconds \d{10}\n", metrics(secure(node.http_port, "client")))
    assert re.fullmatch(r"(?s)HTTP/1.1 400 .*requires TLS\n", metrics(Connection((HOST, node.http_port))))
    with pytest.raises((ssl.SSLError, ConnectionError)):
        metrics(secure(node.http_port))


def test_a_reload_takes_only_a_valid_certificate_and_keeps_connections(node):
    install("node1", "live")
    restart(node, *tls("live"))
    earlier = secure(node.port)
    for name, message, served in [
        ("mixed", "does not match the certificate", "node1"),
        ("expired1", "expired at", "node1"),
        ("node2", "for another node", "node1"),
        ("foreign/node1", "test handshake", "node1"),
        ("renewed", "reloaded certificates", "renewed"),
    ]:
        install(name, "live")
        reload(node, message)
        assert secure(node.port).socket.getpeercert()["subject"][0][0][1] == served
    earlier.send(["PING"], ["QUIT"])
    assert earlier.read_to_end() == b"+PONG\r\n+OK\r\n"


def test_wrong_options_stop_the_start(node):
    for options, code, error in [
        (tls("absent"), 1, "absent.key: No such file"),
        (tls("locked"), 1, "without a passphrase"),
        (tls("mixed"), 1, "does not match"),
        (tls("node1", "short.secret"), 1, "can't read certificates"),
        (tls("other"), 1, "for another cluster"),
        (tls("client"), 1, f"URI:coracle://{CLUSTER}/1"),
        (tls("node1")[:2], 64, "must be used together"),
        (tls("node1")[:4], 64, "needs --tls-ca-file"),
        (["--client-tls", "required"], 64, "needs --tls-cert-file"),
        (["--peer-secret-mode", "required"], 64, "needs --peer-secret-file"),
        (["--peer-secret-file", "short.secret"], 1, "at least 32"),
        (["--peer-secret-file", "/dev/zero"], 1, "longer than 4096"),
    ]:
        assert error in run(*node.command(*options), code=code).output
        assert error in run(*node.command(*options, "--check"), code=code).output
    assert "expired at" in run(*node.command(*tls("expired1"), "--check"), code=1).output
    assert not node.data.exists()


def test_a_slow_reader_holds_up_its_own_commands_and_gets_every_reply(node):
    restart(node, *tls("node1"))
    client, slow, value = redis_py(node), secure(node.port), random.Random(1).randbytes(300_000)
    client.set("large", value)
    slow.send(*[["GET", "large"]] * 200, ["QUIT"])
    until("replies wait", lambda: max(int(each["omem"]) for each in client.client_list()) > 500_000)
    kvctl("-s", node.endpoint, "--tls-ca-file", "ca.crt", "snapshot", "take", "held")
    assert client.info("stats")["keyspace_hits"] < 100
    assert slow.read_to_end().split(b"$300000\r\n" + value + b"\r\n") == [b""] * 200 + [b"+OK\r\n"]


def test_a_popped_element_is_requeued_unless_its_reply_has_left(node):
    restart(node, *tls("node1"))
    client, element = redis_py(node), bytes(12 << 20)
    client.rpush("jobs", element)
    with secure(node.port) as worker:
        worker.send(["BLPOP", "jobs", 0])
        assert (worker.socket.recv(2), client.llen("jobs")) == (b"*2", 0)
    until("the element is back", lambda: client.llen("jobs") == 1)
    worker = secure(node.port)
    worker.send(["BLPOP", "jobs", 0], ["QUIT"])
    assert worker.read_to_end().endswith(element + b"\r\n+OK\r\n")
    assert client.rpush("jobs", "next") == 1


def test_a_subscriber_that_does_not_read_is_disconnected(node):
    process = restart(node, *tls("node1"))
    client, subscriber = redis_py(node), secure(node.port)
    client.config_set("client-output-buffer-limit", "pubsub 1000000 0 0")
    subscriber.ask("SUBSCRIBE", "news")
    until("the subscriber is gone", lambda: client.publish("news", bytes(400_000)) == 0)
    process.wait_for("slow subscriber")


def test_many_clients_that_half_close_after_a_command_are_all_answered(node):
    restart(node, *tls("node1"))
    shared = context()
    node.pause()
    clients = [StepwiseClient(node, shared) for _ in range(200)]
    node.resume()
    for index, client in enumerate(clients):
        client.write(b"INCR count" + b" " * (index % 5 * 10_000) + b"\r\n")
        if index % 3 != 0:
            client.begin(client.tls.unwrap)
        client.flush()
        if index % 3 != 1:
            client.socket.shutdown(socket.SHUT_WR)
    assert sorted(int(client.finish(client.tls.read)[1:]) for client in clients) == list(range(1, 201))
    observer = redis_py(node)
    until("all are closed", lambda: observer.info("clients")["connected_clients"] == 1)


def test_handshakes_count_as_clients(node):
    restart(node, *tls("node1"), "--max-clients", 2)
    with contextlib.ExitStack() as silent:
        # The node accepts 16 more, to find out whether they are an operator's.
        for _ in range(2 + 16):
            silent.enter_context(node.connect())
        with pytest.raises((ssl.SSLError, ConnectionError)):
            secure(node.port)
    until("a client is accepted again", lambda: cli(node.port, "ping") == "PONG")


def test_damaged_input_changes_nothing(node):
    restart(node, *tls("node1"))
    bystander, shared, chance = redis_py(node), context(), random.Random(1)
    for _ in range(100):
        client = StepwiseClient(node, shared)
        client.write(b"SET damaged 1\r\n")
        data = bytearray(client.pending.read())
        # The first record is there only for middleboxes, so damage to it has no effect.
        data[chance.randrange(6, len(data))] ^= 1 << chance.randrange(8)
        with client.socket, Connection((HOST, chance.choice([node.port, node.peer_port]))) as noise:
            client.socket.sendall(data)
            header = b"\x16\x03\x01\x00\x20\x01\x00\x00\x1c"[: chance.randrange(10)]
            noise.socket.sendall(header + chance.randbytes(chance.randrange(60)))
        assert bystander.delete("damaged") == 0
    assert bystander.info("coracle")["handshake_failures"] > 100
    assert node.log().count("handshake with the") < 40


# Peers


def test_both_logs_say_why_there_is_no_link(new_nodes):
    first, second = new_nodes(2)
    other_cluster = [*tls("other"), "--cluster-id", OTHER_CLUSTER, "--data", "other-cluster"]
    for acceptor, dialler, accepting, dialling in [
        (tls("node1"), tls("expired2"), "certificate has expired", "certificate expired"),
        (tls("expired1"), tls("node2"), "certificate expired", "certificate has expired"),
        (tls("node1"), tls("foreign/node2", "foreign/both.crt"), "its certificate is not accepted", "unknown CA"),
        (tls("node1"), other_cluster, "node 2 is for another cluster", None),
        (tls("node1"), [], "requires TLS", None),
        (tls("node1") + SECRET, SECRET, "requires TLS", None),
        ([], tls("node2"), "has no TLS between nodes", "does not speak TLS"),
        (SECRET, tls("node2"), "has no TLS between nodes", "does not speak TLS"),
        (SECRET, [], "requires the cluster's secret", None),
        ([], SECRET, "has no secret", None),
        ([*tls("node1"), *SECRET, "--peer-tls", "optional"], [], "requires the cluster's secret", None),
        (SECRET, ["--peer-secret-file", "foreign/peer-secret"], "different secrets", None),
    ]:
        restart(first, *acceptor)
        restart(second, *dialler).wait_for(dialling or accepting)
        first.process.wait_for(accepting)
        assert "linked with" not in first.log() + second.log()
        second.kill()


@pytest.mark.parametrize("uses_tls", [True, False])
def test_a_script_or_command_that_cannot_pause_costs_no_election(new_nodes, uses_tls):
    nodes = new_nodes(3)
    for node in nodes:
        # Commands wait for a node that is still running the script, instead of getting BUSY.
        restart(node, "--busy-reply-threshold", 120_000, *(tls(f"node{node.id}") if uses_tls else []))
    clients = [redis_py(node, uses_tls) for node in nodes]

    def after_a_write(field):
        return [client.incr("count") and client.info("coracle")[field] for client in clients]

    terms = after_a_write("raft_term")
    assert clients[0].eval("return type(loadstring('local x=0 ' .. string.rep('x=x+1 ', 2000000)))", 0) == b"function"
    assert after_a_write("raft_term") == terms
    # Matching takes the product of the two lengths. Each node gets a read of about a second.
    clients[0].set("a" * 200_000, 1)
    length, seconds = 8, 0
    while seconds < 0.7 and length < 50_000:
        length, start = 2 * length, time.monotonic()
        assert clients[0].keys("*" + "?" * length + "b") == []
        seconds = time.monotonic() - start
    for client in clients[1:]:
        assert client.keys("*" + "?" * length + "b") == []
    assert after_a_write("raft_term") == terms


def test_nodes_can_have_a_ca_of_their_own(new_nodes):
    nodes = new_nodes(2)
    for node in nodes:
        peer_files = [word.replace("--tls", "--peer") for word in tls(f"foreign/node{node.id}", "foreign/ca.crt")]
        restart(node, *tls("renewed"), *peer_files)
    assert redis_py(nodes[1]).incr("count") == 1


def test_the_ca_is_changed_by_reloads(new_nodes):
    nodes = new_nodes(2)

    def provide(node, folder, authorities):
        install(f"{folder}/node{node.id}", f"live{node.id}")
        shutil.copy(authorities, f"ca{node.id}.crt")

    for node in nodes:
        node.options = tls(f"live{node.id}", f"ca{node.id}.crt")
        provide(node, ".", "ca.crt")
        restart(node)
    redis_py(nodes[1]).incr("count")
    for files in [(".", "foreign/both.crt"), ("foreign", "foreign/both.crt"), ("foreign", "foreign/ca.crt")]:
        for node, other in (nodes, nodes[::-1]):
            provide(node, *files)
            reload(node, "reloaded certificates")
            restart(other).wait_for("authenticated by certificate")


def test_the_secret_is_reloaded(new_nodes):
    first, second = new_nodes(2)
    shutil.copy("foreign/peer-secret", "live.secret")
    restart(first, "--peer-secret-file", "live.secret")
    restart(second, *SECRET).wait_for("different secrets")
    shutil.copy("peer-secret", "live.secret")
    reload(first, "reloaded certificates")
    second.process.wait_for("authenticated by secret")


def test_a_running_cluster_gets_a_secret_and_then_tls(new_nodes):
    """If OLD_BIN is set, the cluster begins with the kvd in that directory, which need not support TLS."""
    nodes, counts, with_tls = new_nodes(3), itertools.count(1), set()
    for node in nodes:
        node.programs = os.environ.get("OLD_BIN", BIN)
        restart(node)
        node.programs = BIN
    for options, proof in [
        ([*SECRET, "--peer-secret-mode", "optional"], "secret"),
        (SECRET, "secret"),
        ([*SECRET, "--peer-tls", "optional", "--client-tls", "optional"], "certificate"),
        ([], "certificate"),
    ]:
        for node in nodes:
            other = nodes[node.id % 3]
            client = redis_py(other, other in with_tls)
            assert client.incr("count") == next(counts)
            node.stop()
            assert client.incr("count") == next(counts)
            if proof == "certificate":
                with_tls.add(node)
            restart(node, *options, *(tls(f"node{node.id}") if node in with_tls else [])).wait_for("linked with", 2)
            assert redis_py(node, node in with_tls).incr("count") == next(counts)
            assert "refused the connection" not in node.process.output()
        for node in nodes:
            client, field = redis_py(node, node in with_tls), f"links_by_{proof}"
            until(f"{node} has two {field}", lambda client=client, field=field: client.info("coracle")[field] == 2)


# kvctl


def test_kvctl_works_over_mutual_tls(new_nodes):
    nodes = new_nodes(3)
    for process in [restart(node, *tls(f"node{node.id}"), "--client-tls", "mutual") for node in nodes]:
        process.wait_for("authenticated by certificate", 2)
    env = os.environ | {"KVCTL_TLS_CA_FILE": "ca.crt", "KVCTL_TLS_CERT_FILE": "client.crt", "KVCTL_TLS_KEY_FILE": "client.key"}
    for command in [
        "set greeting hello",
        "member list",
        "snapshot take taken",
        "snapshot list",
        "export all.rdb",
        "flushall",
        "import all.rdb",
        "transfer-leader",
        "top --count 1",
        "bench --clients 5 --pipeline 4 --requests 200",
        "bench --workload mixed --clients 1 --keys 1 --value-size 3000000 --requests 4",
    ]:
        kvctl("-s", nodes[0].endpoint, *command.split(), env=env)
    assert kvctl("-s", nodes[1].endpoint, "get", "greeting", env=env).stdout == "hello\n"
    assert kvctl("-s", nodes[2].endpoint, "status", env=env).stdout.count("running") == 3


def test_kvctl_runs_a_local_cluster_with_tls(new_cluster):
    cluster = new_cluster(options=[*tls(Path("node1").absolute())[:4], "--peer-tls", "off"]).up("--tls-ca-file", "ca.crt")
    assert cluster.kvctl("--tls-ca-file", "ca.crt", "incr", "count").stdout == "1\n"
    assert "requires TLS" in cluster.kvctl("ping", code=1).output
    cluster.kvctl("--tls-ca-file", "ca.crt", "cluster", "down")


def test_a_schedule_follows_a_new_authority(node):
    shutil.copy("ca.crt", "trusted.crt")
    restart(node, *tls("node1"))
    words = ["--tls-ca-file", "trusted.crt", "snapshot", "schedule", "--every", "1s", "backups"]
    schedule = Process(*node.cluster.kvctl_command(*words), log="schedule.log").wait_for("verified")
    Path("trusted.crt").write_text("half written")
    schedule.wait_for("can't reload the credentials").wait_for("verified", schedule.output().count("verified") + 1)
    shutil.copy("foreign/both.crt", "trusted.crt")
    restart(node, *tls("foreign/node1", "foreign/ca.crt"))
    schedule.wait_for("verified", schedule.output().count("verified") + 2)


def test_a_new_cluster_keeps_the_certificates_and_refuses_an_old_node(new_nodes):
    *new, old = new_nodes(3)
    restart(old, *tls("node3"))
    old.cluster.id = OTHER_CLUSTER
    for node in new:
        restart(node, *tls(f"node{node.id}"), "--peer-cert-cluster-id", CLUSTER)
    old.process.wait_for("it belongs to another cluster")
    old.data = old.data.with_name("new-3")
    restart(old, *tls("node3"), "--peer-cert-cluster-id", CLUSTER)
    until("the new cluster serves", lambda: cli(old.port, "set", "key", 1) == "OK")


def test_kvctl_logs_in_to_redis_over_tls(new_redis, cleanup):
    port = cleanup.enter_context(Ports()).first
    users = ["--requirepass", "first", "--user", "app", "on", ">two words", "~*", "+@all"]
    new_redis("--tls-port", port, *tls(Path("node1").absolute())[:4], "--tls-auth-clients", "no", *users)
    redis = ["--server", port, "--tls-ca-file", "ca.crt"]
    assert "NOAUTH" in kvctl(*redis, "ping", code=1).output
    Path("password").write_bytes(b"two words\r\n")
    for options, variables, code, expected in [
        ("--password first", {}, 0, "user=default"),
        ("", {"KVCTL_PASSWORD": "first"}, 0, "user=default"),
        ("--user app --password-file password", {"KVCTL_PASSWORD": "wrong"}, 0, "user=app"),
        ("", {"KVCTL_USER": "app", "KVCTL_PASSWORD_FILE": "password"}, 0, "user=app"),
        ("--password wrong", {}, 1, "WRONGPASS"),
        ("--user app", {}, 64, "requires a password"),
        ("--password a --password-file password", {}, 64, "not both"),
        ("--password-file absent", {}, 1, "can't read absent"),
    ]:
        assert expected in kvctl(*redis, *options.split(), "client", "info", env=os.environ | variables, code=code).output
    kvctl(*redis, "--password", "first", "bench", "--keys", 1, "--requests", 100)
    assert kvctl(*redis, "--password", "first", "dbsize").stdout == "1\n"
