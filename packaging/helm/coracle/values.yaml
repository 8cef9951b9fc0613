# Create the secrets first (docs/guides/containers.md). The objects have fixed names, so give each cluster its own namespace.
# Keep your values in a file, and pass it to every 'helm upgrade': a value that you leave out can return to its default.

# Required: the image that you built from packaging/Containerfile, with its tag.
image: ""
imagePullSecrets: []

# Each shard is a StatefulSet. Run 'kvctl shard add' after you raise this, and remove a shard BEFORE you lower it.
shards: 1
# How many of them a new cluster starts with. These need no 'kvctl shard add'. Never raise this after the installation.
initialShards: 1

# During an upgrade: keep the cluster at this cluster version until 'kvctl upgrade finalize' (docs/guides/upgrading.md).
# It is 8 for an upgrade from release 0.7.0, or 0 for no hold. A value that is left from an earlier upgrade has no effect.
holdVersion: 0

# These apply to all pods.
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
# This replaces the whole default, which has the user, group and fsGroup 7001. The pods need an fsGroup to read their secrets.
# Where the platform assigns these, as OpenShift does, use { runAsNonRoot: true, seccompProfile: { type: RuntimeDefault } }.
podSecurityContext: {}

nodes:
  # The nodes of each shard: 3 or 5. Changing this later does not change the members (docs/guides/membership.md).
  replicas: 3
  # Set this only for the upgrade that lowers replicas, after 'kvctl member remove'.
  allowShrink: false
  # kvd reads the memory limit from its cgroup. There is no CPU limit, because throttling delays Raft heartbeats.
  resources:
    requests: { cpu: "1", memory: 2Gi }
    limits: { memory: 2Gi }
  # Kubernetes can't change these two in an existing StatefulSet, but the guide says how to grow the volumes.
  # An empty class is the default one.
  storage: 10Gi
  storageClass: ""
  # More variables, such as { name: KVD_HEARTBEAT_MS, value: "100" }. Quote numbers. Each replaces the chart's of the same name.
  env: []
  # Set this to false on a test cluster with fewer machines than replicas.
  separateMachines: true
  # With DoNotSchedule, a pod stays pending rather than spread its shard unevenly, or over fewer than three zones.
  zoneSpread: ScheduleAnyway

backup:
  every: 1h
  # An empty value leaves the default to kvctl.
  keep: 24
  # An rclone remote for an off-site copy, such as s3:bucket/coracle. Put rclone.conf into the secret coracle-rclone.
  remote: ""
  # More options of 'kvctl snapshot schedule', such as [--keep-daily, "14"]. Quote numbers.
  options: []
  storage: 80Gi
  storageClass: ""
  # These two also apply to the Jobs. A restore needs 1.3 times the memory that one shard uses.
  env: []
  resources:
    requests: { cpu: 100m, memory: 256Mi }
    limits: { memory: 4Gi }

# A Certificate for each pod. The issuer must accept URI names, and the secret coracle-client must contain its CA.
certManager:
  enabled: false
  # The cluster id that the certificates name. Don't change it after a restore.
  clusterId: ""
  issuerRef: { kind: Issuer, name: coracle }
  # The certificates name the pod and the service, also with this domain.
  clusterDomain: cluster.local
  # More names for all certificates, such as those of a load balancer.
  dnsNames: []
  ipAddresses: []

# For the Prometheus Operator.
podMonitor:
  enabled: false
  # The labels by which your Prometheus selects PodMonitors.
  labels: {}

networkPolicy:
  enabled: false
  # The pods that may connect to the client and cluster ports.
  clients:
    - namespaceSelector:
        matchLabels: { coracle-client: "true" }
  # The pods that may read the HTTP port.
  monitoring:
    - namespaceSelector:
        matchLabels: { kubernetes.io/metadata.name: monitoring }
