"""The nodes' own page works in Chromium. The tests save screenshots in .build/screenshots."""

import json
import re

import pytest
from harness import ROOT, Process, built, require, shard_of, until
from monitoring.browser import Browser
from test_health import SITUATIONS, get, wait_for_agreement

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
const ratios = [...document.querySelectorAll("main *")]
  .filter((element) => [...element.childNodes].some((child) => child instanceof Text))
  .map((element) => light(getComputedStyle(element)[element instanceof SVGElement ? "fill" : "color"]) / ground(element));
return [Math.min(...ratios.map((ratio) => Math.max(ratio, 1 / ratio))), ground(document.body)];
"""


@pytest.fixture
def browser(cleanup):
    require("chromedriver")
    return cleanup.enter_context(Browser())


def visit(browser, node):
    browser.emulate(1200, "light")
    browser.ask("/url", url=f"http://{node.ip}:{node.http_port}/")


def each(browser, selector, expression="one.innerText"):
    return browser.run(f"return [...document.querySelectorAll({selector!r})].map((one) => {expression})")


def wait_for(browser, selector, *patterns):
    """Waits until the texts of the selected elements match the patterns, one each."""

    def matches():
        texts = each(browser, selector)
        assert len(texts) == len(patterns) and all(map(re.search, patterns, texts)), texts
        return True

    until(f"{selector} shows {patterns}", matches, every=0.2, ignoring=(AssertionError,))


def verdict_colour(browser):
    return each(browser, "#verdict .state", "getComputedStyle(one).color")[0]


def check_appearance(browser, name):
    SCREENSHOTS.mkdir(parents=True, exist_ok=True)
    for device, width in (("phone", 360), ("desktop", 1200)):
        for scheme in ("dark", "light"):
            browser.emulate(width, scheme)
            browser.screenshot(SCREENSHOTS / f"{name}-{device}-{scheme}.png")
            assert browser.run("return document.documentElement.scrollWidth") <= width, f"wider than a {device}"
            contrast, brightness = browser.run(CONTRAST)
            assert contrast >= 4.5 and (brightness < 0.5) == (scheme == "dark"), (scheme, contrast, brightness)


def open_with_the_keyboard(browser, id):
    def has_focus():
        browser.press("Tab")
        return browser.run("return document.activeElement.parentElement.id") == id

    until(f"Tab reaches {id}", has_focus)
    browser.press("Enter")


def check_that_data_stays_text(browser, data):
    marked = "<b>bold</b>"
    shown = browser.run(f"""const all = {json.dumps(data)}, marked = {marked!r};
        const node = all.health.shards[0].nodes[0];
        all.health.groupedFindings[0].detail = node.address = node.reason = marked;
        all.snapshots = [{{id: "1", at: 1, state: "open", initiator: 1, inFlight: [], nodes: [{{id: 1, problem: marked}}]}}];
        show(all); return document.querySelector("main").textContent""")
    assert shown.count(marked) == 4


@pytest.mark.full
def test_any_node_shows_all_shards_a_move_and_dead_nodes(new_cluster, browser, cleanup):
    cluster = new_cluster(shards=3, listeners=["http"]).start()
    states = ".shard > summary > .state"
    visit(browser, cluster[1])
    wait_for(browser, "#verdict, #summary", "Healthy", "9 of 9 nodes serving, 3 of 3 shards available")
    wait_for(browser, states, "healthy", "healthy", "healthy")
    assert each(browser, ".shard", "one.open") == [False] * 3
    colours = {verdict_colour(browser)}
    check_appearance(browser, "healthy")
    open_with_the_keyboard(browser, "shard-1")
    assert each(browser, "#shard-1 a", "one.host") == [f"{node.ip}:{node.http_port}" for node in cluster.members(1)]

    tag = next(tag for tag in "abcdef" if shard_of(tag) == 0)
    with cluster[1].connect() as connection:
        for number in range(200):
            connection.ask("SET", f"{{{tag}}}{number}", "x" * 50_000)
        slot = connection.ask("CLUSTER", "KEYSLOT", tag)
    command = cluster.kvctl_command("shard", "move", slot, 2, "--rate", "64kb")
    cleanup.enter_context(Process(*command, log=cluster.directory / "move.log"))
    browser.shows(f"Moving slot {slot} from shard 0 to shard 2")
    assert each(browser, ".lane :not(.owned)", "one.getAttribute('class')") == ["leaving", "arriving"]
    check_appearance(browser, "move")
    cluster.kvctl("shard", "abort")
    wait_for(browser, ".moving")

    cluster.kill([cluster[10002], cluster[20003]])
    wait_for(browser, "#verdict, #summary", "Degraded", "7 of 9 nodes serving, 3 of 3 shards available")
    wait_for(browser, states, "healthy", "degraded", "degraded")
    wait_for(browser, ".chip.state", r"10002 down since \d", r"20003 down since \d")
    wait_for(browser, "#finding-node-down li", "Node 10002 has been down", "Node 20003 has been down")
    colours.add(verdict_colour(browser))
    assert each(browser, ".shard", "one.open") == [False, True, False], "details stay open"
    assert browser.run("return document.activeElement.parentElement.id") == "shard-1", "the focus stays"
    check_appearance(browser, "dead-nodes")
    check_that_data_stays_text(browser, json.loads(get(cluster[1], "/cluster.json")))

    cluster.kill([cluster[20001], cluster[20002]])
    wait_for(browser, states, "healthy", "degraded", "unavailable")
    wait_for(browser, "#shard-2 .chip", *[r"down since \d"] * 3)
    wait_for(browser, "#verdict", "Critical")
    colours.add(verdict_colour(browser))
    check_appearance(browser, "dead-shard")
    complaints = browser.ask("/se/log", type="browser")
    assert not complaints, complaints

    cluster[1].kill()
    wait_for(browser, "#verdict, #summary", "No connection", "Node 1 has not responded since .* Try another node")
    wait_for(browser, states, "unknown", "unknown", "unknown")
    assert len(colours) == 3 and not colours & set(each(browser, ".state", "getComputedStyle(one).color"))
    check_appearance(browser, "no-connection")
    cluster[1].start()
    wait_for(browser, states, "healthy", "degraded", "unavailable")


@pytest.mark.full
def test_one_shard_shows_load_snapshots_and_failures(new_cluster, browser, cleanup):
    cluster = new_cluster(listeners=["http"]).start()
    first = cluster[1]

    def state():
        return json.loads(get(first, "/cluster.json"))

    def snapshot_with_frames():
        first.ask("KV.SNAPSHOT", "TAKE")
        newest = until("the snapshot is over", lambda: [one for one in state()["snapshots"][:1] if one["state"] != "open"])
        return newest[0]["inFlight"]

    def line(node):
        """The x coordinates of a node's line in its first chart; 119 is now."""
        [path] = each(browser, f"#node-{node} .commandsHistory path", "one.getAttribute('d')")
        return [int(x) for x in re.findall(r"[ML](\d+)", path)]

    until("the node has a history", lambda: len(state()["nodes"][0]["commandsHistory"]) >= 10, every=0.5)
    visit(browser, first)
    browser.shows("3 of 3 nodes serving")
    assert len(line(1)) >= 5, "the chart has a history at load"
    assert each(browser, ".node a", "one.host") == [f"{node.ip}:{node.http_port}" for node in cluster.nodes[1:]]
    cleanup.enter_context(Process(built("kvctl"), "--server", first.endpoint, "bench", "--rate", 500, "--seconds", 600))
    wait_for(browser, "#node-1 .commandsHistory", r"peak: [\d,]{3}")
    open_with_the_keyboard(browser, "backups")
    flight = until("a snapshot has frames in flight", snapshot_with_frames)[0]
    browser.shows("{frames} from node {from} to {to}".format(**flight))
    assert each(browser, "figure .flight", "true")
    cluster[3].kill()
    browser.shows("2 of 3 nodes serving")
    until("the line of the dead node ends", lambda: line(3)[-1] < line(1)[-1], every=0.2)
    first.ask("KV.SNAPSHOT", "TAKE", "CAUSAL", "TIMEOUT", "3000")
    browser.shows("Node 3: no answer")
    check_appearance(browser, "one-shard")
    complaints = browser.ask("/se/log", type="browser")
    assert not complaints, complaints
    until("two of three are ready", lambda: get(first, "/ready") == "ready\n")
    cluster[2].kill()
    browser.shows("The cluster has no leader")
    assert get(first, "/health") == "alive\n" and get(first, "/ready").startswith("not ready")


@pytest.mark.full
@pytest.mark.parametrize("situation", SITUATIONS, ids=lambda situation: situation[0].__name__)
def test_the_page_agrees_with_the_other_tools(new_cluster, browser, cleanup, situation):
    cause, shards, verdict, names, *_ = situation
    cluster = new_cluster(shards=shards, listeners=["http"]).start()
    cause(cluster, cleanup)
    wait_for_agreement(cluster, verdict, names)
    visit(browser, cluster[1])
    wait_for(browser, "#verdict", verdict.capitalize())
    wait_for(browser, ".finding code.quiet", *names.split())
    if shards == 1:
        wait_for(browser, ".shard > summary > .state", verdict)
    check_appearance(browser, cause.__name__)
