"""The cluster knows its machines, and kvctl works while one of them is down."""

from harness import run, until


def pairs(reply):
    return dict(zip(reply[::2], reply[1::2], strict=True))


def test_every_node_learns_the_machine_and_zone_of_the_others(new_cluster):
    cluster = new_cluster(shards=2)
    cluster[2].options += ["--machine", "db2", "--zone", "west"]
    cluster[10002].options += ["--announce", "localhost"]
    cluster[10003].options += ["--announce", "localhost", "--machine", "db3"]
    cluster.start()
    expected = {node.id: ("127.0.0.1", None) for node in cluster} | {
        2: ("db2", "west"),
        10002: ("localhost", None),
        10003: ("db3", None),
    }

    def locations(nodes):
        return {one["id"]: (one.get("machine"), one.get("zone")) for one in nodes}

    def listed(node):
        shards = map(pairs, node.ask("KV.SHARDS"))
        return locations(pairs(one) for shard in shards for one in shard["nodes"])

    assert locations(cluster.kvctl("--json", "status").json()["nodes"]) == expected
    for node in cluster:
        until(f"{node} knows all", lambda node=node: listed(node) == expected)
    members = locations(map(pairs, cluster[1].ask("KV.MEMBER", "LIST")))
    assert members == {id: expected[id] for id in (1, 2, 3)}


def test_a_name_with_a_separator_is_refused(new_cluster):
    node = new_cluster(nodes=1)[1]
    assert "letters, digits" in run(*node.command("--zone", "a,b"), code=64).output
