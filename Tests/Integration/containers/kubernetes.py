"""A real Kubernetes control plane in the test's private network, with a stand-in for the kubelets. It works in the current directory."""

import contextlib
import functools
import http.client
import json
import os
import secrets
import shutil
import ssl
import threading
from pathlib import Path

from harness import ROOT, Process, require, shell, until
from harness.guides import PATH

from .engine import GATEWAY
from .kubelet import Kubelet

TOOLS = ROOT / ".build/kubernetes/bin"
MACHINES = {"a1": "a", "a2": "a", "a3": "a", "b1": "b", "c1": "c"}
CONTROLLERS = """statefulset,deployment,replicaset,job,endpointslice,garbagecollector,serviceaccount,\
persistentvolume-binder,pvc-protection"""

# The API server passes these two commands on to a kubelet. Here they use the files that `Kubelet` writes.
KUBECTL = """#!/bin/sh
case " $* " in *" exec "* | *" logs "*) ;; *) exec {kubectl} "$@" ;; esac
container=default
while [ $# -gt 0 ]; do
    case $1 in
    -n | --namespace) shift ;;
    --container) container=$2; shift ;;
    exec | logs) command=$1 ;;
    --stdin) has_input=yes ;;
    --) shift; break ;;
    *) pod=$1 ;;
    esac
    shift
done
[ $command = exec ] || exec cat "{directory}/$pod.$container.log"
[ -n "$has_input" ] || exec </dev/null
exec sh "{directory}/launchers/$pod.$container" "$@"
"""


def tool(name):
    return shutil.which(name, path=TOOLS) or require(name)


def tool_environment(directory, kubectl=KUBECTL):
    """For `shell`. With their own home and configuration, helm and kubectl can't reach another cluster."""
    directory = Path(directory).absolute()
    (directory / "bin").mkdir()
    (directory / "bin/helm").symlink_to(tool("helm"))
    (directory / "bin/kubectl").write_text(kubectl.format(kubectl=tool("kubectl"), directory=directory))
    (directory / "bin/kubectl").chmod(0o755)
    unset = {name: "" for name in os.environ if name.startswith(("HELM_", "KUBERNETES_", "XDG_"))}
    return unset | {"HOME": str(directory), "KUBECONFIG": str(directory / "kubeconfig"), "PATH": f"{directory}/bin:{PATH}"}


class API:
    def __init__(self, token):
        self.headers = {"Authorization": f"Bearer {token}"}
        self.context = ssl.create_default_context(cafile="control/apiserver.crt")

    def open(self, method, path, body=None):
        connection = http.client.HTTPSConnection(GATEWAY, 6443, context=self.context)
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        connection.request(method, path, body and json.dumps(body), self.headers | {"Content-Type": kind, "Connection": "close"})
        return connection.getresponse()

    def ask(self, method, path, body=None):
        """Returns None if the object is gone."""
        with self.open(method, path, body) as response:
            reply = json.load(response)
        if response.status in (404, 409):
            return None
        assert response.status < 300, reply
        return reply

    def watch(self, path, changed=lambda _: None):
        """Returns a dictionary of the objects by name, which stays current."""
        objects, response = {}, self.open("GET", f"{path}?watch=true&resourceVersion=0&timeoutSeconds=86400")

        def follow():
            with response, contextlib.suppress(OSError, http.client.HTTPException):
                for event in map(json.loads, response):
                    assert event["type"] != "ERROR", event
                    name = event["object"]["metadata"]["name"]
                    if event["type"] == "DELETED":
                        del objects[name]
                    else:
                        objects[name] = event["object"]
                        changed(event["object"])

        threading.Thread(target=follow, daemon=True).start()
        return objects


class ControlPlane:
    """etcd, the API server, the controllers and the scheduler. `environment` comes from `tool_environment`."""

    def __init__(self, environment, cleanup):
        token = secrets.token_hex(16)
        self.shell = functools.partial(shell, env=environment | {"IMAGE": "coracle:test"})
        self.shell(f"""mkdir control; cd control; echo {token},admin,admin,system:masters >tokens
            openssl ecparam -name prime256v1 -genkey -noout -out accounts.key""")
        kubeconfig = {
            "clusters": [
                {
                    "name": "test",
                    "cluster": {"server": f"https://{GATEWAY}:6443", "certificate-authority": "control/apiserver.crt"},
                }
            ],
            "users": [{"name": "test", "user": {"token": token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        Path("kubeconfig").touch(0o600)
        Path("kubeconfig").write_text(json.dumps({"apiVersion": "v1", "kind": "Config"} | kubeconfig))

        def start(name, options):
            cleanup.enter_context(Process(tool(name), *options.split(), log=f"{name}.log", env=environment | {"GOGC": "400"}))

        start("etcd", "--data-dir control/etcd --unsafe-no-fsync")
        # The watch cache needs a newer etcd than some distributions have.
        start(
            "kube-apiserver",
            f"""--etcd-servers http://127.0.0.1:2379 --bind-address {GATEWAY} --advertise-address {GATEWAY} --cert-dir control
            --endpoint-reconciler-type none --token-auth-file control/tokens --service-cluster-ip-range 10.96.0.0/16
            --watch-cache=false --feature-gates PodTopologyLabelsAdmission=true --kubelet-preferred-address-types InternalIP
            --service-account-issuer test --service-account-key-file control/accounts.key --enable-priority-and-fairness=false
            --service-account-signing-key-file control/accounts.key --disable-admission-plugins TaintNodesByCondition""",
        )
        self.api = until("the API server has a certificate", lambda: API(token), seconds=180, every=0.2)
        until("the API server is ready", lambda: self.api.open("GET", "/readyz").read() == b"ok", seconds=180, every=0.5)
        common = "--kubeconfig kubeconfig --leader-elect=false --secure-port 0"
        start("kube-controller-manager", f"{common} --controllers {CONTROLLERS}")
        start("kube-scheduler", common)
        default = {"storageclass.kubernetes.io/is-default-class": "true"}
        storage = {"provisioner": "kubernetes.io/no-provisioner", "volumeBindingMode": "WaitForFirstConsumer"}
        self.create("/apis/storage.k8s.io/v1/storageclasses", {"name": "local", "annotations": default}, **storage)

    def create(self, path, metadata, **fields):
        assert self.api.ask("POST", path, {"metadata": metadata, **fields})

    def define(self, group, kind):
        """Lets the API server store a custom resource, without checking its fields."""
        schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
        names = {"kind": kind, "plural": f"{kind.lower()}s"}
        versions = [{"name": "v1", "served": True, "storage": True, "schema": schema}]
        spec = {"group": group, "scope": "Namespaced", "names": names, "versions": versions}
        self.create("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", {"name": f"{names['plural']}.{group}"}, spec=spec)

    def add_volume(self, name, machine, local):
        here = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [machine]}]}
        volume = {
            "storageClassName": "local",
            "capacity": {"storage": "100Gi"},
            "accessModes": ["ReadWriteOnce"],
            "local": local,
            "nodeAffinity": {"required": {"nodeSelectorTerms": [here]}},
        }
        self.create("/api/v1/persistentvolumes", {"name": name}, spec=volume)

    def endpoints(self, service, port):
        """The addresses to which a service's port leads, by pod."""
        ports = self.api.ask("GET", f"/api/v1/namespaces/coracle/services/{service}")["spec"]["ports"]
        name = next(one["name"] for one in ports if one["port"] == port)
        path = f"/apis/discovery.k8s.io/v1/namespaces/coracle/endpointslices?labelSelector=kubernetes.io/service-name={service}"
        return {
            endpoint["targetRef"]["name"]: (endpoint["addresses"][0], target["port"])
            for part in self.api.ask("GET", path)["items"]
            for endpoint in part["endpoints"] or []
            for target in part["ports"]
            if target["name"] == name and endpoint["conditions"]["ready"]
        }


class Kubernetes(ControlPlane):
    """Five machines in three zones, with local volumes. Pods run only in the namespace `coracle`."""

    def __init__(self, engine, cleanup):
        super().__init__(tool_environment("."), cleanup)
        self.engine = engine
        self.add_machines()
        self.kubelet = cleanup.enter_context(contextlib.closing(Kubelet(engine, self.api)))

    def add_machines(self):
        for machine, zone in MACHINES.items():
            labels = {"kubernetes.io/hostname": machine, "topology.kubernetes.io/zone": zone}
            # The machines of zone a are the largest, so the scheduler would prefer them.
            capacity = {"cpu": "64", "memory": "256Gi"} if zone == "a" else {"cpu": "8", "memory": "32Gi"}
            self.create("/api/v1/nodes", {"name": machine, "labels": labels}, status={"capacity": capacity | {"pods": "100"}})
            for name in (f"{machine}-{number}" for number in range(5)):
                self.add_volume(name, machine, {"path": os.path.abspath(f"volumes/{name}")})
