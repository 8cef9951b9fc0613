"""The ways in which a leader goes. Each takes the servers and a function to call at the moment of the fault, and returns when all nodes are well again."""
import signal, time

from servers import until

STOPPED = CUT_OFF = 10


def gone(servers, happened, number):
    victim = servers.leader()
    happened(victim)
    servers.signal(victim, number)
    servers.ended(victim)
    servers.leader(other_than=victim)
    time.sleep(1)
    servers.start(victim)
    servers.whole()


def killed(servers, happened):
    gone(servers, happened, signal.SIGKILL)


def terminated(servers, happened):
    gone(servers, happened, signal.SIGTERM)


def away(servers, happened, seconds, leave, come_back):
    """The node is back after that time, and not before another one leads."""
    victim = servers.leader()
    happened(victim)
    begun = time.monotonic()
    leave(victim)
    servers.leader(other_than=victim)
    time.sleep(max(0, begun + seconds - time.monotonic()))
    come_back(victim)
    servers.whole()


def stopped(servers, happened):
    away(servers, happened, STOPPED, lambda node: servers.signal(node, signal.SIGSTOP), lambda node: servers.signal(node, signal.SIGCONT))


def isolated(servers, happened):
    away(servers, happened, CUT_OFF, servers.hosts.cut, servers.hosts.join)


def transferred(servers, happened):
    """Nobody's node goes away."""
    before = servers.leader()
    happened(None)
    servers.transfer()
    until("leadership is handed on", lambda: servers.leader() != before)
    servers.whole()


def installed(node, directory):
    """A node ends, and starts with the release in a directory."""
    def fault(servers, happened):
        happened(node)
        servers.signal(node, signal.SIGTERM)
        servers.ended(node)
        servers.installed[node] = directory
        servers.leader(other_than=node)
        servers.start(node)
        servers.whole()
    return fault


def upgrades(old, new):
    """One node after the other, and the first one once back while there is a way back."""
    return {
        "node 1 gets the new release": installed(1, new), "node 1 is set back": installed(1, old), "node 1 gets it again": installed(1, new),
        "node 2 gets it": installed(2, new), "node 3 gets it": installed(3, new)}


def nothing(servers, happened):
    """For planted losses, which must show as they are, and for stalls to compare with."""
    happened(None)


ALL = {
    "SIGKILL": killed,
    f"SIGSTOP for {STOPPED} s": stopped,
    "SIGTERM": terminated,
    "planned transfer": transferred,
    "isolated leader": isolated,
}
