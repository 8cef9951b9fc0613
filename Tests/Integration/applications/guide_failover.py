"""The examples of docs/guides/failover.md and subscriptions.md, unmodified, run by several threads at once."""
# Needs BLMOVE MULTI WATCH KV.ONCE CL.THROTTLE
import socket, sys, threading

from tour import examples, expect, failover, hang, store, until

example = examples("failover.md") | examples("subscriptions.md")
done, refused, tokens, mails, problems = [], [], [], [], []
# The mailer reports when it gives up a connection, so that a message can be published exactly then.
mailer_disconnected, subscribe = threading.Event(), example["subscribe"]
subscribe.__globals__["subscribe"] = lambda *channels, **options: subscribe(*channels, **{"on_disconnect": mailer_disconnected.set, **options})


def producer(day):
    for job in range(100):
        example["enqueue"](f"{day}-{job}")


def worker(day, name):
    while len(done) < 100 * day:
        example["work"](name, done.append)


def customer(day, first):
    for request in range(first, 50, 4):
        for _ in range(2):
            example["count"]("ada", f"request-{day}-{request}", 3)
            example["transfer"](f"move-{day}-{request}", 1, "purse:ada", "purse:bob")
            try:
                example["charge"]("ada", f"request-{day}-{request}", 7)
            except PermissionError:
                refused.append(request)


def holder(day):
    for _ in range(10):
        token = until("the lock is free", lambda: example["acquire"]("report", 60))
        tokens.append(token)
        example["release"]("report", token)


def publisher(day):
    for number in range(100):
        example["store"].publish("mails", f"{day}-{number}")


def guarded(run, *arguments):
    try:
        run(*arguments)
    except BaseException as problem:
        problems.append(repr(problem))


def work(day, disturb):
    threads = [threading.Thread(target=guarded, args=[run, day]) for run in (producer, publisher, holder, holder)]
    threads += [threading.Thread(target=guarded, args=[worker, day, f"worker{number}"]) for number in range(3)]
    threads += [threading.Thread(target=guarded, args=[customer, day, number]) for number in range(4)]
    for thread in threads:
        thread.start()
    until("some work is done", lambda: problems or len(done) > 100 * day - 80)
    disturb()
    for thread in threads:
        thread.join()


example["store"].mset({"credit:ada": 500, "purse:ada": 100})
threading.Thread(target=guarded, args=[example["mailer"], "mailer-1", lambda *mail: mails.append(mail)], daemon=True).start()
until("the subscriber is there", lambda: example["store"].pubsub_numsub("mails") == [("mails", 1)])
work(1, hang)
# The node that hung is there again by then, and has done what it was told before.
work(2, failover)

client = store()
expect("problems", problems, [])
expect("jobs", sorted(done), sorted(f"{day}-{job}" for day in (1, 2) for job in range(100)))
expect("units", client.hget("usage", "ada"), "300")
expect("purses", client.mget("purse:ada", "purse:bob"), ["0", "100"])
# 71 times 7 is 497; who asks again for what was refused is refused again.
expect("credit left, requests on the bill, refusals", (client.get("credit:ada"), client.hlen("bill:ada"), len(refused)), ("3", 71, 58))
expect("each holder has a number of its own, and the lock is free", (sorted(tokens), client.exists("lock:report")), (list(range(1, 41)), 0))
until("the mails are there", lambda: len(set(mails)) >= 200, seconds=20)
expect("mails", set(mails), {("mails", f"{day}-{number}") for day in (1, 2) for number in range(100)})

client.rpush("jobs:worker9", "begun")
example["requeue"]("worker9")
example["work"]("worker1", done.append)
expect("what a worker had begun that never returns", done[-1], "begun")
expect("logins", [example["may_log_in"]("eve") for _ in range(7)], [True] * 5 + [False] * 2)

file = {}
first = example["acquire"]("page", 1)
expect("the lock is taken", example["acquire"]("page", 1), None)
second = until("the lock is free again", lambda: example["acquire"]("page", 1))
example["write"](file, "new", second)
try:
    example["write"](file, "old", first)
    sys.exit("a holder whose time was over could write")
except PermissionError:
    expect("the file", file["text"], "new")

loads = []
expect("profile", [example["profile"]("ada", lambda user: loads.append(user) or "first") for _ in range(3)], ["first"] * 3)
client.set("profile:ada", "second")
until("the cache is told", lambda: example["profile"]("ada", str) == "second", seconds=5)
expect("loads", loads, ["ada"])

# A script makes all nodes answer BUSY. At the default limit it would end by itself after about as many seconds as that takes.
instructions = client.config_get("script-max-instructions")["script-max-instructions"]
client.config_set("script-max-instructions", 100 * int(instructions))
with socket.create_connection(("127.0.0.1", int(sys.argv[1]))) as endless:
    mailer_disconnected.clear()
    endless.sendall(b'EVAL "while true do end" 0\r\n')
    until("the cache knows that it is not told", lambda: not example["tracking"].is_set(), seconds=20)
    until("the subscriber gets BUSY", mailer_disconnected.is_set, seconds=20)
    client.script_kill()
client.publish("mails", "late")
client.set("profile:ada", "third")
client.config_set("script-max-instructions", instructions)
until("the subscriber goes on", lambda: ("mails", "late") in mails, seconds=20)
until("the cache goes on", lambda: example["tracking"].is_set() and example["profile"]("ada", str) == "third", seconds=20)


def refuse(listener, error):
    """A node that answers everything with an error."""
    while True:
        with listener.accept()[0] as connection:
            while data := connection.recv(4096):
                connection.sendall(error * data.count(b"*"))


for error in (b"-DISKFULL this node's disk is full\r\n", b"-LOADING not yet\r\n", b"-CLUSTERDOWN no leader is known\r\n"):
    listener = socket.create_server(("127.0.0.1", 0))
    threading.Thread(target=guarded, args=[refuse, listener, error], daemon=True).start()
    sys.modules["store"].nodes = iter([listener.getsockname()] + [("127.0.0.1", int(sys.argv[1]))] * 9)
    expect(f"the next node after {error}", example["connect"](protocol=2).get("profile:ada"), "third")
print("a queue, a counter, a bill, a lock, a subscriber and a cache")
