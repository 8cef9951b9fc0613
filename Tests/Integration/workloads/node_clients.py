"""Clients that each stay with one node, and may lose their connection only when the test stops that node."""

import contextlib
import threading
from concurrent.futures import ThreadPoolExecutor

from harness import until


@contextlib.contextmanager
def in_background(*functions):
    """Runs each function on a thread. Its argument is an Event that is set at the end of the block. Its exception is raised."""
    stopping = threading.Event()
    with ThreadPoolExecutor(len(functions)) as threads:
        futures = [threads.submit(function, stopping) for function in functions]
        try:
            yield
        finally:
            stopping.set()
            for future in futures:
                future.result()


class NodeClient:
    """A subclass has `step(connection)`, which sends one command and records its outcome."""

    def __init__(self, node):
        self.node, self.steps, self.violations = node, 0, []

    def run(self, stopping):
        serving = None
        while not stopping.is_set():
            try:
                process = self.node.process
                with self.node.connect() as connection:
                    # The port of a killed process briefly accepts connections. With this PING, a kill costs at most one command.
                    if connection.refusal("PING").startswith("LOADING this node is loading"):
                        # The node closes the connection when it has loaded its data.
                        connection.read_to_end()
                        continue
                    serving = process
                    while not stopping.is_set():
                        self.step(connection)
                        self.steps += 1
            except OSError as error:
                self.failed(error, self.node.is_exit_expected or not serving or serving.returncode is not None)
                stopping.wait(0.002)

    def failed(self, error, is_stopped):
        # A killed node closes its connections and a starting node answers, so nothing excuses a timeout.
        if isinstance(error, TimeoutError) or not is_stopped:
            self.violations.append(f"{self.node} is running, but its client got {error!r}")


def wait_for_progress(clients, steps=100):
    goal = sum(client.steps for client in clients) + steps
    until(f"{steps} more commands are answered", lambda: sum(client.steps for client in clients) >= goal, every=0.005)
