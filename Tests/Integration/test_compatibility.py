"""The data that earlier releases stored, and the names that their users depend on, still work.

released/NAME.tar.xz has a stopped three-node cluster, a snapshot and an RDB export, all written by one release, and a summary of
the data. NAME-sharded.tar.xz has the same for two shards, with a placement rule and moved slots.
released/NAME.names lists that release's options, configuration keys, environment variables, CONFIG parameters, INFO
fields, KV.STATUS fields, metrics and JSON fields. released/record adds a release.
"""

import json
import sys

import pytest
from compatibility import dataset, options, outputs
from compatibility.releases import ARCHIVES, NAME_LISTS, SHARDED_ARCHIVES, extract
from harness import BIN, ROOT, private_namespaces, run

SHARED = ROOT.parent / "shared"
# Released names that were removed on purpose. The changelog lists each.
REMOVED_NAMES = ("config huge-pages ", "option kvd --huge-pages ", "option kvctl cluster up --hold-version 6")


@pytest.fixture(params=ARCHIVES + SHARDED_ARCHIVES, ids=lambda path: path.name)
def summary(request, tmp_path):
    """Extracts each archive into `tmp_path`."""
    extract(request.param, tmp_path)
    return json.loads((tmp_path / "summary.json").read_text())


@pytest.fixture
def shards(summary, tmp_path):
    return json.loads((tmp_path / "data/cluster.json").read_text()).get("shards", 1)


def test_released_data_directory_opens(summary, shards, new_cluster, tmp_path):
    for node in new_cluster(tmp_path / "data", shards=shards).up():
        assert not dataset.differences(summary, dataset.summarize(node)), node


def test_released_snapshot_restores(summary, shards, new_cluster, tmp_path):
    cluster = new_cluster(shards=shards)
    cluster.kvctl("snapshot", "verify", tmp_path / "snapshot")
    cluster.kvctl("snapshot", "restore", tmp_path / "snapshot")
    for node in cluster.up():
        assert not dataset.differences(summary, dataset.summarize(node)), node


def test_released_export_imports(summary, cluster, tmp_path):
    cluster.kvctl("import", tmp_path / "export.rdb")
    for node in cluster:
        differences = dataset.differences(summary, dataset.summarize(node))
        assert not {name: texts for name, texts in differences.items() if not name.startswith("native ")}, node


def released_names():
    names = sorted({name for path in NAME_LISTS for name in path.read_text().splitlines()})
    assert names
    return names


def test_released_option_names_are_accepted():
    refused = [name for name in released_names() if options.is_input(name) and not options.is_accepted(BIN, name)]
    assert refused == [name for name in released_names() if name.startswith(REMOVED_NAMES)]


def test_released_output_names_are_printed_with_the_same_types(tmp_path):
    observed = outputs.observe(tmp_path)
    assert not [name for name in released_names() if not options.is_input(name) and name not in observed]


# These larger collections are not part of the repository.
if SHARED.is_dir():

    @pytest.mark.first
    def test_shared_released_data_opens():
        # The script uses fixed ports.
        with private_namespaces("net"):
            print(run("env", f"PYTHON={sys.executable}", SHARED / "released/open", BIN, timeout=1200).output)

    def test_shared_fault_scripts_pass(new_cluster):
        port = new_cluster(segment_bytes=None).up()[1].port
        scripts = sorted(SHARED.glob("faults/*.sh"))
        results = {path.name: run("env", f"KVCTL={BIN}/kvctl", path, port, code=None) for path in scripts}
        assert results
        assert not {name: result.output for name, result in results.items() if result.code != 0}
