"""A stand-in for the kubelets and the cluster's DNS, on top of `Engine`. It works in the current directory.

It ignores images, user ids, resource limits and network policies.
"""

import base64
import contextlib
import datetime
import http.client
import os
import re
import ssl
import threading
import time
from pathlib import Path

NAMESPACE = "/api/v1/namespaces/coracle"


def expand(text, environment):
    """Kubernetes replaces $(NAME) if that variable exists, and $$ with $."""
    return re.sub(r"\$\$|\$\((\w+)\)", lambda match: environment.get(match[1], match[0]) if match[1] else "$", text)


def fetch(address, path, context=None, server_name=None):
    """Returns the status and the body. By default, like the kubelet, it verifies no certificate and presents none."""
    if not context:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    with contextlib.closing(http.client.HTTPConnection(*address, timeout=5)) as connection:
        try:
            connection.connect()
            connection.sock = context.wrap_socket(connection.sock, server_hostname=server_name)
            connection.request("GET", path)
            response = connection.getresponse()
            return response.status, response.read().decode()
        except (OSError, http.client.HTTPException) as error:
            return None, str(error)


class Kubelet:
    def __init__(self, engine, api):
        self.engine, self.api, self.is_closed = engine, api, threading.Event()
        # The newest pod of each name, and all that have ever run.
        self.pods, self.history = {}, []
        self.publishes_names = True
        # The names of pods that keep running after their deletion, as on an unreachable machine.
        self.unreachable = set()
        os.mkdir("launchers")
        self.secrets, self.config_maps = api.watch(f"{NAMESPACE}/secrets"), api.watch(f"{NAMESPACE}/configmaps")
        api.watch(f"{NAMESPACE}/pods", self.changed)

    def close(self):
        self.is_closed.set()
        for pod in self.history:
            pod.join()

    def changed(self, pod):
        known = self.pods.get(pod["metadata"]["name"])
        if known and known.object["metadata"]["uid"] == pod["metadata"]["uid"]:
            known.object = pod
        elif "nodeName" in pod["spec"] and not self.is_closed.is_set():
            new = self.pods[pod["metadata"]["name"]] = Pod(self, pod)
            new.start()
            self.history.append(new)

    def secret(self, name):
        return {key: base64.b64decode(value) for key, value in self.secrets[name].get("data", {}).items()}

    def claim(self, name):
        """The directory of a volume claim."""
        return Path("volumes", self.api.ask("GET", f"{NAMESPACE}/persistentvolumeclaims/{name}")["spec"]["volumeName"])


class Pod(threading.Thread):
    def __init__(self, kubelet, pod):
        super().__init__(daemon=True, name=pod["metadata"]["name"])
        self.kubelet, self.object, self.spec, self.path = kubelet, pod, pod["spec"], f"{NAMESPACE}/pods/{self.name}"
        self.host = next(kubelet.engine.free_hosts)
        self.ip = kubelet.engine.network.ip(self.host)
        self.containers, self.files, self.status, self.is_ready, self.has_started = {}, {}, None, False, False
        # The containers that exited by themselves; the exit codes after SIGTERM; how long preStop kept the node serving.
        self.crashes, self.exit_codes, self.drain_seconds = [], {}, None
        self.volumes = {
            volume["name"]: kubelet.claim(volume["persistentVolumeClaim"]["claimName"])
            if "persistentVolumeClaim" in volume
            else Path("pods", pod["metadata"]["uid"], volume["name"])
            for volume in self.spec["volumes"]
        }

    def run(self):
        phase = self.run_containers()
        while self.is_wanted(0.2):
            self.report(phase)
        while self.name in self.kubelet.unreachable and not self.kubelet.is_closed.wait(0.2):
            pass
        if not self.kubelet.is_closed.is_set():
            self.terminate()
            self.report(phase or "Succeeded")
            options = {"gracePeriodSeconds": 0, "preconditions": {"uid": self.object["metadata"]["uid"]}}
            self.kubelet.api.ask("DELETE", self.path, options)

    def is_wanted(self, delay):
        return not self.kubelet.is_closed.wait(delay) and "deletionTimestamp" not in self.object["metadata"]

    def run_containers(self):
        """Returns the final phase, or None once the pod is deleted."""
        self.update_volumes()
        for spec in self.spec.get("initContainers", []):
            process = self.start_container(spec).process
            while process.poll() is None:
                if not self.is_wanted(0.1):
                    return None
            if process.returncode:
                return "Failed"
        for spec in self.spec["containers"]:
            self.start_container(spec)
        while self.is_wanted(0.5):
            self.update_volumes()
            for spec in self.spec["containers"]:
                if (code := self.containers[spec["name"]].process.poll()) is not None:
                    if self.spec["restartPolicy"] == "Never":
                        return "Failed" if code else "Succeeded"
                    self.crashes.append(spec["name"])
                    if self.is_wanted(3):
                        self.start_container(spec)
            self.has_started = self.has_started or self.probe("startupProbe")[0] == 200
            # Until here, DNS still has the old address, as a cache would.
            if self.has_started and self.kubelet.publishes_names and "subdomain" in self.spec:
                self.kubelet.engine.names[f"{self.name}.{self.spec['subdomain']}.coracle.svc"] = self.ip
            self.is_ready = self.has_started and self.probe("readinessProbe")[0] == 200
            self.report("Running")
        return None

    def terminate(self):
        self.is_ready = False
        for spec in self.spec["containers"]:
            if "lifecycle" in spec and spec["name"] in self.containers:
                started = time.monotonic()
                self.containers[spec["name"]].execute(spec["lifecycle"]["preStop"]["exec"]["command"], code=None)
                if self.probe("readinessProbe")[0] == 200:
                    self.drain_seconds = time.monotonic() - started
        for launcher in Path("launchers").glob(f"{self.name}.*"):
            launcher.unlink()
        for name, container in self.containers.items():
            self.exit_codes[name] = container.stop(self.spec["terminationGracePeriodSeconds"])
        self.kubelet.engine.network.cut(self.host)

    def report(self, phase):
        is_ready = self.is_ready and phase == "Running"
        if self.status != (phase, is_ready):
            self.status = (phase, is_ready)
            now = datetime.datetime.now(datetime.UTC).strftime("%FT%TZ")
            conditions = [{"type": "Ready", "status": str(is_ready), "lastTransitionTime": now}]
            status = {"phase": phase, "podIP": self.ip, "podIPs": [{"ip": self.ip}], "conditions": conditions}
            self.kubelet.api.ask("PATCH", f"{self.path}/status", {"status": status})

    def update_volumes(self):
        for volume in self.spec["volumes"]:
            sources = [source["secret"] for source in volume.get("projected", {}).get("sources", [])]
            if "secret" in volume:
                sources = [volume["secret"] | {"name": volume["secret"]["secretName"]}]
            files, directory = {}, self.volumes[volume["name"]]
            for source in sources:
                if source["name"] in self.kubelet.secrets or not source.get("optional"):
                    data = self.kubelet.secret(source["name"])
                    files |= {item["path"]: data[item["key"]] for item in source["items"]} if "items" in source else data
            if sources and files != self.files.get(directory):
                self.files[directory] = files
                directory.mkdir(parents=True, exist_ok=True)
                for name, content in files.items():
                    (directory / "..new").write_bytes(content)
                    (directory / "..new").chmod(0o440)
                    (directory / "..new").rename(directory / name)
                for name in set(os.listdir(directory)) - set(files):
                    (directory / name).unlink()

    def field(self, path):
        """The downward API gives an empty value for a label that the pod lacks."""
        if label := re.fullmatch(r"metadata\.labels\['(.+)']", path):
            return self.object["metadata"]["labels"].get(label[1], "")
        part, name = path.split(".")
        return self.object[part][name]

    def environment(self, spec):
        values = {}
        for variable in spec.get("env", []):
            source = variable.get("valueFrom", {})
            if field := source.get("fieldRef"):
                values[variable["name"]] = self.field(field["fieldPath"])
            elif reference := source.get("secretKeyRef") or source.get("configMapKeyRef"):
                is_secret = "secretKeyRef" in source
                data = (
                    (self.kubelet.secrets if is_secret else self.kubelet.config_maps).get(reference["name"], {}).get("data", {})
                )
                if reference["key"] in data or not reference.get("optional"):
                    value = data[reference["key"]]
                    values[variable["name"]] = base64.b64decode(value).decode() if is_secret else value
            else:
                values[variable["name"]] = expand(variable["value"], values)
        return values

    def start_container(self, spec):
        environment, name = self.environment(spec), f"{self.name}.{spec['name']}"
        words = [expand(word, environment) for word in spec.get("command", []) + spec.get("args", [])]
        mounts = {mount["mountPath"]: self.volumes[mount["name"]] for mount in spec["volumeMounts"]}
        container = self.containers[spec["name"]] = self.kubelet.engine.start(
            self.name, words, environment, mounts, self.host, name
        )
        container.write_launcher(f"launchers/{name}")
        if spec is self.spec["containers"][0]:
            container.write_launcher(f"launchers/{self.name}.default")
        return container

    def address(self, port):
        return self.ip, next(one["containerPort"] for one in self.spec["containers"][0]["ports"] if one["name"] == port)

    def probe(self, kind):
        """A pod without this probe passes it."""
        if not (probe := self.spec["containers"][0].get(kind)):
            return 200, ""
        assert probe["httpGet"]["scheme"] == "HTTPS"
        return fetch(self.address(probe["httpGet"]["port"]), probe["httpGet"]["path"])
