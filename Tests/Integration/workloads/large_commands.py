"""Pipelines of every data command, generated from COMMAND DOCS, with large values and keys in three shards."""

import random

from harness import TAGS, Node

Word = bytes | str | int
# The groups of COMMAND DOCS that have keys of a type of their own.
TYPES: list[str] = ["string", "bitmap", "hyperloglog", "list", "set", "sorted-set", "hash", "stream", "geo"]
PIPELINE_BYTES_MAX: int = 6 << 20
SIZES: list[int] = [1, 1, 1, 1000, 20_000, 300_000, 1 << 20, 3 << 20]
# Just below cross-shard-max-bytes, and near the largest command that a node of 256 MiB takes.
RARE_SIZES: list[int] = [7 << 20, 24 << 20]
SCRIPTS: list[str] = [
    "return redis.call('DUMP', KEYS[1])",
    "local v = redis.call('DUMP', KEYS[1]) redis.call('DEL', KEYS[2]) return {v, v, v, v}",
    "return redis.call('RESTORE', KEYS[2], 0, redis.call('DUMP', KEYS[1]), 'REPLACE')",
    "for i = 1, 20 do redis.call('PUBLISH', 'channel', ARGV[1]) end",
]


def fields(pairs: list) -> dict:
    return dict(zip(pairs[::2], pairs[1::2], strict=True))


class Generator:
    def __init__(self, documents: dict[str, dict], seed: str) -> None:
        self.documents, self.random = documents, random.Random(seed)

    def key(self, group: str) -> str:
        group = group if group in TYPES else self.random.choice(TYPES)
        return f"{{{self.random.choice(TAGS)}}}{group}:{self.random.choice([0, 0, 0, 1, 2, self.random.randrange(200)])}"

    def value(self) -> bytes:
        size = self.random.choice(SIZES if self.random.random() < 0.98 else RARE_SIZES)
        return b"%d" % self.random.randrange(50) + b"x" * (size - 1)

    def words(self, argument: dict, group: str) -> list[Word]:
        flags, kind, name = argument.get("flags", []), argument["type"], argument["name"]
        if "optional" in flags and self.random.random() < 0.6:
            return []
        inner = [fields(one) for one in argument.get("arguments", [])]
        words: list[Word] = [argument["token"]] if "token" in argument else []
        # Two of each repeated argument, which is what counts such as numkeys say.
        for _ in range(2 if "multiple" in flags else 1):
            if kind in ("oneof", "block"):
                words += [
                    word for one in ([self.random.choice(inner)] if kind == "oneof" else inner) for word in self.words(one, group)
                ]
            elif kind != "pure-token":
                words.append(self.word(kind, name, group))
        return words

    def word(self, kind: str, name: str, group: str) -> Word:
        if kind == "key":
            return self.key(group)
        if name.startswith("num"):
            return 2
        if name in ("timeout", "milliseconds") and group != "string":
            return 0.05 if kind == "double" else 50
        if kind in ("integer", "double", "unix-time"):
            return self.random.choice([0, 0, 1, -1, -1, 30, 10_000, 5_000_000])
        named = {
            "pattern": ["*"],
            "group": ["g0", "g1"],
            "consumer": ["c"],
            "id": ["0", ">", "$"],
            "start": ["-"],
            "end": ["+"],
            "min": ["-inf", "-"],
            "max": ["+inf", "+"],
            "channel": ["channel"],
            "field": ["f0", "f1"],
            "min-idle-time": ["0"],
        }
        return self.random.choice(named[name]) if name in named else self.value()

    def filling(self) -> list[Word]:
        """Random arguments mostly remove data or fail."""
        value, field = self.value(), f"f{self.random.randrange(30)}"
        return self.random.choice(
            [
                ["SET", self.key("string"), value],
                ["APPEND", self.key("string"), value],
                ["RPUSH", self.key("list"), value],
                ["SADD", self.key("set"), field.encode() + value],
                ["ZADD", self.key("sorted-set"), 1, field.encode() + value],
                ["HSET", self.key("hash"), field, value],
                ["XADD", self.key("stream"), "*", "f", value],
                ["XGROUP", "CREATE", self.key("stream"), self.random.choice(["g0", "g1"]), 0, "MKSTREAM"],
                ["EVAL", self.random.choice(SCRIPTS), 2, self.key("any"), self.key("any"), value],
                ["BGSAVE"],
            ]
        )

    def command(self) -> list[Word]:
        if self.random.random() < 0.4:
            return self.filling()
        name = self.random.choice(sorted(self.documents))
        document = self.documents[name]
        arguments = [fields(one) for one in document.get("arguments", [])]
        return [*name.split("|"), *(word for argument in arguments for word in self.words(argument, document["group"]))]

    def pipeline(self) -> list[list[Word]]:
        """Either one command many times, so that large replies add up, or different ones."""
        count, repeated = self.random.choice([1, 16, 100]), self.command() if self.random.random() < 0.5 else None
        commands, size = [], 0
        while len(commands) < count and size < PIPELINE_BYTES_MAX:
            commands.append(repeated or self.command())
            size += sum(len(word) for word in commands[-1] if isinstance(word, bytes))
        wrapping = self.random.random()
        if wrapping < 0.15:
            return [["MULTI"], *commands, ["EXEC"]]
        return [["KV.ONCE", self.random.getrandbits(64), *words] for words in commands] if wrapping < 0.2 else commands


def data_commands(node: Node) -> dict[str, dict]:
    documents = {name: fields(document) for name, document in fields(node.ask("COMMAND", "DOCS")).items()}
    for document in list(documents.values()):
        documents |= {name: fields(inner) for name, inner in fields(document.get("subcommands", [])).items()}
    return {
        name: document
        for name, document in documents.items()
        if document["group"] in [*TYPES, "generic"]
        and "subcommands" not in document
        and name not in ("wait", "waitaof", "migrate")
    }
