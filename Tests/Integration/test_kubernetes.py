"""The Helm chart and the Kustomize files in packaging/, with the commands of docs/guides/containers.md.

The API server, the controllers and the scheduler are real. No kubelet, cert-manager, Prometheus Operator or network plugin runs.
test_kubelet.py has a real kubelet.
"""

import contextlib
import functools
import hashlib
import json
import re
import shutil
import socket
import ssl
import threading
from pathlib import Path

import pytest
import redis
import yaml
from compatibility.releases import FLOOR, HOLDABLE, NEWEST
from containers.engine import Engine
from containers.kubelet import expand, fetch
from containers.kubernetes import MACHINES, Kubernetes, tool_environment
from harness import ROOT, Namespaces, block, kvctl, shell, until

pytestmark = pytest.mark.full

guide = functools.partial(block, "containers.md")
CHART, KUSTOMIZE = ROOT / "packaging/helm/coracle", ROOT / "packaging/kubernetes"
AUTHORITY = block("encryption.md", "Make certificates")
SECRETS = guide("Create the secrets") + AUTHORITY + guide("Create the secrets", 1)
CERTIFICATES = AUTHORITY + guide("Issue the certificates")
RESTRICT = "kubectl label namespace coracle pod-security.kubernetes.io/{enforce,warn}=restricted\n"
APPLY = guide("Start the cluster", 1).replace("apply", "apply --validate=strict --warnings-as-errors")
HELM_UPGRADE, HOLD, FINALIZE = (guide("Restart or upgrade", index) for index in (1, 2, 3))
LABEL = guide("Label the pods before an upgrade")
NODES = [f"coracle-{ordinal}" for ordinal in range(3)]
SHARD_1 = [f"coracle-shard-1-{ordinal}" for ordinal in range(10000, 10003)]


# Rendering


@pytest.fixture
def tools(tmp_path):
    """Runs a script that uses helm or kubectl without a cluster."""
    return functools.partial(shell, env=tool_environment(tmp_path), cwd=tmp_path)


def objects(text):
    return {(one["kind"], one["metadata"]["name"]): one for one in yaml.safe_load_all(text) if one}


def append(name, text, directory="."):
    with Path(directory, name).open("a") as file:
        file.write(text)


def render(tools, values, **options):
    return tools(f"helm template coracle {CHART} --namespace coracle --set image=coracle {values}", **options)


def test_kustomize_files_are_generated_from_the_chart(tools, tmp_path):
    tools(f"mkdir generated; {CHART.parent}/render generated")
    generated = {path.name: path.read_text() for path in (tmp_path / "generated").iterdir()}
    written = {path.name: path.read_text() for path in KUSTOMIZE.glob("*.yaml") if path.stem not in ("kustomization", "shards")}
    assert written == generated, "run packaging/helm/render"


@pytest.mark.parametrize("shards", [1, 12])
def test_kustomize_and_helm_deploy_the_same_objects(tools, shards):
    tools(f"cp -r {KUSTOMIZE} copy; cd copy; ./shards {shards} >shards.yaml")
    kustomized = objects(tools("kubectl kustomize copy"))
    for one in kustomized.values():
        assert one["metadata"].pop("namespace") == "coracle"
    (image,) = yaml.safe_load((KUSTOMIZE / "kustomization.yaml").read_text())["images"]
    assert kustomized == objects(render(tools, f"--set shards={shards},image={image['newName']}:{image['newTag']}"))


@pytest.mark.parametrize(
    ("values", "named"),
    [
        ("image=", "image"),
        ("shards=0", "shards"),
        ("initialShards=2", "more than shards=1"),
        ("nodes.replicas=4", "replicas"),
        ("backup.every=", "every"),
        ("backup.every=null", "every"),
        ("backup.keep=0", "keep"),
        ("backup.keep=all", "keep"),
        ("podAnnotations.port=7401", "podAnnotations"),
        ("nodes.storge=1Gi", "storge"),
        ("certManager.enabled=true", "clusterId"),
        ("holdVersion=1", "holdVersion"),
        ("holdVersion=5", "holdVersion"),
        ("nodes.env[0].name=KVD_TIMEOUT,nodes.env[0].value=900", "value"),
        ("backup.env[0].name=KVCTL_TLS,backup.env[0].value=true", "value"),
        ("backup.options[0]=1800000", "options"),
    ],
)
def test_chart_refuses_wrong_values(tools, values, named):
    assert named in render(tools, f"--set {values}", code=1)


def templates(rendered):
    """The pod templates, by kind and name."""
    kinds = ("StatefulSet", "Deployment", "CronJob")
    return {key: one["spec"].get("jobTemplate", one)["spec"]["template"] for key, one in rendered.items() if key[0] in kinds}


@pytest.mark.parametrize("empty", ["null", ""])
def test_empty_keep_leaves_the_default_to_kvctl(tools, empty):
    backup = templates(objects(render(tools, f"--set backup.keep={empty}")))["Deployment", "coracle-backup"]
    assert backup["spec"]["containers"][0]["args"] == ["snapshot", "schedule", "--every", "1h", "/backups/coracle"]


def test_variables_of_the_user_replace_those_of_the_chart(tools, tmp_path):
    own = {
        "SUFFIX": "svc.lan",
        "DOMAIN": "coracle-nodes.$(NAMESPACE).$(SUFFIX)",
        "PORT": "7000",
        "KVD_ANNOUNCE": "$(POD).$(DOMAIN):$(PORT)",
        "KVD_PEERS": "$(KVD_PEERS),4=other:7101",
        "KVCTL_USER": "operator",
    }
    env = {"env": [{"name": name, "value": value} for name, value in own.items()]}
    append("values.yaml", yaml.safe_dump({"nodes": env, "backup": env}), tmp_path)
    found = {}
    for (_, name), template in templates(objects(render(tools, "--values values.yaml"))).items():
        values = found[name] = {}
        for one in template["spec"].get("initContainers", template["spec"]["containers"])[0]["env"]:
            assert one["name"] not in values and ("value" in one) != ("valueFrom" in one), (name, one)
            values[one["name"]] = expand(one.get("value", one["name"].lower()), values)
        assert values["KVCTL_USER"] == "operator"
    domain = "coracle-nodes.namespace.svc.lan"
    assert found["coracle-backup"]["DOMAIN"] == domain
    assert found["coracle"]["KVD_ANNOUNCE"] == f"pod.{domain}:7000"
    assert found["coracle"]["KVD_PEERS"].endswith(f",3=coracle-2.{domain}:7101,4=other:7101")


def test_added_shards_are_protected_from_rollbacks_and_pruning(tools):
    tools(f"""cp -r {CHART} chart; sed -i 's/(lookup "v1" "Service"[^)]*)/.Values.global/' chart/templates/nodes.yaml""")
    values = "image=coracle,shards=3,initialShards=2,global.metadata.name=coracle-nodes,global.metadata.uid=a"
    rendered = objects(tools(f"helm template coracle chart --set {values}"))
    argo, helm = {"argocd.argoproj.io/sync-options": "Prune=false"}, {"helm.sh/resource-policy": "keep"}
    for kind in ("StatefulSet", "PodDisruptionBudget"):
        found = [rendered[kind, name]["metadata"].get("annotations") for name in ("coracle", "coracle-shard-1", "coracle-shard-2")]
        assert found == [None, argo, argo | helm]


@pytest.mark.parametrize(
    ("ready", "values", "refusal"),
    [
        (0, "shards=2,nodes.replicas=5", None),
        (0, "nodes.replicas=5", "shards=1 leaves out the StatefulSet coracle-shard-1"),
        (0, "shards=2", "nodes.replicas=3 would stop nodes"),
        (3, "shards=2", "nodes.replicas=3 would stop nodes"),
        (3, "shards=2,nodes.allowShrink=true", None),
        (5, "shards=2,nodes.allowShrink=true", "has 5 ready pods"),
    ],
)
def test_upgrade_check_does_not_take_an_outage_for_a_removal(tools, tmp_path, ready, values, refusal):
    check_upgrade(tools, tmp_path, "shards=2,nodes.replicas=5", values, refusal, ready)


@pytest.mark.parametrize(
    ("live", "values", "refusal"),
    [
        ("storage=10Gi", "storage=20Gi", "--cascade=orphan"),
        ("storage=10Gi", "storage=10G", "--cascade=orphan"),
        ("storageClass=", "storageClass=fast", "can't change its storage class"),
        ("storageClass=fast", "storageClass=", "can't change its storage class"),
        ("storageClass=fast", "storageClass=fast", None),
        # The API server stores a quantity in its canonical form.
        ("storage=1536Mi", "storage=1.5Gi", None),
        ("storage=1T", "storage=1000G", None),
        ("storage=1181116006400m", "storage=1.1Gi", None),
    ],
)
def test_upgrade_check_refuses_other_volumes(tools, tmp_path, live, values, refusal):
    check_upgrade(tools, tmp_path, f"nodes.{live}", f"nodes.{values}", refusal)


def check_upgrade(tools, directory, live, values, refusal, ready=3):
    """Renders `values` while the check finds the StatefulSets of the values `live`."""
    running = [one for (kind, _), one in objects(render(tools, f"--set {live}")).items() if kind == "StatefulSet"]
    found = {"items": [one | {"status": {"readyReplicas": ready}} for one in running]}
    append("found.json", json.dumps({"global": found}), directory)
    tools(f"cp -r {CHART} chart; sed -i 's/(lookup [^)]*)/.Values.global/' chart/templates/upgrade-check.yaml")
    output = tools(f"helm template coracle chart --values found.json --set image=coracle,{values}", code=1 if refusal else 0)
    assert not refusal or refusal in output


def test_pod_security_context_replaces_the_default(tools):
    for template in templates(objects(render(tools, "--set podSecurityContext.runAsNonRoot=true"))).values():
        assert template["spec"]["securityContext"] == {"runAsNonRoot": True}


def test_guide_strips_line_ends_from_existing_passwords(tools, tmp_path):
    tools("echo secret >admin-password; printf 'secret\\r\\n' >backup-password; echo secret >app-password")
    tools(guide("Create the secrets"))
    assert {path.read_bytes() for path in tmp_path.glob("*-password")} == {b"secret"}
    assert (tmp_path / "users").read_text().count(hashlib.sha256(b"secret").hexdigest()) == 3


def test_annotations_reach_every_pod(tools):
    found = templates(objects(render(tools, "--set shards=2,podAnnotations.team=billing")))
    assert len(found) == 5
    for (kind, _), template in found.items():
        own = {"kubectl.kubernetes.io/default-container": "kvd"} if kind == "StatefulSet" else {}
        assert template["metadata"]["annotations"] == own | {"team": "billing"}


def test_chart_works_as_a_dependency(tools, tmp_path):
    tools(f"mkdir -p parent/charts; cp -r {CHART} parent/charts")
    dependency = {"name": "coracle", "version": "*", "condition": "coracle.enabled"}
    parent = {"apiVersion": "v2", "name": "parent", "version": "1.0.0", "dependencies": [dependency]}
    append("parent/Chart.yaml", yaml.safe_dump(parent), tmp_path)
    append("parent/values.yaml", "coracle: {enabled: true, image: coracle}", tmp_path)
    command = "helm template shop parent --namespace coracle"
    assert objects(tools(command)) == objects(render(tools, ""))
    assert not objects(tools(f"{command} --set coracle.enabled=false"))


def test_values_of_the_released_chart_are_enough(tools):
    """`helm upgrade --reuse-values` renders the new templates without the new defaults."""
    tools(f"cp -r {CHART} chart; git -C {ROOT} show 541c7637:packaging/helm/coracle/values.yaml >chart/values.yaml")
    values = f"--set shards=2,certManager.enabled=true,certManager.clusterId={'a' * 32}"
    assert tools(f"helm template coracle chart --namespace coracle --set image=coracle {values}") == render(tools, values)


def test_certificates_have_every_name_of_the_service(tools):
    values = f"--set certManager.enabled=true,certManager.clusterId={'a' * 32}"
    usual = objects(render(tools, values))["Certificate", "coracle-0"]["spec"]["dnsNames"]
    assert {"coracle", "coracle.coracle", "coracle.coracle.svc", "coracle.coracle.svc.cluster.local"} < set(usual)
    by_hand = tools('node_certificate() { echo "$2"; }; kubectl() { :; }\n' + guide("Issue the certificates"))
    assert set(by_hand.split()[0].split(",")) == {f"DNS:{name}" for name in usual}

    values += ",certManager.clusterDomain=lan,certManager.dnsNames={*.example.com},certManager.ipAddresses={10.1.2.3}"
    spec = objects(render(tools, f"{values},nodes.replicas=5"))["Certificate", "coracle-4"]["spec"]
    assert {"coracle.coracle.svc.lan", f"{host('coracle-4')}.lan", "*.example.com"} < set(spec["dnsNames"])
    assert spec["ipAddresses"] == ["10.1.2.3"]


def test_only_shards_beyond_the_initial_ones_wait_to_be_added(tools):
    found = templates(objects(render(tools, "--set shards=3,initialShards=2")))

    def options(name):
        env = {one["name"]: one.get("value") for one in found["StatefulSet", name]["spec"]["containers"][0]["env"]}
        shards = {int(peer.split("=")[0]) // 10000 for peer in env["KVD_PEERS"].split(",")}
        return env.get("KVD_SHARDS"), env.get("KVD_NEW_SHARD"), shards

    assert options("coracle") == options("coracle-shard-1") == ("2", None, {0, 1})
    assert options("coracle-shard-2") == (None, "yes", {0, 2})


def test_hold_reaches_the_nodes_of_every_shard(tools, tmp_path):
    tools(f"cp -r {KUSTOMIZE}/. .; ./shards 3 >shards.yaml")
    append("kustomization.yaml", HOLD, tmp_path)
    for text in (tools("kubectl kustomize ."), render(tools, "--set shards=3,holdVersion=8")):
        nodes = [
            one["spec"]["template"]["spec"]["containers"][0] for (kind, _), one in objects(text).items() if kind == "StatefulSet"
        ]
        assert [node["name"] for node in nodes if {"name": "KVD_HOLD_VERSION", "value": "8"} in node["env"]] == ["kvd"] * 3


def test_guide_prints_the_certificates_for_kustomize(tools):
    text = tools(f"cp -r {CHART} chart; printf {'1' * 32} >cluster-id; SHARDS=2\n" + guide("Issue the certificates", 1))
    assert set(objects(text)) == {("Certificate", pod) for pod in NODES + SHARD_1}
    assert f"coracle://{'1' * 32}/10001" in text and host("coracle-0") in text


def test_node_script_repeats_sighup_after_a_certificate_changes(tmp_path):
    # Each sleep returns at once. The 10th changes the certificate, and the 2100th ends the script's loop.
    fakes = {
        "sleep": "read n <ticks; echo $((n + 1)) >ticks; [ $n != 10 ] || echo new >cert; [ $n != 2100 ] || { : >over; exit 1; }",
        "kvd": "until [ -e over ]; do /bin/sleep 0.1; done",
    }
    for name, script in fakes.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / name).chmod(0o755)
    output = shell(
        f"""echo 1 >ticks; echo old >cert; export PATH=$PWD:$PATH KVD_TLS_{{KEY,CERT,CA}}_FILE=cert
        sh -c 'kill() {{ echo "$1 $(cat ticks)"; }}; . {CHART}/scripts/node.sh'""",
        cwd=tmp_path,
    )
    assert output.splitlines() == [f"-HUP {10 + 2**power}" for power in range(11)]


def selects(selector, labels):
    return selector["matchLabels"].items() <= labels.items()


def admitted(policy, namespace, labels):
    """The ports of a node that a pod may use. `namespace` has the labels of its namespace, or is None for the cluster's own."""

    def matches(peer):
        if "namespaceSelector" in peer:
            return peer["namespaceSelector"]["matchLabels"].items() <= (namespace or {}).items()
        return namespace is None and selects(peer["podSelector"], labels)

    rules = [rule for rule in policy["spec"]["ingress"] if not rule.get("from") or any(map(matches, rule["from"]))]
    return {port["port"] for rule in rules for port in rule["ports"]}


def test_no_selector_takes_the_nodes_of_another_application(tools):
    rendered = objects(render(tools, "--set shards=2,networkPolicy.enabled=true,podMonitor.enabled=true"))
    policy, other = rendered["NetworkPolicy", "coracle"], {"app.kubernetes.io/name": "shop", "app.kubernetes.io/component": "node"}
    selectors = [{"matchLabels": rendered["Service", name]["spec"]["selector"]} for name in ("coracle", "coracle-nodes")]
    for selector in [*selectors, policy["spec"]["podSelector"], rendered["PodMonitor", "coracle"]["spec"]["selector"]]:
        assert not selects(selector, other)
        for (kind, _), template in templates(rendered).items():
            assert selects(selector, template["metadata"]["labels"]) == (kind == "StatefulSet")
    assert admitted(policy, None, other) == set()


def test_network_policy_admits_each_pod_only_to_its_ports(tools):
    rendered = objects(render(tools, "--set shards=2,networkPolicy.enabled=true"))
    policy = rendered["NetworkPolicy", "coracle"]
    for (kind, _), template in templates(rendered).items():
        labels, is_node = template["metadata"]["labels"], kind == "StatefulSet"
        assert selects(policy["spec"]["podSelector"], labels) == is_node
        assert admitted(policy, None, labels) == ({"client", "peer"} if is_node else {"client"})
    assert admitted(policy, {"coracle-client": "true"}, {}) == {"client", "cluster"}
    assert admitted(policy, {"kubernetes.io/metadata.name": "monitoring"}, {}) == {"https"}
    assert admitted(policy, {}, {"app.kubernetes.io/component": "node"}) == set()
    closed = render(tools, "--set networkPolicy.enabled=true --set-json 'networkPolicy.clients=[],networkPolicy.monitoring=[]'")
    assert admitted(objects(closed)["NetworkPolicy", "coracle"], {"coracle-client": "true"}, {}) == set()


# Running


class Deployment(Kubernetes):
    """Coracle in a Kubernetes cluster, as its operator and its applications see it."""

    def client(self, pod="coracle-0", port="client", kind=redis.Redis, **options):
        secret = self.kubelet.secret("coracle-client")
        login = {"username": secret["username"].decode(), "password": secret["password"].decode()}
        tls = {"ssl": True, "ssl_ca_data": secret["ca.crt"].decode(), "ssl_check_hostname": True}
        common = {"socket_timeout": 20, "socket_connect_timeout": 1, "decode_responses": True, "protocol": 2}
        retry = {"retry": None} if kind is redis.Redis else {}
        return kind(host(pod), self.kubelet.pods[pod].address(port)[1], **login | tls | common | retry | options)

    def kvctl(self, words, pod="coracle-0", **options):
        return self.shell(f"kubectl -n coracle exec {pod} -- kvctl --server localhost:7001 {words}", **options)

    def wait_until_healthy(self, pods=NODES):
        def is_ready(name):
            return name in self.kubelet.pods and self.kubelet.pods[name].is_ready

        until("the pods are ready", lambda: all(map(is_ready, pods)), seconds=120, every=0.2)
        until(
            "all nodes are available", lambda: self.kvctl("health --all && echo passed", code=None).endswith("passed\n"), every=1
        )

    def wait_for_rollout(self):
        self.shell("kubectl -n coracle rollout status statefulset/coracle")
        self.wait_until_healthy()

    def wait_for_backup(self, nodes):
        """Waits for a complete snapshot from a new backup pod."""

        def snapshots():
            # The old pod may still finish one, while its lock makes the new pod's container exit and restart.
            reported = "".join(
                Path(f"{name}.kvctl.log").read_text()
                for name, pod in list(self.kubelet.pods.items())
                if name.startswith("coracle-backup-") and "deletionTimestamp" not in pod.object["metadata"]
            )
            found = {path.parent for path in self.kubelet.claim("coracle-backups").glob("coracle/*/manifest")}
            return {path for path in found if re.search(r"-\d+$", path.name) and f"/{path.name}'" in reported}

        self.shell("kubectl -n coracle delete pods --selector app.kubernetes.io/name=coracle,app.kubernetes.io/component=backup")
        snapshot = max(until("a new backup exists", snapshots, every=0.5))
        assert len(list(snapshot.glob("*.part"))) == nodes
        kvctl("snapshot", "verify", snapshot)
        return f"/backups/coracle/{snapshot.name}"

    def lose_volumes(self, pods):
        claims = " ".join(f"data-{pod}" for pod in pods)
        self.shell(f"kubectl -n coracle delete pvc {claims} --wait=false; kubectl -n coracle delete pods {' '.join(pods)}")

    def wait_until_served(self, pods):
        """Waits until each node presents the certificate in its secret."""
        context = ssl.create_default_context(cafile="ca.crt")

        def presented(pod):
            with (
                socket.create_connection(self.kubelet.pods[pod].address("client"), 5) as plain,
                context.wrap_socket(plain, server_hostname="coracle.coracle.svc") as secure,
            ):
                return secure.getpeercert(binary_form=True)

        def is_served(pod):
            return presented(pod) == ssl.PEM_cert_to_DER_cert(self.kubelet.secret(f"{pod}-tls")["tls.crt"].decode())

        until("the nodes have reloaded their certificates", lambda: all(map(is_served, pods)), every=0.5)

    def assert_only_own_keys(self):
        for name in NODES:
            found = self.shell(
                f"kubectl exec {name} -- sh -c 'grep -Rl \"PRIVATE KEY\" /run/coracle /proc/*/root/run/coracle || :'"
            )
            assert set(re.findall(r"/run/coracle/\S+\.(?:pem|key)$", found, re.MULTILINE)) <= {
                "/run/coracle/own/node.pem",
                "/run/coracle/own/next.pem",
            }
            own = self.shell(f"kubectl exec {name} -- cat /run/coracle/own/node.pem")
            assert own.count("BEGIN PRIVATE KEY") == 1
            assert self.kubelet.secret(f"{name}-tls")["tls.key"].decode() in own

    def assert_default_is_disabled(self):
        assert self.kvctl("acl whoami") == "admin\n"
        assert self.client().acl_whoami() == "app"
        with pytest.raises(redis.AuthenticationError):
            self.client(username="default").get("count")

    def assert_clean_exits(self):
        for pod in self.kubelet.history:
            if "subdomain" in pod.spec:
                assert not pod.crashes and not any(pod.exit_codes.values()), (pod.name, pod.crashes, pod.exit_codes)


def host(pod):
    return f"{pod}.coracle-nodes.coracle.svc"


@pytest.fixture
def kubernetes(tmp_path, monkeypatch, cleanup):
    monkeypatch.chdir(tmp_path)
    engine = cleanup.enter_context(contextlib.closing(Engine(cleanup.enter_context(Namespaces(70)))))
    shutil.copytree(KUSTOMIZE, ".", dirs_exist_ok=True)
    shutil.copytree(CHART, "chart")
    return Deployment(engine, cleanup)


class Writer(threading.Thread):
    """Increments a counter during a `with` block, and repeats a request on the next node if its own fails."""

    def __init__(self, kubernetes):
        super().__init__(daemon=True)
        self.kubernetes, self.replies, self.refusals, self.is_stopping = kubernetes, [], [], threading.Event()

    def __enter__(self):
        self.start()
        self.wait_for_progress()
        return self

    def __exit__(self, failure, *_):
        try:
            if not failure:
                self.wait_for_progress()
        finally:
            self.is_stopping.set()
            self.join(60)
        if not failure:
            assert not self.refusals, "the application was locked out"
            assert self.replies == list(range(1, len(self.replies) + 1)), "a write was lost or repeated"
            for name in NODES:
                assert self.kubernetes.client(name).get("count") == str(len(self.replies))

    def run(self):
        while not self.is_stopping.wait(0.1):
            for name in NODES:
                try:
                    with self.kubernetes.client(name) as client:
                        while True:
                            self.replies.append(
                                client.execute_command("KV.ONCE", f"request-{len(self.replies)}", "INCR", "count")
                            )
                            if self.is_stopping.wait(0.1):
                                return
                except (redis.AuthenticationError, redis.exceptions.NoPermissionError) as error:
                    self.refusals.append(error)
                except (redis.RedisError, OSError):
                    continue

    def wait_for_progress(self):
        count = len(self.replies)
        until("the client writes", lambda: len(self.replies) > count + 3)


def issue_certificates(kubernetes):
    """Does what cert-manager would do with each Certificate."""
    for one in kubernetes.api.ask("GET", "/apis/cert-manager.io/v1/namespaces/coracle/certificates")["items"]:
        spec, name = one["spec"], one["spec"]["commonName"]
        names = ",".join([f"URI:{uri}" for uri in spec["uris"]] + [f"DNS:{dns}" for dns in spec["dnsNames"]])
        usages = ",".join(usage.replace(" auth", "Auth") for usage in spec["usages"] if usage.endswith(" auth"))
        kubernetes.shell(f"""{AUTHORITY}
            certificate {name} -addext subjectAltName={names} -addext extendedKeyUsage={usages} -addext keyUsage=digitalSignature
            kubectl create secret tls {spec["secretName"]} --cert {name}.crt --key {name}.key --dry-run=client -o yaml |
                kubectl -n coracle apply --server-side -f -""")


def scrape(kubernetes):
    """Does what Prometheus would do with the PodMonitor."""
    spec = kubernetes.api.ask("GET", "/apis/monitoring.coreos.com/v1/namespaces/coracle/podmonitors/coracle")["spec"]
    (endpoint,) = spec["podMetricsEndpoints"]
    authority, name = endpoint["tlsConfig"]["ca"]["secret"], endpoint["tlsConfig"]["serverName"]
    context = ssl.create_default_context(cadata=kubernetes.kubelet.secret(authority["name"])[authority["key"]].decode())
    return {
        pod.name: fetch(pod.address(endpoint["port"]), endpoint["path"], context, name)[1]
        for pod in kubernetes.kubelet.pods.values()
        if selects(spec["selector"], pod.object["metadata"]["labels"])
    }


@pytest.mark.first
def test_helm_chart_spreads_nodes_renews_certificates_and_survives_restarts(kubernetes):
    pods = kubernetes.kubelet.pods
    kubernetes.define("cert-manager.io", "Certificate")
    kubernetes.define("monitoring.coreos.com", "PodMonitor")
    kubernetes.shell(SECRETS + RESTRICT + "helm lint --strict chart --set image=$IMAGE")
    kubernetes.kubelet.publishes_names = False
    values = {name: {"enabled": True} for name in ("certManager", "podMonitor", "networkPolicy")}
    values["certManager"]["clusterId"] = Path("cluster-id").read_text()
    append("values.yaml", yaml.safe_dump(values))
    assert "Warning" not in kubernetes.shell(guide("Start the cluster"))

    # The pods start before their certificates exist, and before their names resolve.
    until("the pods run", lambda: all(name in pods and pods[name].status for name in NODES))
    issue_certificates(kubernetes)
    until("a node has asked for a name that does not exist yet", lambda: host("coracle-0") in kubernetes.engine.missed)
    for name in NODES:
        until(f"{name} has started", lambda name=name: pods[name].has_started)
        assert pods[name].probe("livenessProbe")[0] == 200
        assert pods[name].probe("readinessProbe")[0] == 503, "a node without a quorum is not ready"
    kubernetes.kubelet.publishes_names = True
    kubernetes.wait_until_healthy()
    kubernetes.shell(guide("Start the cluster", 2))

    assert sorted(MACHINES[pods[name].spec["nodeName"]] for name in NODES) == ["a", "b", "c"]
    kubernetes.assert_only_own_keys()
    kubernetes.assert_default_is_disabled()
    for port, target in ((6379, "client"), (7202, "cluster")):
        expected = {name: pods[name].address(target) for name in NODES}
        until(f"port {port} leads to all nodes", lambda p=port, e=expected: kubernetes.endpoints("coracle", p) == e)
    assert {name for name, text in scrape(kubernetes).items() if "coracle_health" in text} == set(NODES)

    with Writer(kubernetes):
        started, connection = len(kubernetes.kubelet.history), kubernetes.client(single_connection_client=True)
        number = connection.client_id()
        issue_certificates(kubernetes)
        kubernetes.wait_until_served(NODES)
        assert (len(kubernetes.kubelet.history), connection.client_id()) == (started, number), "a renewal restarts nothing"

        old = [pods[name] for name in NODES]
        kubernetes.shell(guide("Restart or upgrade"))
        kubernetes.wait_for_rollout()
        assert all(pod.drain_seconds >= 5 for pod in old), "a node serves during preStop"
        kubernetes.lose_volumes(["coracle-2"])
        kubernetes.wait_until_healthy()
    kubernetes.wait_for_backup(nodes=3)
    until("the nodes know of the backup", lambda: kubernetes.client().info("coracle")["last_backup_timestamp_seconds"] > 0)

    append("values.yaml", "shards: 2\n")
    kubernetes.shell(guide("Add shards"))
    issue_certificates(kubernetes)
    wait_for_new_shard(kubernetes)
    kubernetes.assert_clean_exits()
    kubernetes.shell("helm -n coracle uninstall coracle")
    wait_until_no_shard_is_left(kubernetes)
    claims = kubernetes.api.ask("GET", "/api/v1/namespaces/coracle/persistentvolumeclaims")["items"]
    assert sum("deletionTimestamp" not in claim["metadata"] for claim in claims) == 7, "the data and the backups stay"


def wait_until_no_shard_is_left(kubernetes):
    until("no shard is left", lambda: not kubernetes.shell("kubectl -n coracle get statefulsets,pdb --output name"), every=0.5)


def wait_for_new_shard(kubernetes):
    # Any node fails the probe until it knows a leader, so wait for the reason that follows.
    pods, waiting = kubernetes.kubelet.pods, (503, "not ready: its shard has not been added\n")
    until(
        "the new shard waits to be added",
        lambda: all(name in pods and pods[name].probe("readinessProbe") == waiting for name in SHARD_1),
        every=0.5,
    )


def test_chart_drops_a_shard_only_after_its_removal(kubernetes):
    def wait_for_ready_pods(count):
        until(
            f"{count} pods are ready",
            lambda: kubernetes.api.ask("GET", path)["status"].get("readyReplicas", 0) == count,
            every=0.5,
        )

    path = "/apis/apps/v1/namespaces/coracle/statefulsets/coracle-shard-1"
    kubernetes.shell(SECRETS + CERTIFICATES.replace("SHARDS=1", "SHARDS=2") + guide("Start the cluster"))
    kubernetes.wait_until_healthy()
    append("values.yaml", "shards: 2\n")
    kubernetes.shell(HELM_UPGRADE)
    wait_for_new_shard(kubernetes)
    kubernetes.kvctl("shard add --observe 0 1")
    wait_for_ready_pods(3)
    uid = kubernetes.api.ask("GET", path)["metadata"]["uid"]
    kubernetes.shell("helm -n coracle rollback coracle 1; kubectl -n coracle get statefulset,pdb coracle-shard-1")
    forgetful = "helm -n coracle upgrade coracle ./chart --set image=$IMAGE"
    assert "shards=1 leaves out the StatefulSet coracle-shard-1" in kubernetes.shell(forgetful, code=1)
    kubernetes.shell(HELM_UPGRADE)
    assert kubernetes.api.ask("GET", path)["metadata"]["uid"] == uid

    kubernetes.kvctl("shard remove 1")
    wait_for_ready_pods(0)
    assert "shards=1 leaves out" in kubernetes.shell(forgetful, code=1), "an outage looks the same"
    kubernetes.shell(guide("Remove shards or nodes") + "sed -i 's/shards: 2/shards: 1/' values.yaml\n" + HELM_UPGRADE)
    assert not kubernetes.api.ask("GET", path)
    kubernetes.shell(HELM_UPGRADE.rstrip() + " --set shards=2")
    assert kubernetes.api.ask("GET", path)


def test_a_rollback_keeps_added_shards_and_uninstalling_deletes_them(kubernetes):
    values = "coracle ./chart --set image=x,nodeSelector.machine=none"
    kubernetes.shell(f"""helm -n coracle install {values},shards=2 --create-namespace
        helm -n coracle upgrade {values},shards=3
        helm -n coracle rollback coracle 1
        kubectl -n coracle get statefulset,pdb coracle-shard-1 coracle-shard-2
        helm -n coracle uninstall coracle""")
    wait_until_no_shard_is_left(kubernetes)


def test_upgrade_keeps_variables_that_the_released_chart_set_twice(kubernetes):
    """Helm 3 accepts duplicates, and its patch that removes one entry removes both."""
    env = [{"name": "KVCTL_USER", "value": "operator"}]
    append("values.yaml", yaml.safe_dump({"nodeSelector": {"machine": "none"}, "nodes": {"env": env}, "backup": {"env": env}}))
    kubernetes.shell(f"""git -C {ROOT} archive 541c7637 packaging/helm/coracle | tar -x
        helm -n coracle install coracle packaging/helm/coracle --create-namespace --server-side=false -f values.yaml --set image=x""")
    upgrade = "helm -n coracle upgrade coracle ./chart --reuse-values"
    until("the pods exist", lambda: all(kubernetes.api.ask("GET", f"/api/v1/namespaces/coracle/pods/{name}") for name in NODES))
    assert f"label --overwrite pods {' '.join(NODES)} " in kubernetes.shell(upgrade, code=1)
    kubernetes.shell(LABEL + upgrade)
    live = json.loads(kubernetes.shell("kubectl -n coracle get statefulsets,deployments,cronjobs --output json"))["items"]
    for key, template in templates(objects(yaml.safe_dump_all(live))).items():
        assert env[0] in template["spec"].get("initContainers", template["spec"]["containers"])[0]["env"], key


def test_volumes_grow_without_a_restart(kubernetes):
    kubernetes.shell(SECRETS + CERTIFICATES + guide("Start the cluster"))
    kubernetes.wait_until_healthy()
    kubernetes.api.ask("PATCH", "/apis/storage.k8s.io/v1/storageclasses/local", {"allowVolumeExpansion": True})
    running = {name: kubernetes.kubelet.pods[name].object["metadata"]["uid"] for name in NODES}
    append("values.yaml", "nodes: {storage: 20Gi}\n")
    assert "--cascade=orphan" in kubernetes.shell(HELM_UPGRADE, code=1)
    kubernetes.shell(guide("Grow the volumes") + HELM_UPGRADE)
    kubernetes.wait_for_rollout()
    for name, uid in running.items():
        claim = kubernetes.api.ask("GET", f"/api/v1/namespaces/coracle/persistentvolumeclaims/data-{name}")
        assert claim["spec"]["resources"]["requests"]["storage"] == "20Gi"
        pod = kubernetes.api.ask("GET", f"/api/v1/namespaces/coracle/pods/{name}")["metadata"]
        assert pod["uid"] == uid and pod["ownerReferences"] and "deletionTimestamp" not in pod


def test_pods_can_import_from_standard_input(kubernetes):
    kubernetes.shell(SECRETS + RESTRICT + CERTIFICATES + APPLY)
    kubernetes.wait_until_healthy()
    kubernetes.wait_for_backup(nodes=3)
    backup = [name for name in kubernetes.kubelet.pods if name.startswith("coracle-backup-")][-1]
    # An RDB file with the key 'a' and no checksum.
    Path("dump.rdb").write_bytes(b"REDIS0009\xfe\0\0\1a\1b\xff" + bytes(8))
    login = "--user app --password-file /run/coracle/client/password"
    for pod, options in (("coracle-0", ""), (backup, login)):
        command = f"kvctl --server {host('coracle-0')}:7001 {options} import -"
        kubernetes.shell(f"cat dump.rdb | kubectl -n coracle exec --stdin {pod} -- {command}")
        assert kubernetes.client().getdel("a") == "b"
        assert not kubernetes.shell(f"kubectl -n coracle exec {pod} -- ls -A /var/tmp")


@pytest.mark.first
def test_jobs_replace_a_shard_and_restore_the_cluster(kubernetes):
    keys, pods = {f"key:{number}": str(number) for number in range(200)}, kubernetes.kubelet.pods

    def stored(pod="coracle-0"):
        return dict(zip(keys, kubernetes.client(pod).mget(keys), strict=True))

    kubernetes.shell(SECRETS + RESTRICT + CERTIFICATES + APPLY)
    kubernetes.wait_until_healthy()
    kubernetes.client().mset(keys)
    unsharded = kubernetes.wait_for_backup(nodes=3)
    kubernetes.shell(CERTIFICATES.replace("SHARDS=1", "SHARDS=2") + guide("Add shards", 1))
    wait_for_new_shard(kubernetes)
    kubernetes.shell(guide("Add shards", 2).replace("add 1", "add --observe 0 1"))
    kubernetes.wait_until_healthy(NODES + SHARD_1)
    kubernetes.wait_until_served(NODES + SHARD_1)
    with kubernetes.client(port="cluster", kind=redis.RedisCluster) as cluster:
        assert len(cluster.get_primaries()) == 2
        assert {key: cluster.get(key) for key in keys} == keys
    kubernetes.wait_for_backup(nodes=6)

    # Mistakes stop no node.
    running = {name: pods[name] for name in NODES + SHARD_1}
    assert "usage:" in kubernetes.shell("./restore shard one /backups/coracle", code=64)
    assert "so it is not lost" in kubernetes.shell(guide("Replace a lost shard"), code=1)
    output = kubernetes.shell("./restore cluster /backups/missing", code=1)
    assert "/backups/missing" in output and "no node's data was changed" in output
    assert all(pods[name] is pod and pod.is_ready for name, pod in running.items())

    kubernetes.lose_volumes(SHARD_1)
    output = kubernetes.shell("./restore shard 1 --dry-run /backups/coracle")
    assert "this was a dry run" in output and "Still paused: coracle-shard-1" in output
    kubernetes.shell(guide("Replace a lost shard"))
    kubernetes.wait_until_healthy(NODES + SHARD_1)
    assert stored(SHARD_1[0]) == keys
    assert all(pods[name] is running[name] for name in NODES), "the other shard keeps running"

    keys["later"] = "yes"
    kubernetes.client().set("later", "yes")
    kubernetes.wait_for_backup(nodes=6)
    kubernetes.shell(guide("Restore a backup"))
    kubernetes.wait_until_healthy(NODES + SHARD_1)
    assert stored() == keys
    assert kubernetes.kubelet.secret("coracle-nodes")["cluster-id"] != Path("cluster-id").read_bytes()
    assert len(list(kubernetes.kubelet.claim("data-coracle-0").glob("old.*"))) == 1
    assert not (kubernetes.kubelet.claim("coracle-backups") / ".job").exists()

    # The certificates survive a second restore. The shard that this backup lacks starts empty.
    kubernetes.shell(f"./restore cluster {unsharded}")
    kubernetes.wait_until_healthy()
    wait_for_new_shard(kubernetes)
    assert stored() == keys | {"later": None}
    kubernetes.wait_for_backup(nodes=3)
    kubernetes.assert_clean_exits()


def test_initial_shards_serve_without_a_manual_step(kubernetes):
    append("values.yaml", "shards: 2\ninitialShards: 2\n")
    install = guide("Start the cluster").replace(" install ", " install --wait ")
    kubernetes.shell(SECRETS + CERTIFICATES.replace("SHARDS=1", "SHARDS=2") + install)
    kubernetes.wait_until_healthy(NODES + SHARD_1)
    with kubernetes.client(port="cluster", kind=redis.RedisCluster) as cluster:
        assert len(cluster.get_primaries()) == 2
    for name in NODES + SHARD_1:
        machine, info = kubernetes.kubelet.pods[name].spec["nodeName"], kubernetes.client(name).info("coracle")
        assert (info["machine"], info["zone"]) == (machine, MACHINES[machine])
    output = kubernetes.shell(HELM_UPGRADE.rstrip() + " --set shards=3,initialShards=3", code=1)
    assert "this one has initialShards=2" in output

    # A backup with fewer shards would leave an initial shard without data.
    kubernetes.shell(f"""kvctl --data small cluster up --nodes 1 --detach; trap 'kvctl --data small cluster down' EXIT
        kvctl --data small snapshot take {kubernetes.kubelet.claim("coracle-backups")}/small""")
    assert "lower initialShards" in kubernetes.shell("./restore cluster /backups/small", code=1)
    assert all(kubernetes.kubelet.pods[name].is_ready for name in NODES + SHARD_1)


def test_five_nodes_are_restored_from_the_off_site_copy(kubernetes):
    five = [f"coracle-{ordinal}" for ordinal in range(5)]
    append("values.yaml", "nodes: {replicas: 5}\nbackup: {remote: 's3:bucket/coracle'}\n")
    # The volume of the backups is the only one that both the backup pod and the Job can use.
    append("rclone.conf", "[s3]\ntype = alias\nremote = /backups/remote\n")
    certificates = CERTIFICATES.replace("REPLICAS=3", "REPLICAS=5")
    kubernetes.shell(SECRETS + RESTRICT + certificates + guide("Keep backups off-site") + guide("Start the cluster"))
    kubernetes.wait_until_healthy(five)
    kubernetes.client().set("greeting", "hello")
    snapshot, volume = Path(kubernetes.wait_for_backup(nodes=5)).name, kubernetes.kubelet.claim("coracle-backups")
    until("the snapshot is off-site", lambda: list(volume.glob(f"remote/bucket/coracle/*/{snapshot}/manifest")), every=0.5)
    forgetful = "helm -n coracle upgrade coracle ./chart --set image=$IMAGE"
    assert "nodes.replicas=3 would stop nodes" in kubernetes.shell(forgetful, code=1)

    kubernetes.shell("""kubectl -n coracle scale deployment coracle-backup --replicas 0
        kubectl -n coracle delete pods --selector app.kubernetes.io/component=backup""")
    shutil.rmtree(volume / "coracle")
    kubernetes.client().set("greeting", "too late")
    kubernetes.shell(guide("Keep backups off-site", 1))
    kubernetes.wait_until_healthy(five)
    assert kubernetes.client(five[4]).get("greeting") == "hello"
    assert kubernetes.kvctl("member list").count("voting") == 5
    kubernetes.assert_clean_exits()


VALUES = """
imagePullSecrets: [{name: registry}]
tolerations: [{key: dedicated, operator: Exists}]
nodeSelector: {topology.kubernetes.io/zone: b}
priorityClassName: system-cluster-critical
nodes:
  {separateMachines: false, storage: 20Gi, storageClass: local,
   env: [{name: KVD_TIMEOUT, value: "900"}, {name: KVD_ANNOUNCE, value: "$(POD).$(DOMAIN):7001"}]}
backup:
  {every: 15m, keep: 96, options: [--keep-daily, "14"], storageClass: local, env: [{name: TZ, value: UTC}]}
"""


def test_chart_values_take_effect_and_an_interrupted_restore_can_be_given_up(kubernetes):
    Path("values.yaml").write_text(VALUES)
    kubernetes.shell(SECRETS + RESTRICT + CERTIFICATES + guide("Start the cluster"))
    kubernetes.wait_until_healthy()
    assert {kubernetes.kubelet.pods[name].spec["nodeName"] for name in NODES} == {"b1"}
    assert kubernetes.kvctl("config get timeout").split() == ["timeout", "900"]
    kubernetes.shell("""helm template coracle chart --set image=$IMAGE,nodes.zoneSpread=DoNotSchedule |
        kubectl create --dry-run=server --validate=strict --warnings-as-errors --filename -""")

    snapshot = kubernetes.wait_for_backup(nodes=3)
    kubernetes.client().set("later", "yes")
    # Pods of another application. They are never scheduled, and the finalizer makes one look as if it didn't stop.
    for component, finalizers in (("node", []), ("backup", ["example.com/wait"])):
        labels = {"app.kubernetes.io/name": "shop", "app.kubernetes.io/component": component}
        spec = kubernetes.kubelet.pods["coracle-0"].spec
        container = {key: spec["containers"][0][key] for key in ("name", "image", "securityContext")}
        spec = {"schedulerName": "none", "securityContext": spec["securityContext"], "containers": [container]}
        metadata = {"name": f"shop-{component}", "labels": labels, "finalizers": finalizers}
        kubernetes.create("/api/v1/namespaces/coracle/pods", metadata, spec=spec)
    kubernetes.shell("kubectl -n coracle delete pod shop-backup --wait=false")
    # After this line, the script waits for the pods' preStop.
    output = kubernetes.shell(f"""./restore cluster {snapshot} >restore.log 2>&1 &
        until grep -qs 'coracle-paused created' restore.log; do kill -0 $!; sleep 0.5; done
        kill $!; wait $! || cat restore.log""")
    assert "Still paused: coracle." in output
    kubernetes.shell("./restore resume")
    kubernetes.wait_until_healthy()

    kubernetes.kubelet.unreachable.add("coracle-1")
    output = kubernetes.shell(f"DELETE_TIMEOUT=15s ./restore cluster {snapshot}", code=1)
    assert kubernetes.api.ask("GET", "/api/v1/namespaces/coracle/pods/shop-node"), "the script deletes only its own pods"
    assert "have not stopped:\n  coracle-1 on b1\nIf a machine" in output and "Still paused: coracle." in output
    assert kubernetes.api.ask("GET", "/api/v1/namespaces/coracle/pods/coracle-1")["metadata"]["deletionGracePeriodSeconds"] == 30
    kubernetes.kubelet.unreachable.clear()
    kubernetes.shell("./restore resume")
    kubernetes.wait_until_healthy()
    assert kubernetes.client().get("later") == "yes"
    kubernetes.wait_for_backup(nodes=3)


@pytest.mark.first
def test_new_manifests_apply_over_the_previous_release_without_locking_anyone_out(kubernetes):
    # The programs are the current ones. They have the previous release's cluster version only if they are held from the start.
    kubernetes.shell(f"git -C {ROOT} archive {HOLDABLE[FLOOR]}:packaging/kubernetes | tar -x")
    append("kustomization.yaml", HOLD)
    kubernetes.shell(SECRETS + RESTRICT + CERTIFICATES + APPLY)
    kubernetes.wait_until_healthy()
    with Writer(kubernetes):
        shutil.copytree(KUSTOMIZE, ".", ignore=shutil.ignore_patterns("kustomization.yaml"), dirs_exist_ok=True)
        kubernetes.shell(LABEL + APPLY)
        kubernetes.wait_for_rollout()
        kubernetes.assert_default_is_disabled()
        kubernetes.assert_only_own_keys()
        kubernetes.wait_for_backup(nodes=3)
        assert kubernetes.client().info("coracle")["cluster_version"] == FLOOR
        kubernetes.shell(FINALIZE)
        until("the upgrade is final", lambda: kubernetes.client().info("coracle")["cluster_version"] == NEWEST)
    kubernetes.assert_clean_exits()
