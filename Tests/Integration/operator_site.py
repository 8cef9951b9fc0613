"""The machines on which the tests follow the operator guides.

Each host is a network namespace with its own /etc/coracle and /var/lib/coracle under a temporary directory. Shell functions
stand in for apt-get, systemctl, scp and rsync; test_debian_package.py tests the real package and units.
"""

import contextlib
import json
import re
import threading
from concurrent.futures import ThreadPoolExecutor

from harness import block, shell, until
from redis.backoff import NoBackoff
from redis.retry import Retry

NODES = (1, 2, 3)
# Options for redis-py. Retries would hide a closed connection.
NO_RETRIES = {"socket_timeout": 30, "retry": Retry(NoBackoff(), 0)}
STAND_INS = r"""
apt-get() {
    mkdir -p /etc/coracle /var/lib/coracle
    test -e /etc/coracle/kvd.conf || echo 'data /var/lib/coracle' >/etc/coracle/kvd.conf
}
systemctl() {
    local unit=${!#} instance=
    case $unit in
    *.target) [ "$1" = disable ] || each_unit start $(sed -n 's/^Wants=//p' "$HOME/units/$unit"); return ;;
    *@\*) each_unit "$1" $(ls "$HOME" | sed -n 's/^pid\([0-9]\)/coracle@\1/p'); return ;;
    esac
    case $unit in *@*) instance=${unit#*@} ;; esac
    case $1 in
    start | enable)
        if [ -n "$instance" ] && [ -e "$HOME/pid$instance" ] && kill -0 "$(cat "$HOME/pid$instance")"; then return; fi
        kvd --config "/etc/coracle/${instance:-kvd}.conf" --segment-bytes 1mb >>"$HOME/kvd$instance.log" 2>&1 &
        echo $! >"$HOME/pid$instance" ;;
    stop | kill)
        pid=$(cat "$HOME/pid$instance")
        if [ "$1" = kill ]; then kill -KILL "$pid"; else kill "$pid"; fi
        while grep -qs '^State:.[^Z]' "/proc/$pid/status"; do sleep 0.05; done
        rm "$HOME/pid$instance" ;;
    restart) systemctl stop "$unit"; systemctl start "$unit" ;;
    reload) kill -HUP "$(cat "$HOME/pid$instance")" ;;
    esac
}
each_unit() {
    local name job jobs=
    for name in "${@:2}"; do systemctl "$1" "${name%.service}" & jobs="$jobs $!"; done
    for job in $jobs; do wait "$job"; done
}
runuser() { shift 3; "$@"; }
chown() { :; }
locally() { printf '%s\n' "$@" | sed -E "s|^root@\[?10\.0\.0\.(.)]?:($HOME)?|$WORK/host\1|"; }
scp() { cp $(locally "$@"); }
rsync() { cp -aT $(locally "$2" "$3"); }
"""
# On a host, the generated files go into its directory, and name its paths instead of the admin machine's.
HOST_STAND_INS = r"""
kvctl() {
    [ "$1 $2" = "machine configure" ] || { command kvctl "$@"; return; }
    command kvctl "$@" --into /etc/coracle --units "$HOME/units"
    sed -i "s|$WORK/admin/|$HOME/|; s|^data /var/|data $HOME/var/|" /etc/coracle/[0-9]*.conf
}
"""


class Site:
    """Six hosts and the admin machine, whose shell keeps the KVCTL variables that the guides export."""

    def __init__(self, new_network, work):
        self.network, self.work = new_network(6), work
        for name in ("admin", *(f"host{number}" for number in self.network.hosts)):
            (work / name).mkdir()
        (work / "admin/exports").touch()

    def _run(self, machine, script, **options):
        home = self.work / machine
        script = re.sub(r"/etc/coracle|/var/lib/coracle|/backups", lambda path: f"{home}{path[0]}", STAND_INS + script)
        return shell(re.sub(" -[og] coracle", "", script), cwd=home, env={"HOME": str(home), "WORK": str(self.work)}, **options)

    def admin(self, script, code=0):
        return self._run("admin", f". ./exports\n{script}\ndeclare -p | sed -n '/^declare -x KVCTL_/p' >exports", code=code)

    def host(self, number, script):
        script = f"{HOST_STAND_INS}N={number} NAME=db{number}\n" + script.replace("N=1\n", "")
        return self._run(f"host{number}", script, prefix=self.network.prefix(number))

    def each(self, script):
        for number in NODES:
            self.host(number, script)

    def kvctl(self, words, code=0):
        return self.admin(f"kvctl --server 10.0.0.1:7001 {words}", code).strip()

    def log(self, number, instance=""):
        return (self.work / f"host{number}/kvd{instance}.log").read_text()

    def secret(self, name):
        return (self.work / "admin" / name).read_text().strip()

    def wait_until_healthy(self, count=3, **waiting):
        def is_healthy():
            output = self.kvctl("status --json 2>/dev/null", code=None)
            nodes = json.loads(output)["nodes"] if output else []
            return [node.get("standing") for node in nodes if node["leader"] and node["lag"] == 0] == ["whole"] * count

        until(f"{count} nodes are healthy", is_healthy, **waiting)

    def set_up_cluster(self):
        """Three unsharded nodes, with the key `greeting`."""
        self.admin(block("operations.md", "Set up the cluster"))
        self.admin("for N in 1 2 3; do scp cluster-id password peer-secret root@10.0.0.$N:; done")
        self.each(block("operations.md", "Set up the cluster", 1))
        check = block("operations.md", "Set up the cluster", 2)
        self.admin(check.splitlines()[0])
        self.wait_until_healthy()
        self.admin(check)
        assert self.kvctl("set greeting hello") == "OK"


@contextlib.contextmanager
def repeating(action):
    """Calls `action` with 1, 2, 3 and so on, during the block and twice more. It must never fail."""
    has_ended = threading.Event()

    def repeat():
        number = 1
        while not has_ended.wait(0.01):
            action(number)
            number += 1
        action(number)
        action(number + 1)

    with ThreadPoolExecutor() as pool:
        repeater = pool.submit(repeat)
        try:
            yield
        finally:
            has_ended.set()
        repeater.result()


def counting(client, keys):
    """Increments the keys during a block. The client must see every number once, and no error."""

    def count(number):
        replies = [client.incr(key) for key in keys]
        assert replies == [number] * len(keys), f"{replies} in round {number}"

    client.delete(*keys)
    return repeating(count)
