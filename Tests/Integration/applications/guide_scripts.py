"""The examples of docs/guides/scripts.md, as they stand there, used by several threads at once."""
# Needs EVALSHA FCALL
import threading

from tour import blocks, examples, expect, failover, hang, store, until

example = examples("scripts.md")
client = store()
for library in blocks("scripts.md", "lua"):
    client.function_load(library, replace=True)

client.mset({"number": 0, "stock:chair": 100, "stock:table": 30})
asked, bought, problems = [], [], []


def customer():
    try:
        for _ in range(25):
            asked.append(example["allow"]("ada", 20, 3600))
            example["update"]("number", lambda before: int(before) + 1)
            bought.append(example["buy"](chair=2, table=1))
    except Exception as problem:
        problems.append(repr(problem))


for disturb in (hang, failover):
    before = len(bought)
    threads = [threading.Thread(target=customer) for _ in range(4)]
    for thread in threads:
        thread.start()
    until("the first have bought", lambda: problems or len(bought) > before + 10)
    disturb()
    for thread in threads:
        thread.join()
expect("problems", problems, [])
expect("let through", (len(asked), sum(asked)), (200, 20))
expect("number", client.get("number"), "200")
expect("sold, and what is left", (sum(bought), client.fcall_ro("left", 1, "stock:chair"), client.get("stock:table")), (30, 40, "0"))

# The window is over for who asked first.
expect("two in a second", [example["allow"]("eve", 2, 1) for _ in range(3)], [True, True, False])
until("eve may ask again", lambda: example["allow"]("eve", 2, 1), seconds=5)
print("a rate limiter, a compare-and-set and a library of functions")
