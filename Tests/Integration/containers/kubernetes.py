"""A stand-in for Kubernetes, on top of `Engine`. It works in the current directory."""

import http.client
import re
import shutil
import ssl
from pathlib import Path

import redis
import yaml
from harness import ROOT, block, until


class Kubernetes:
    """The part of the StatefulSet controller, the kubelet and the cluster's DNS that the manifests rely on."""

    def __init__(self, engine):
        shutil.copytree(ROOT / "packaging/kubernetes", ".", dirs_exist_ok=True)
        self.engine, self.pods = engine, {}
        self.apply()
        self.secrets = dict(
            re.findall(r"create secret generic (\S+) --from-file (\S+)", block("containers.md", "Start the cluster"))
        )
        self.nodes = self.objects["StatefulSet", "coracle"]
        self.container = self.nodes["template"]["spec"]["containers"][0]
        self.names = [f"coracle-{ordinal}" for ordinal in range(self.nodes["replicas"])]
        service = self.objects["Service", self.nodes["serviceName"]]
        assert service["clusterIP"] == "None" and service["publishNotReadyAddresses"]
        assert self.nodes["podManagementPolicy"] == "Parallel"

    def apply(self):
        kustomization = yaml.safe_load(Path("kustomization.yaml").read_text())
        self.namespace = kustomization["namespace"]
        self.objects = {
            (one["kind"], one["metadata"]["name"]): one["spec"]
            for file in kustomization["resources"]
            for one in yaml.safe_load_all(Path(file).read_text())
        }
        sets = {
            name: spec["template"]["metadata"]["labels"] for (kind, name), spec in self.objects.items() if kind == "StatefulSet"
        }
        for name, labels in sets.items():
            assert all(
                self.objects["Service", service]["selector"].items() <= labels.items() for service in ("coracle", "coracle-nodes")
            )
            assert self.objects["PodDisruptionBudget", name]["selector"]["matchLabels"] == labels
            assert list(sets.values()).count(labels) == 1, "each shard has its own disruption budget"

    def start(self, name, workload):
        pod, environment = workload["template"]["spec"], {}
        container = pod["containers"][0]

        def expand(text):
            return re.sub(r"\$\((\w+)\)", lambda match: environment[match[1]], text)

        for variable in container["env"]:
            source = variable.get("valueFrom", {})
            if secret := source.get("secretKeyRef"):
                value = Path(self.secrets[secret["name"]], secret["key"]).read_text()
            elif field := source.get("fieldRef"):
                value = {"metadata.name": name, "metadata.namespace": self.namespace}[field["fieldPath"]]
            else:
                value = expand(variable["value"])
            environment[variable["name"]] = value
        secrets = {
            volume["name"]: self.secrets[volume["secret"]["secretName"]] for volume in pod["volumes"] if "secret" in volume
        }
        mounts = {
            mount["mountPath"]: secrets.get(mount["name"], f"{mount['name']}-{name}") for mount in container["volumeMounts"]
        }
        words = [expand(word) for word in container.get("command", []) + container.get("args", [])]
        self.pods[name] = self.engine.start(name, words, environment, mounts)

    def host(self, name):
        return f"{name}.{self.nodes['serviceName']}.{self.namespace}.svc"

    def publish(self, name):
        self.engine.names[self.host(name)] = self.pods[name].ip

    def probe(self, name, kind):
        return self.probe_response(name, kind)[0] == 200

    def probe_response(self, name, kind):
        """Like the kubelet, it connects to the pod's IP address, verifies no certificate and presents none."""
        assert self.pods[name].process.poll() is None, f"{name} has exited"
        request = self.container[kind]["httpGet"]
        assert request["scheme"] == "HTTPS"
        port = next(port["containerPort"] for port in self.container["ports"] if port["name"] == request["port"])
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        connection = http.client.HTTPSConnection(
            self.pods[name].ip, port, timeout=self.container[kind]["timeoutSeconds"], context=context
        )
        try:
            connection.request("GET", request["path"])
            response = connection.getresponse()
            return response.status, response.read().decode()
        except OSError as error:
            return None, str(error)
        finally:
            connection.close()

    def wait(self, name, kind):
        until(f"{name} passes its {kind}", lambda: self.probe(name, kind), every=0.1)

    def replace(self, name, loses_volume=False):
        self.pods[name].stop(self.nodes["template"]["spec"]["terminationGracePeriodSeconds"])
        if loses_volume:
            shutil.rmtree(f"data-{name}")
        self.start(name, self.nodes)
        # Until here, DNS still has the old address, as a cache would.
        self.wait(name, "startupProbe")
        self.publish(name)
        self.wait(name, "readinessProbe")

    def client(self, host):
        tls = {"ssl": True, "ssl_ca_certs": "client/ca.crt", "ssl_check_hostname": True}
        options = {"socket_timeout": 20, "socket_connect_timeout": 1, "decode_responses": True, "protocol": 2, "retry": None}
        return redis.Redis(host, 7001, password=Path("client/password").read_text(), **tls, **options)

    def is_healthy(self):
        name, words = re.search(r"exec (\S+) -- (.*)", block("containers.md", "Start the cluster", 1)).groups()
        return self.pods[name].execute(words.split(), code=None).code == 0
