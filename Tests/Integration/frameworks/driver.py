"""What the programs of test_application_growth.py share. Each takes the role `producer` or `worker`, and the port in PORT.

producer   For each number on its input, it submits that job and prints `ok`. For `unfinished`, it prints how many jobs the
           library still has, including those that it would deliver again. A cache does a round of checked writes and reads instead.
worker     It runs the library's own worker. A job sends its number to the socket `jobs`, and ends when the test closes the connection.
"""

import asyncio
import os
import socket
import sys

PORT = int(os.environ["PORT"])
URL = f"redis://127.0.0.1:{PORT}/0"
# How many earlier jobs wait in a queue. A cache reads the value that it stored so many rounds ago.
BACKLOG = int(os.environ["BACKLOG"])
PAYLOAD = "x" * 1000


def perform(number, payload):
    assert payload == PAYLOAD
    with socket.socket(socket.AF_UNIX) as connection:
        connection.connect("jobs")
        connection.sendall(b"%d\n" % number)
        connection.recv(1)


async def perform_async(number, payload):
    assert payload == PAYLOAD
    reader, writer = await asyncio.open_unix_connection("jobs")
    writer.write(b"%d\n" % number)
    await reader.read()
    writer.close()


def main(submit, unfinished=lambda: 0, work=None):
    """The functions may be asynchronous."""
    loop = asyncio.new_event_loop()

    def finish(result):
        return loop.run_until_complete(result) if asyncio.iscoroutine(result) else result

    if sys.argv[1] == "worker":
        finish(work())
        return
    for line in sys.stdin:
        if line.strip() == "unfinished":
            print(finish(unfinished()), flush=True)
        else:
            finish(submit(int(line)))
            print("ok", flush=True)
