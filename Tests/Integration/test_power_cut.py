"""All nodes of many shards start at once with TLS, and have little CPU time. It needs a build with --traits TLS."""

import os

import pytest
from harness import require, until
from harness.guides import certificate_script, shell

pytestmark = pytest.mark.full


def test_many_shards_with_tls_return_from_a_power_cut(new_cluster, tmp_path):
    require("openssl")
    cluster = new_cluster(shards=12, segment_bytes=1 << 20, options=["--election-timeout-ms", "1500..3000"]).start()
    keys = [f"key:{number}" for number in range(100)]
    for key in keys:
        cluster[1].ask("SET", key, key)
    cluster.kill()

    names = ",".join(f"URI:coracle://{cluster.id}/{node.id}" for node in cluster)
    guide = certificate_script().replace("$(cat cluster-id)", cluster.id)
    shell(f"{guide}\ncertificate all -addext subjectAltName={names}", cwd=tmp_path)
    for node in cluster:
        node.wrapper = [require("taskset"), "-c", min(os.sched_getaffinity(0))]
        node.options += ["--client-tls", "off", "--tls-ca-file", tmp_path / "ca.crt"]
        node.options += ["--tls-cert-file", tmp_path / "all.crt", "--tls-key-file", tmp_path / "all.key"]
    cluster.start()
    until("all nodes are healthy", lambda: cluster.kvctl("health", "--all", code=None).code == 0, 60)
    assert [cluster.nodes[-1].ask("GET", key) for key in keys] == keys
