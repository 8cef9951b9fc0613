"""Plain clients behind HAProxy, with the settings of docs/guides/failover.md."""
# Needs KV.ONCE
import csv, socket, subprocess, tempfile, threading

import redis

from tour import blocks, expect, failover, hang, store, until

with socket.create_server(("127.0.0.1", 0)) as free:
    port = free.getsockname()[1]
settings = tempfile.NamedTemporaryFile("w", suffix=".cfg")
directory = tempfile.TemporaryDirectory()
settings.write(f"global\n    stats socket {directory.name}/stats\n")
settings.write(blocks("failover.md", "haproxy")[0].replace(":6379", f":{port}"))
settings.flush()
PASSWORD = "only for this test"
store().config_set("requirepass", PASSWORD)
proxy = subprocess.Popen(["haproxy", "-f", settings.name], stderr=subprocess.DEVNULL)
counted, problems = [], []


def count(day, place):
    client = redis.Redis(port=port)
    try:
        for number in range(200):
            client.execute_command("KV.ONCE", f"{day}-{place}-{number}", "INCR", "count")
            counted.append(day)
    except redis.RedisError as problem:
        problems.append(repr(problem))


def checks():
    """The results of the last health check of each node."""
    with socket.socket(socket.AF_UNIX) as connection:
        if connection.connect_ex(f"{directory.name}/stats"):
            return []
        connection.sendall(b"show stat\n")
        return [row["check_status"] for row in csv.DictReader(connection.makefile()) if row["svname"].startswith("node")]


try:
    until("all nodes pass the check with a password", lambda: checks() == ["L7OK"] * 3, seconds=20)
    redis.Redis(port=port, password=PASSWORD).config_set("requirepass", "")
    for day, disturb in enumerate([hang, failover]):
        threads = [threading.Thread(target=count, args=[day, place]) for place in range(4)]
        for thread in threads:
            thread.start()
        until("some is counted", lambda: problems or counted.count(day) > 100)
        disturb()
        for thread in threads:
            thread.join()
finally:
    proxy.kill()
expect("problems", problems, [])
expect("the count", store().get("count"), "1600")
print("4 clients, 1600 increments")
