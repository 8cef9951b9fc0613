"""`kvctl top` and the dashboard explain why a cluster is slow."""

import contextlib
import json
import re
import threading

import pytest
from harness import TAGS, ReplyError, SlowDisk, until
from test_dashboard import browser, check_appearance, each, visit  # noqa: F401
from test_health import get

SCRIPT = "for i = 1, 5e7 do end return redis.call('incr', KEYS[1])"


@contextlib.contextmanager
def repeating(node, name, commands, pause):
    """A client that sends these commands again and again, as one pipeline."""
    stop = threading.Event()

    def send():
        with contextlib.suppress(OSError, ReplyError), node.connect() as connection:
            connection.ask("CLIENT", "SETNAME", name)
            while not stop.wait(pause):
                connection.ask_all(commands)

    thread = threading.Thread(target=send)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()


@pytest.mark.full
def test_one_look_names_a_slow_disk_link_and_script_a_hot_key_and_a_flooding_client(
    new_cluster, cleanup
):
    cluster = new_cluster(shards=3, options=["--election-timeout-ms", "1500..3000"])
    relays = cluster.relay_peer_links()
    SlowDisk(cluster[2], 80)
    cluster.start()
    # A node is dialled by those with larger ids, so this delays only the link between 20002 and 20003.
    relays[20002].round_trip = 0.15
    origin, hot = cluster[1], f"{{{TAGS[1]}}}hot\x1b[2J"
    for tag in TAGS:
        cleanup.enter_context(
            repeating(origin, "steady", [["INCR", f"{{{tag}}}count"]], 0.05)
        )
    cleanup.enter_context(repeating(cluster[3], "flood", [["GET", hot]] * 100, 0.02))
    with origin.connect() as connection:
        connection.ask("CLIENT", "SETNAME", "reports")
        connection.ask("EVAL", SCRIPT, 1, f"{{{TAGS[2]}}}report")
    for node in (origin, cluster.leader(2)):
        assert [
            entry[3][0]
            for entry in node.ask("SLOWLOG", "GET", -1)
            if entry[3][0] in ("EVAL", "INCR")
        ] == ["EVAL"], node

    def look():
        text = cluster.kvctl("top", "--count", 1).stdout
        for line in (
            r"slow disk: node 2 takes",
            r"slow link: .* nodes 20002 and 20003 takes",
            r"slow command: .* EVAL \"for i",
            r"hot key: \{c\}hot\\x1b\[2J gets .* of shard 1's",
            r"busy client: 127.0.0.1:\d+ \(flood\) sends .* to node 3",
        ):
            assert re.search("^" + line, text, re.MULTILINE), text
        return text

    text = until("one look names all five", look, ignoring=(AssertionError,))
    print(text)
    assert "\x1b" not in text and "kv.top" not in text
    view = cluster.kvctl("--json", "top", "--count", 1).json()
    assert (view["slowCommands"][0]["name"], view["slowCommands"][0]["shard"]) == (
        "reports",
        2,
    )
    assert {client["name"] for client in view["busyClients"]} == {"flood", "steady"}
    assert (
        next(node for node in view["nodes"] if node["id"] == 3)["stageMicroseconds"][
            "otherShards"
        ]
        > 0
    )


@pytest.mark.full
def test_the_dashboard_plots_the_stages_and_shows_no_key(new_cluster, browser, cleanup):  # noqa: F811
    cluster = new_cluster(listeners=["http"])
    for node in cluster:
        SlowDisk(node, 20)
    cluster.start()
    for node in cluster:
        cleanup.enter_context(
            repeating(node, "writer", [["SET", "private", "value"]] * 5, 0.01)
        )
    cluster.kvctl("top", "--count", 1)

    def seconds_with_a_slow_disk():
        return sum(
            len(point or []) > 2 and point[2] > 10_000
            for point in json.loads(get(cluster[1], "/cluster.json"))["latencyHistory"]
        )

    until(
        "the history has the disk's time",
        lambda: seconds_with_a_slow_disk() >= 10,
        every=0.5,
    )
    visit(browser, cluster[1])
    until(
        "the disk has a layer",
        lambda: any(each(browser, ".plot .stage-1", "one.getBBox().height > 0")),
    )
    assert re.fullmatch(r"Disk \d+(\.\d)? ms", each(browser, ".legend li")[2])
    check_appearance(browser, "slow-disk")
    assert not any(
        "private" in get(cluster[1], path)
        for path in ("/", "/cluster.json", "/metrics")
    )
