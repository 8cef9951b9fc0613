"""The metrics, the alerts and the Grafana dashboard pass promtool, and the nodes' own page works in Chromium."""

import contextlib
import http.client
import json
import re
from pathlib import Path

import pytest
from harness import ROOT, Process, ReplyError, require, run, until
from harness.programs import built
from monitoring.browser import Browser

ALERTS = ROOT / "packaging/monitoring/coracle-alerts.yml"
DASHBOARD = json.loads((ROOT / "packaging/monitoring/coracle-dashboard.json").read_text())
PANELS = {panel["title"]: [target["expr"] for target in panel.get("targets", [])] for panel in DASHBOARD["panels"]}
QUERIES = [query for queries in PANELS.values() for query in queries]
SCREENSHOTS = ROOT / ".build/screenshots"

# The lowest contrast of any text with its background (WCAG 2), and how bright the page is.
CONTRAST = r"""
const light = (colour) => colour.match(/[\d.]+/g).slice(0, 3).map((part) => part / 255)
  .reduce((sum, part, index) => sum + [.2126, .7152, .0722][index]
    * (part <= .04045 ? part / 12.92 : ((part + .055) / 1.055) ** 2.4), .05);
const ground = (element) => {
  const colour = getComputedStyle(element).backgroundColor;
  return colour.startsWith("rgba") ? ground(element.parentElement) : light(colour);
};
const ratios = [...document.querySelectorAll("main *")].filter((element) => element.textContent && !element.children.length)
  .map((element) => light(getComputedStyle(element)[element instanceof SVGElement ? "fill" : "color"]) / ground(element));
return [Math.min(...ratios.map((ratio) => Math.max(ratio, 1 / ratio))), ground(document.body)];
"""


@pytest.fixture
def cluster(new_cluster):
    return new_cluster(listeners=["http"]).start()


def get(node, path):
    with contextlib.closing(http.client.HTTPConnection(node.ip, node.http_port, timeout=10)) as connection:
        connection.request("GET", path)
        response = connection.getresponse()
        return response.status, response.read().decode()


def promtool(*words, **options):
    run(require("promtool"), *words, **options)


def scrape(node):
    """The metrics after a write and two errors, one of which has a code that needs escaping in a label."""
    node.ask("SET", "greeting", "hello")
    for command in (["EVAL", r"""return redis.error_reply('A"\\\255} a code from a user')""", 0], ["INCR", "greeting"]):
        with pytest.raises(ReplyError):
            node.ask(*command)
    return get(node, "/metrics")[1]


def assert_queries_give(expected, series, time, directory):
    """`expected` has the value of each query, and `series` the samples of each series, at intervals of one minute."""
    test = {
        "interval": "1m",
        "input_series": [{"series": name, "values": str(values)} for name, values in series.items()],
        "promql_expr_test": [
            {"expr": query.replace("$job", "coracle"), "eval_time": time, "exp_samples": [{"labels": "{}", "value": value}]}
            for query, value in expected.items()
        ],
    }
    (directory / "test.yml").write_text(json.dumps({"tests": [test]}))
    promtool("test", "rules", directory / "test.yml")


@pytest.mark.full
def test_metrics_are_valid_and_include_all_that_alerts_and_panels_use(cluster, new_cluster):
    sharded = new_cluster(nodes=1, shards=2, listeners=["http"]).start()
    names = set()
    for text in [*map(scrape, cluster), get(sharded[1], "/metrics")[1]]:
        promtool("check", "metrics", input=text)
        names |= set(re.findall(r"^\w+", text, re.MULTILINE))
    assert QUERIES
    assert set(re.findall(r"coracle_\w+", " ".join(QUERIES) + ALERTS.read_text())) <= names


@pytest.mark.full
def test_alerts_and_panel_queries_are_valid(tmp_path):
    rules = [{"record": f"query{number}", "expr": query} for number, query in enumerate(QUERIES)]
    (tmp_path / "queries.yml").write_text(json.dumps({"groups": [{"name": "dashboard", "rules": rules}]}))
    promtool("check", "rules", tmp_path / "queries.yml", ALERTS)


@pytest.mark.full
def test_alerts_fire_only_for_the_unhealthy_cluster():
    promtool("test", "rules", Path(__file__).parent / "monitoring/alerts.yml")


@pytest.mark.full
def test_every_panel_has_data_between_two_scrapes(cluster, tmp_path):
    wanted = {"up", *re.findall(r"coracle_\w+", " ".join(QUERIES))}
    series = {
        f'{name}{{job="coracle",instance="one",{labels}}}': f"{value}+{value}x10"
        for name, labels, value in re.findall(r"^(\w+)(?:{(.*)})? (\S+)$", scrape(cluster[3]) + "up 1", re.MULTILINE)
        if name in wanted and "\\" not in labels
    }
    assert_queries_give({f"count({query}) > bool 0": 1 for query in QUERIES}, series, "9m30s", tmp_path)


@pytest.mark.full
def test_panels_add_up_keys_across_shards_and_compare_log_indexes_within_a_shard(tmp_path):
    names = ("shard_id", "database_keys", "raft_commit_index", "raft_applied_index", "raft_leader", "shards")
    nodes = {
        1: (0, 7, 900, 900, 1, 2),
        2: (0, 6, 890, 880, 1, 2),
        10001: (1, 30, 50, 50, 10001, 2),
        10002: (1, 30, 50, 49, 10001, 2),
    }
    series = {
        f'coracle_{name}{{job="coracle",instance="{node}"}}': value
        for node, values in nodes.items()
        for name, value in zip(names, values, strict=True)
    }
    for shard, leader in enumerate((1, 10001)):
        series[f'coracle_shard_leader{{job="coracle",instance="1",shard="{shard}"}}'] = leader
    totals = {"Keys": 7 + 30, "Apply lag (entries)": 20 + 1, "Leader": 1 + 10001}
    assert_queries_give({f"sum({PANELS[title][0]})": total for title, total in totals.items()}, series, "0m", tmp_path)


@pytest.mark.manual
def test_dashboard_page_shows_load_snapshots_and_failures(cluster, cleanup):
    """It also saves screenshots in .build/screenshots."""
    require("chromedriver", "apt install chromium chromium-driver")
    browser, first = cleanup.enter_context(Browser()), cluster[1]

    def state():
        return json.loads(get(first, "/cluster.json")[1])

    def snapshot_with_frames():
        first.ask("KV.SNAPSHOT", "TAKE")
        newest = until("the snapshot is over", lambda: [one for one in state()["snapshots"][:1] if one["state"] != "open"])
        return newest[0]["inFlight"]

    def headline():
        return browser.run("return getComputedStyle(document.getElementById('summary')).color")

    def line(node):
        """The x coordinates of a node's line in the first chart; 119 is now."""
        path = browser.run(f"return document.querySelectorAll('#commands .line')[{node - 1}].getAttribute('d')")
        return [int(x) for x in re.findall(r"[ML](\d+)", path)]

    until("the node has a history", lambda: len(state()["nodes"][0]["commandsHistory"]) >= 10, every=0.5)
    browser.ask("/url", url=f"http://{first.ip}:{first.http_port}/")
    browser.shows("is the leader. 3 of 3 nodes")
    assert len(line(1)) >= 5, "the chart has a history at load"
    links = browser.run("return [...document.querySelectorAll('#nodes a')].map((link) => link.host)")
    assert links == [f"{node.ip}:{node.http_port}" for node in cluster.nodes[1:]]
    colours = {headline()}
    cleanup.enter_context(Process(built("kvctl"), "--server", first.endpoint, "bench", "--rate", 500, "--seconds", 600))
    chart = "document.getElementById('commands').innerText"
    until("the chart rises", lambda: browser.run(rf"return /peak: [\d,]{{3}}/.test({chart})"), every=0.5)
    labels = browser.run(rf"return {chart}.replace('2 min', '').match(/[\d,]+/g)")
    top, middle, bottom, peak = (int(label.replace(",", "")) for label in labels)
    assert (middle * 2, bottom) == (top, 0) and top / 2 <= peak <= top, "the chart has a scale that fits"
    flight = until("a snapshot has frames in flight", snapshot_with_frames)[0]
    browser.shows("{frames} from node {from} to {to}".format(**flight))
    assert browser.run("return document.querySelectorAll('figure .flight').length")
    cluster[3].kill()
    browser.shows("is the leader. 2 of 3 nodes")
    colours.add(headline())
    until("the line of the dead node ends", lambda: line(3)[-1] < line(1)[-1], every=0.2)
    first.ask("KV.SNAPSHOT", "TAKE", "CAUSAL", "TIMEOUT", "3000")
    browser.shows("Node 3: no answer")
    for device, width in (("desktop", 1200), ("phone", 360)):
        for scheme in ("light", "dark"):
            browser.emulate(width, scheme)
            SCREENSHOTS.mkdir(parents=True, exist_ok=True)
            browser.screenshot(SCREENSHOTS / f"{device}-{scheme}.png")
            assert browser.run("return document.documentElement.scrollWidth") <= width, f"wider than a {device}"
            contrast, brightness = browser.run(CONTRAST)
            assert contrast >= 4.5 and (brightness < 0.5) == (scheme == "dark"), (scheme, contrast, brightness)
    complaints = browser.ask("/se/log", type="browser")
    assert not complaints, complaints
    marked = "<b>bold</b>"
    assert marked in browser.run(f"""const all = {get(first, "/cluster.json")[1]};
        all.warning = all.nodes[0].address = all.snapshots[0].nodes[0].problem = {marked!r};
        show(all); return document.querySelector("b") ? "" : document.body.innerText""")
    until("two of three are ready", lambda: get(first, "/ready")[0] == 200)
    cluster[2].kill()
    browser.shows("No leader is known. 1 of 3")
    colours.add(headline())
    assert len(colours) == 3, f"the headline has a colour each for healthy, degraded and unavailable: {colours}"
    assert (get(first, "/health")[0], get(first, "/ready")[0]) == (200, 503)
    first.kill()
    browser.shows("This node has not responded")
