"""The steps of `guides` for the scaling guide. They continue with the unsharded cluster of the operations guide."""
import contextlib
import json
import threading
from collections.abc import Iterator

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry
from support import block, expect, until

NEW_HOSTS: tuple[int, ...] = (4, 5, 6)
KEYS: list[str] = [f"counter:{number}" for number in range(50)]


def guide(heading: str, index: int = 0) -> str:
    return block("scaling.md", heading, index)


def connect(site) -> redis.Redis:
    """Retries would hide a closed connection."""
    password = (site.work / "admin/password").read_text().strip()
    return redis.Redis("10.0.0.2", 7001, password=password, socket_timeout=30, retry=Retry(NoBackoff(), 0))


@contextlib.contextmanager
def repeating(action) -> Iterator[None]:
    """Calls `action` with 1, 2, 3 and so on. It must never fail."""
    rounds, errors, done = [0], [], threading.Event()

    def repeat() -> None:
        try:
            while not done.wait(0.01):
                action(rounds[0] + 1)
                rounds[0] += 1
        except (redis.RedisError, AssertionError) as error:
            errors.append(error)

    thread = threading.Thread(target=repeat, daemon=True)
    thread.start()
    yield
    before = rounds[0]
    until("the client continues", lambda: errors or rounds[0] > before + 1)
    done.set()
    thread.join()
    assert not errors, errors


def counting(site) -> contextlib.AbstractContextManager:
    client = connect(site)
    client.delete(*KEYS)

    def count(number: int) -> None:
        replies = [client.incr(key) for key in KEYS]
        assert replies == [number] * len(KEYS), f"{replies} in round {number}"
    return repeating(count)


def slots(site) -> list[str]:
    return [shard["slots"] for shard in json.loads(site.kvctl("shard list --json"))["shards"]]


def try_locally(site) -> None:
    commands = guide("Try it").replace("up --detach", "up --detach -- --segment-bytes 1mb").replace("add-shard", "add-shard --observe 0")
    output = site.admin(f"(unset ${{!KVCTL_*}}\n{commands})")
    for part in ("8192-16383", "removed shard 1", "\nhello\n"):
        expect(part, output)


def check(site) -> None:
    client, command = connect(site), guide("1. Check the data and the scripts").replace("--observe 10", "--observe 1")
    with repeating(lambda _: client.eval("return redis.call('GET', KEYS[1] .. ':total')", 1, "{order}")):
        expect("0 findings", site.admin(command))
    with repeating(lambda _: client.eval("return redis.call('GET', KEYS[1] .. ':total')", 1, "order")):
        expect('GET on the undeclared key "order:total"', site.admin(command, code=1))
    client.setrange("{big}:one", 33 << 20, "x")
    client.set("{big}:two", "x")
    output = site.kvctl("shard add --observe 0 1", code=1)
    for part in ("such as '{big}:", "% of the data", "--force"):
        expect(part, output)
    expect("unsharded", site.kvctl("shard list"))
    client.delete("{big}:one", "{big}:two")


def grow(site) -> None:
    for number, host in enumerate(NEW_HOSTS, 1):
        site.admin(f"scp cluster-id password peer-secret root@10.0.0.{host}:")
        site.host(host, f"N={number}; " + guide("2. Start the new nodes"))
    with counting(site):
        for _ in range(2):
            output = site.admin(guide("3. Add the shard").replace("add 1", "add --observe 0 1"))
            assert "shard 1 is in the cluster" in output and "warning" not in output, output
        expect("nothing was changed", site.admin(guide("4. Rebalance")))
        expect("no slots need to move", site.kvctl("shard rebalance"))
        site.admin(guide("Moving single slots"))
    assert slots(site)[1].startswith("0-99,512,"), slots(site)
    expect("healthy: 6 of 6", site.kvctl("health --all"))
    expect("hello", site.admin("kvctl --server 10.0.0.5:7001 get greeting"))


def shrink(site) -> None:
    with counting(site):
        for _ in range(2):
            expect("shard 1 is no longer in the cluster", site.admin(guide("Shrinking")))
        for host in NEW_HOSTS:
            site.host(host, guide("Shrinking", 1))
    assert slots(site) == ["0-16383"] and site.kvctl("get greeting") == "hello"
    expect("healthy: 3 of 3", site.kvctl("health --all"))
    expect("does not support", site.kvctl("export --follow 10.0.0.4:6379", code=1))


def grow_again(site) -> None:
    for host in NEW_HOSTS:
        site.host(host, "systemctl start coracle")
    with counting(site):
        site.kvctl("shard add --observe 0 1")
        site.kvctl("shard rebalance")
    expect("hello", site.admin("kvctl --server 10.0.0.6:7001 get greeting"))
    for host in NEW_HOSTS:
        site.host(host, "systemctl stop coracle")


STEPS: tuple = (try_locally, check, grow, shrink, grow_again)
