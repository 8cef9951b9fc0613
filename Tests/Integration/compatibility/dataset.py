"""A data set with every type in every encoding, and a summary of a cluster's contents that is the same in every release."""

import hashlib
import json
import random

YEAR_2100_MS = 4102444800000
SCRIPT = "return redis.call('STRLEN', KEYS[1]) + ARGV[1]"
ITEMS = [f"item {n}" for n in range(1000)]
LIBRARY = "#!lua name=billing\nredis.register_function('double', function(keys, args) return args[1] * 2 end)"


def supports(client, command):
    """The first release has no scripts, functions, users or pub/sub."""
    return command.lower() in {name.decode() for name in client.command_list()}


def fill(cluster):
    """Writes the data that the nodes will have in their state files."""
    client = cluster[1].client()
    generator = random.Random(7)

    def blob(size):
        # A repeated random block keeps the archive small.
        return (generator.randbytes(61) * (size // 61 + 1))[:size]

    for number in range(70):
        client.set(f"string:{number}", blob([0, 1, 11, 44, 45, 200, 3000][number % 7]))
        client.set(f"number:{number}", generator.randrange(-(2**63), 2**63) >> number % 64)
    client.set("string:large", blob(300_000))
    client.set("string:expiring", "later", pxat=YEAR_2100_MS)
    client.setbit("bits", 100_000, 1)
    client.incrbyfloat("float", 0.1)
    client.incrbyfloat("float", 0.2)
    for size in (3, 100, 1500):
        fill_collections(client, size)
    client.pfadd("hll:dense", *range(5000))
    client.rpush("list:long", blob(20_000), b"", blob(9_000))
    for size in (1, 2, 40):
        client.rpush(f"list:payloads:{size}", *[blob(9_000) for _ in range(size)])
    client.execute_command("HPEXPIREAT", "hash:100", YEAR_2100_MS, "FIELDS", 2, "field 1", "field 2")
    client.zadd("zset:extremes", {"a": float("inf"), "b": float("-inf"), "c": 0.1})
    client.geoadd("places", (13.361389, 38.115556, "Palermo"))
    client.config_set("hash-max-listpack-entries", 64)
    if supports(client, "FCALL"):
        client.config_set("sentinel-master-names", "orders")
        client.script_load(SCRIPT)
        client.function_load(LIBRARY)
        client.execute_command(
            "ACL", "SETUSER", "app", "on", ">example", "~string:*", "%R~number:*", "&news", "+@read", "(+set ~own:*)"
        )
    if supports(client, "JSON.SET"):
        fill_version_7(client)
    if supports(client, "BF.ADD"):
        fill_version_8(client)
    for database in (1, 15):
        cluster[1].client(db=database).mset({f"db{database}:{number}": number for number in range(20)})
    # Grow the log until compaction has dropped the entries above, so that only state files hold their data.
    for _ in range(80):
        client.set("filler", b"." * 100_000)


def fill_collections(client, size):
    numbers = range(size)
    client.rpush(f"list:{size}", *[f"element {n}" if n % 3 else n for n in numbers])
    client.sadd(f"set:integers:{size}", *[n * 7 for n in numbers])
    client.sadd(f"set:strings:{size}", *[f"member {n}" for n in numbers])
    client.hset(f"hash:{size}", mapping={f"field {n}": f"value {n % 10}" for n in numbers})
    client.zadd(f"zset:{size}", {f"member {n}": n / 7 if n % 2 else -n for n in numbers})
    client.pfadd(f"hll:{size}", *[f"visitor {n}" for n in numbers])
    stream = f"stream:{size}"
    pipeline = client.pipeline(transaction=False)
    for n in range(1, size + 1):
        pipeline.xadd(stream, {"n": n, "text": "x" * (n % 50)}, id=f"{n}-{n % 4}")
    pipeline.execute()
    client.xdel(stream, "2-2")
    client.xgroup_create(stream, "group", id="0")
    client.xreadgroup("group", "alice", {stream: ">"}, count=2)
    client.xreadgroup("group", "bob", {stream: ">"}, count=1)
    client.xack(stream, "group", "1-1")


def fill_version_7(client):
    for size in (0, 3, 1500):
        items = [{"id": n, "price": n / 7, "name": f"café {n}", "tags": [None, True]} for n in range(size)]
        client.execute_command("JSON.SET", f"json:{size}", "$", json.dumps({"items": items}))
    client.execute_command("XADD", "stream:idempotent", "IDMP", "shop", "order-1", "*", "n", 1)
    client.execute_command("XNACK", "stream:100", "group", "FAIL", "IDS", 1, "3-3")


def fill_version_8(client):
    client.execute_command("BF.ADD", "filter:default", "item 0")
    # This one grows to several layers.
    client.execute_command("BF.RESERVE", "filter:scaled", 0.05, 20)
    client.execute_command("BF.MADD", "filter:scaled", *ITEMS[:300])
    client.execute_command("FT.CREATE books PREFIX 1 book: SCHEMA title TEXT genre TAG year NUMERIC SORTABLE")
    client.execute_command("FT.CREATE items ON JSON PREFIX 1 json: SCHEMA $.items[*].id AS id NUMERIC")
    client.execute_command("FT.ALIASADD", "library", "books")
    for n in range(12):
        client.hset(f"book:{n}", mapping={"title": f"Running water {n}", "genre": ("novel", "travel")[n % 2], "year": 1900 + n})
    # The hash tag keeps the stream in the shard of its keys, so no entry is still on its way when the data is recorded.
    client.execute_command("KV.CHANGES", "CREATE", "{order}changes", "PREFIX", "{order}:", "VALUES", "MAXLEN", 100)
    client.set("{order}:1", "paid")


def fill_log_tail(cluster):
    """Writes entries that stay in the log. A node replays them at startup and must get the same results."""
    client = cluster[1].client()
    client.incr("tail:counter")
    client.rpush("tail:jobs", *"abcdef")
    client.sadd("tail:set", *range(20))
    client.spop("tail:set", 5)
    client.xadd("tail:stream", {"a": 1})
    if supports(client, "FCALL"):
        client.pipeline().incr("tail:counter").spop("tail:set", 2).execute()
        client.eval(
            "redis.call('SET', KEYS[1], cjson.encode({math.random(1000), 1 / 3, redis.call('TIME')[1]}))", 1, "tail:script"
        )
        for _ in range(2):
            client.execute_command("KV.ONCE", "order-1", "INCRBY", "tail:counter", 10)
        client.blmove("tail:jobs", "tail:begun", 1, "RIGHT", "LEFT")
        client.publish("news", "hello")
    if supports(client, "JSON.SET"):
        client.execute_command("JSON.NUMINCRBY", "json:1500", "$.items[7].price", 0.1)
        client.execute_command("JSON.ARRAPPEND", "json:3", "$.items[*].tags", '"new"')
        client.execute_command("XADD", "stream:idempotent", "IDMP", "shop", "order-1", "*", "n", 2)
        client.execute_command("INCREX", "tail:counter", "BYINT", 5, "UBOUND", 100)
    if supports(client, "BF.ADD"):
        client.execute_command("BF.MADD", "filter:scaled", *ITEMS[300:400])
        client.execute_command("FT.ALTER books SCHEMA ADD author TAG")
        client.hset("book:2", "author", "anonymous")
        client.hset("{order}:2", mapping={"state": "new", "total": 7})


def read_value(client, key, kind):
    if kind == "string":
        return client.get(key)
    if kind == "list":
        return client.lrange(key, 0, -1)
    if kind == "set":
        return sorted(client.smembers(key))
    if kind == "hash":
        return sorted(client.hgetall(key).items())
    if kind == "zset":
        return client.zrange(key, 0, -1, withscores=True)
    if kind == "ReJSON-RL":
        return client.execute_command("JSON.GET", key)
    if kind == "MBbloom--":
        # The false positives show that the bits are the same.
        return [client.execute_command("BF.CARD", key), client.execute_command("BF.MEXISTS", key, *ITEMS)]
    groups = client.xinfo_groups(key)
    pending = [entry for group in groups for entry in client.xpending_range(key, group["name"], "-", "+", 10000)]
    info = client.xinfo_stream(key)
    return [
        [[identifier, list(fields.items())] for identifier, fields in client.xrange(key)],
        [[group["name"], group["last-delivered-id"], group["pending"]] for group in groups],
        [[entry["message_id"], entry["consumer"], entry["times_delivered"]] for entry in pending],
        [info[name] for name in ("length", "last-generated-id", "max-deleted-entry-id", "entries-added")],
    ]


def canonical(value):
    """The same text whether redis-py returns lists or tuples."""
    if isinstance(value, (list, tuple)):
        return "[" + ",".join(canonical(item) for item in value) + "]"
    return repr(value)


def summarize(node):
    """Returns {name: text} for what one node holds. Names that start with "native" are not part of an RDB file."""
    summary = {}
    for database in range(16):
        client = node.client(db=database)
        for key in client.scan_iter(count=1000):
            name = f"{database}/{key.decode()}"
            kind = client.type(key).decode()
            digest = hashlib.sha256(canonical(read_value(client, key, kind)).encode()).hexdigest()[:16]
            summary[f"key {name}"] = f"{kind} {digest} expires {client.pexpiretime(key)}"
            summary[f"native encoding {name}"] = client.object("encoding", key).decode()
    client = node.client(decode_responses=True)
    summary["native field expiry"] = canonical(
        client.execute_command("HPEXPIRETIME", "hash:100", "FIELDS", 3, "field 1", "field 2", "field 3")
    )
    summary["native hash limit"] = canonical(list(client.config_get("hash-max-listpack-entries").values()))
    if client.exists("tail:script"):
        summary["function"] = canonical(client.fcall("double", 0, 21))
        summary["native script cache"] = canonical(client.script_exists(hashlib.sha1(SCRIPT.encode()).hexdigest()))
        summary["native users"] = canonical(sorted(client.acl_list()))
        summary["native sentinel names"] = canonical(list(client.config_get("sentinel-master-names").values()))
    if node.ask("FT._LIST"):
        queries = [("library", "run @genre:{novel} @year:[1904 +inf]"), ("books", "@author:{anonymous}"), ("items", "@id:[7 7]")]
        for index, query in queries:
            summary[f"native search {index}"] = canonical(node.ask("FT.SEARCH", index, query, "NOCONTENT"))
        summary["native change rules"] = canonical(node.ask("KV.CHANGES", "LIST"))
    return summary


def differences(expected, found):
    """Returns {name: (expected text, found text)} for two summaries."""
    names = sorted(expected.keys() | found.keys())
    return {name: (expected.get(name), found.get(name)) for name in names if expected.get(name) != found.get(name)}
