"""The clients of one host: `Clients` starts this program there and tells it, a line of JSON each, when to begin taking, to go on with putting, and to stop either."""
import json, sys, threading, time, traceback

from . import subscribers
from . import workloads
from .clients import Library, Refused, Small, Unknown

now = time.monotonic


class Host:
    def __init__(self, setup):
        self.setup, self.host, self.clients = setup, setup["host"], {}
        self.workloads = [workload for workload in workloads.ALL if workload.name in setup["workloads"]]

    def client(self, kind, workload, role):
        """The same connection for every round."""
        key = kind, workload.name, role
        if key not in self.clients:
            name = f"{kind}:{workload.__name__}:{role}@{self.host}"
            sort = Library if kind == "redis-py" or self.setup["sentinels"] else Small
            self.clients[key] = sort(self.setup, self.host, name)
            self.clients[key].name = name
        self.clients[key].go_home()
        return self.clients[key]

    def begin(self, round):
        self.stop_putting, self.stop_taking = threading.Event(), threading.Event()
        self.putters, self.takers, self.errors = [], [], []
        self.history = {workload.name: {"puts": [], "takes": [], "subscriptions": []} for workload in self.workloads}
        ready = []
        for sort in self.workloads:
            workload = sort(round)
            for kind in ("redis-py", "small"):
                for role in sort.takers:
                    ready.append(threading.Event())
                    self.start(self.takers, self.take, workload, self.client(kind, sort, role), role, ready[-1])
        for event in ready:
            event.wait(20)
        self.round = round

    def go(self):
        for sort in self.workloads:
            for kind in ("redis-py", "small"):
                self.start(self.putters, self.put, sort(self.round), self.client(kind, sort, "put"))

    def start(self, threads, run, *arguments):
        def guarded():
            try:
                run(*arguments)
            except Exception:
                self.errors.append(traceback.format_exc())
        threads.append(threading.Thread(target=guarded, daemon=True))
        threads[-1].start()

    def put(self, workload, client):
        puts, number, due = self.history[workload.name]["puts"], 0, now()
        while not self.stop_putting.is_set():
            number += 1
            id, begun, outcome, value = f"{client.name}-{number}", now(), "acknowledged", None
            try:
                value = workload.put(client, id)
            except Refused as error:
                outcome, value = "refused", str(error)
            except Unknown as error:
                outcome, value = "unknown", str(error)
            except Exception as error:
                outcome, value = "error", f"{type(error).__name__}: {error}"
            puts.append([client.name, id, outcome, client.sends, begun, now(), value])
            due = max(due + 1 / self.setup["rate"], now())
            if outcome != "acknowledged":
                due = now() + 0.1
            time.sleep(max(0, due - now()))

    def take(self, workload, client, role, ready):
        history = self.history[workload.name]
        if isinstance(workload, workloads.Messages):
            times = []

            def since():
                times.append(now())
                ready.set()
            subscribers.listen(self.stop_taking, client, role, workload.subject(role), since,
                               lambda id: history["takes"].append([client.name, id, now(), len(times), False]))
            history["subscriptions"].append([client.name, times, now()])
            return
        seen = set()

        def taken(id, connection=1):
            seen.add(id)
            history["takes"].append([client.name, id, now(), connection, client.numbers])
        ready.set()
        workloads.take_until(self.stop_taking, workload, client, taken, seen)


def main():
    host = Host(json.loads(sys.stdin.readline()))
    for line in sys.stdin:
        message = json.loads(line)
        if "begin" in message:
            host.begin(message["begin"])
        elif "go" in message:
            host.go()
        elif "stop" in message:
            host.stop_putting.set()
            for thread in host.putters:
                thread.join()
        else:
            host.stop_taking.set()
            for thread in host.takers:
                thread.join()
            with open(message["end"], "w", encoding="utf-8") as file:
                json.dump({"workloads": host.history, "errors": host.errors}, file)
        print("done", flush=True)


main()
