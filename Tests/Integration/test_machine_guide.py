"""Follows docs/guides/sharded-setup.md and machines.md under load, with TLS. The variable SHARDS sets the number of shards."""

import contextlib
import itertools
import json
import os
import re
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis
from compatibility.releases import HOLDABLE
from harness import block, shard_of, until
from operator_site import NO_RETRIES, NODES, Site, repeating

SHARDS = int(os.environ.get("SHARDS", "4"))
HELD = max(HOLDABLE)
PATIENTLY = {"seconds": 300, "every": 0.5}
# All nodes share this machine's cores.
SLOW_ELECTIONS = "kvd election-timeout-ms 1500..3000"


def setup_guide(heading, index=0):
    return block("sharded-setup.md", heading, index)


def guide(heading, index=0):
    return block("machines.md", heading, index)


FUNCTIONS = setup_guide("Create the secrets and certificates", 1)
CONFIGURE, START, CHECK = (setup_guide("Start the nodes of all shards", index) for index in range(3))


@pytest.mark.full
def test_machines_are_set_up_upgraded_replaced_and_restored_without_losing_a_write(new_network, tmp_path):
    site = Site(new_network, tmp_path)
    set_up(site)
    writes = Writes(site)
    with repeating(writes.write):
        upgrade_with_a_hold(site, writes)
        lose_and_replace_a_machine(site, writes)
        renew_certificates(site)
        writes.reach_every_shard()
        before_backup = list(writes.acknowledged)
        assert "is complete" in site.admin(block("backup.md", "Take a snapshot"))
    writes.check(writes.acknowledged)
    restore(site)
    writes.check(before_backup)
    with repeating(writes.write):
        writes.reach_every_shard()
    add_shards(site)
    writes.check(before_backup)


class Writes:
    """Sets new keys through db1 and db2. A write may fail while a machine is down, but an acknowledged one must stay."""

    def __init__(self, site):
        tls = {"ssl": True, "ssl_ca_certs": str(site.work / "admin/ca.crt")}
        self.login = {"username": "admin", "password": site.secret("admin-password"), **tls, **NO_RETRIES}
        self.clients = [redis.Redis(f"10.0.0.{host}", 7001, **self.login) for host in (1, 2)]
        self.keys = (f"key:{number}" for number in itertools.count())
        self.acknowledged = []

    def write(self, number):
        key = next(self.keys)
        with contextlib.suppress(redis.RedisError):
            self.clients[number % 2].set(key, key)
            self.acknowledged.append(key)

    def reach_every_shard(self):
        start = len(self.acknowledged)
        until(
            "every shard takes a write",
            lambda: len({shard_of(key, SHARDS) for key in self.acknowledged[start:]}) == SHARDS,
            **PATIENTLY,
        )

    def check(self, keys):
        """Reads through the machine that was replaced."""
        client = redis.Redis("10.0.0.4", 7001, **self.login)
        for start in range(0, len(keys), 500):
            batch = keys[start : start + 500]
            assert client.mget(batch) == [key.encode() for key in batch]


def machines(site):
    return {machine["name"]: machine for machine in json.loads(site.kvctl("machine list --json"))["machines"]}


def nodes(site):
    return json.loads(site.kvctl("status --json"))["nodes"]


def wait_until_healthy(site):
    site.wait_until_healthy(3 * SHARDS, **PATIENTLY)
    until("every node serves", lambda: site.kvctl("health", code=None).startswith("healthy"), **PATIENTLY)


def set_up(site):
    description = setup_guide("Describe the cluster").replace("shards 3", f"shards {SHARDS}\n{SLOW_ELECTIONS}")
    site.admin(description + "".join(setup_guide("Create the secrets and certificates", index) for index in range(3)))
    # The variable stands in for the previous release. The restarted nodes lack it, so only the description can hold them.
    site.each(f"{CONFIGURE}export KVD_HOLD_VERSION={HELD}\n{START}")
    site.admin(CHECK.splitlines()[0])
    site.wait_until_healthy(3 * SHARDS, **PATIENTLY)
    until("the check passes", lambda: f"{3 * SHARDS} of {3 * SHARDS}" in site.admin(CHECK, code=None), **PATIENTLY)
    assert {name: len(machine["nodes"]) for name, machine in machines(site).items()} == {f"db{n}": SHARDS for n in NODES}


def upgrade_with_a_hold(site, writes):
    hold, install, finalize = (guide("Upgrade with a hold", index) for index in range(3))
    drain, _, undrain = (guide("Restart a machine", index) for index in range(3))
    site.admin(FUNCTIONS + re.sub(r"hold-version \d+", f"hold-version {HELD}", hold))
    for number in NODES:
        assert "leads no shard now" in site.admin(f"NAME=db{number}\n{drain}")
        site.host(number, install)
        site.admin(f"NAME=db{number}\n{undrain}")
        writes.reach_every_shard()
    assert f"the cluster is held at version {HELD}" in site.kvctl("status")
    assert {node["clusterVersion"] for node in nodes(site)} == {HELD}
    site.admin(finalize)
    until(
        "all nodes have the new version", lambda: all(node.get("clusterVersion", 0) > HELD for node in nodes(site)), **PATIENTLY
    )


def lose_and_replace_a_machine(site, writes):
    site.kvctl("transfer-leader --to 3")
    site.network.cut(3)
    site.host(3, "systemctl kill 'coracle@*'")
    until("db3 is known to be down", lambda: machines(site)["db3"]["running"] == 0, **PATIENTLY)
    writes.reach_every_shard()
    assert "would have no quorum" in site.kvctl("machine drain db2", code=1)

    *prepare, replace = guide("Replace a machine", 1).splitlines()
    site.admin(FUNCTIONS + "\n".join(prepare))
    output = site.work / "admin/replace.log"
    output.touch()
    with ThreadPoolExecutor() as pool:
        replacing = pool.submit(site.admin, f"{replace} --wait 120 >{output} 2>&1")
        until("kvctl asks for the nodes", lambda: replacing.done() or "Start its nodes" in output.read_text(), **PATIENTLY)
        site.host(4, f"NAME=db3\n{CONFIGURE}{START}")
        replacing.result()
    new = machines(site)["db3"]
    assert (new["hosts"], new["ready"]) == (["10.0.0.4"], SHARDS), new

    site.admin(FUNCTIONS + guide("Change an option"))
    for number in (1, 2):
        site.host(number, guide("Change an option", 1))
    assert "10.0.0.3" not in (site.work / "host1/etc/coracle/1.conf").read_text()
    site.admin("NAME=db2\n" + guide("Restart a machine"))
    drained = machines(site)["db2"]
    assert (drained["drained"], drained["leaders"]) == (SHARDS, 0), drained
    # Every quorum needs the new machine now.
    site.host(2, "systemctl stop 'coracle@*'")
    writes.reach_every_shard()
    site.host(2, START)
    site.admin("NAME=db2\n" + guide("Restart a machine", 2))
    wait_until_healthy(site)


def renew_certificates(site):
    def served():
        return site.admin("openssl s_client -connect 10.0.0.4:7001 </dev/null 2>/dev/null | openssl x509")

    site.admin(FUNCTIONS + setup_guide("Create the secrets and certificates", 2))
    for number in (1, 2, 4):
        site.host(number, guide("Renew the certificates"))
    until("db3 has its new certificate", lambda: served().strip() == site.secret("db3/machine.crt"), **PATIENTLY)


def restore(site):
    build, copy, stop, move = (guide("Restore the cluster", index) for index in range(4))
    old = nodes(site)[0]["clusterId"]
    site.admin(FUNCTIONS + build + copy)
    hosts = {1: "db1", 2: "db2", 4: "db3"}
    for number in hosts:
        site.host(number, stop)
    for number, name in hosts.items():
        site.host(number, f"NAME={name}\n{move}{CONFIGURE}{START}")
    wait_until_healthy(site)
    assert old not in {node["clusterId"] for node in nodes(site)}


def add_shards(site):
    site.admin(f"echo 'added-shards 2' >>cluster.conf\n{FUNCTIONS}" + setup_guide("Create the secrets and certificates", 2))
    for number, name in {1: "db1", 2: "db2", 4: "db3"}.items():
        site.host(number, f"NAME={name}\n{guide('Renew the certificates')}{CONFIGURE}{START}")
    for shard in (SHARDS, SHARDS + 1):
        site.kvctl(f"shard add {shard}")
    site.kvctl("shard rebalance")
    site.wait_until_healthy(3 * (SHARDS + 2), **PATIENTLY)
