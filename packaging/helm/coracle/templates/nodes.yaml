{{- $initial := include "coracle.initialShards" . | atoi }}
{{- if gt $initial (int .Values.shards) }}
{{- fail (printf "initialShards=%d is more than shards=%d. Set both for a new cluster, and lower both after 'kvctl shard remove'." $initial (int .Values.shards)) }}
{{- end }}
{{- $service := (lookup "v1" "Service" .Release.Namespace "coracle-nodes").metadata }}
{{- range $shard := until (int .Values.shards) }}
{{- $name := include "coracle.set" $shard }}
{{- $labels := printf "{ app.kubernetes.io/name: %s, app.kubernetes.io/component: node }" $name }}
{{- /*
Argo CD and 'helm rollback' skip upgrade-check.yaml, so they must not delete a shard that an earlier revision lacks.
'helm uninstall' then keeps it too, so the service owns it, and Kubernetes deletes both together.
*/}}
{{- $owner := and (ge $shard $initial) $service }}
{{- $annotations := list }}
{{- if $shard }}{{ $annotations = append $annotations "argocd.argoproj.io/sync-options: Prune=false" }}{{ end }}
{{- if $owner }}{{ $annotations = append $annotations "helm.sh/resource-policy: keep" }}{{ end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  {{- with $annotations }}
  annotations: { {{ join ", " . }} }
  {{- end }}
  {{- with $owner }}
  ownerReferences: [{ apiVersion: v1, kind: Service, name: {{ .name }}, uid: {{ quote .uid }} }]
  {{- end }}
spec:
  serviceName: coracle-nodes
  # This must match KVD_PEERS. Scaling alone does not change the cluster's members.
  replicas: {{ include "coracle.replicas" $ }}
  {{- if $shard }}
  ordinals: { start: {{ mul $shard 10000 }} }
  {{- end }}
  # The first pod can't become ready without the others.
  podManagementPolicy: Parallel
  # With Parallel, some Kubernetes versions ignore this in a rollout, and wait only for the readiness probe.
  minReadySeconds: 10
  selector:
    matchLabels: {{ $labels }}
  template:
    metadata:
      labels: { app.kubernetes.io/name: {{ $name }}, app.kubernetes.io/part-of: coracle, app.kubernetes.io/component: node }
      annotations:
        {{- merge (dict) ($.Values.podAnnotations | default dict) (dict "kubectl.kubernetes.io/default-container" "kvd") | toYaml | nindent 8 }}
    spec:
      {{- include "coracle.pod" $ | nindent 6 }}
      terminationGracePeriodSeconds: 30
      {{- if $.Values.nodes.separateMachines }}
      affinity:
        # Two nodes on one machine would fail together. Remove this on a test cluster with fewer than three machines.
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{ $labels }}
      {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          # DoNotSchedule needs three zones, and leaves a pod pending if its volume shares a zone with that of another.
          whenUnsatisfiable: {{ $.Values.nodes.zoneSpread }}
          {{- if eq $.Values.nodes.zoneSpread "DoNotSchedule" }}
          minDomains: 3
          {{- end }}
          labelSelector:
            matchLabels: {{ $labels }}
      containers:
        - name: kvd
          {{- include "coracle.container" $ | nindent 10 }}
          {{- include "coracle.command" (list $ "node") | nindent 10 }}
          env:
            {{- $live := lookup "apps/v1" "StatefulSet" $.Release.Namespace $name }}
            {{- include "coracle.env" (list $live (include "coracle.node.env" (list $ $shard)) $.Values.nodes.env) | nindent 12 }}
          ports:
            - { name: client, containerPort: 7001 }
            - { name: peer, containerPort: 7101 }
            - { name: cluster, containerPort: 7202 }
            - { name: https, containerPort: 7401 }
          # The node keeps serving until the service has stopped sending it connections. On SIGTERM, it transfers its leadership.
          lifecycle:
            preStop: { exec: { command: [sleep, "5"] } }
          # A node that loads its data passes /health for as long as it advances. The hour is for a pod that is paused or has no certificate yet.
          startupProbe:
            httpGet: { scheme: HTTPS, port: https, path: /health }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 1800
          # Not /ready: a restart does not help a node that lacks a quorum.
          livenessProbe:
            httpGet: { scheme: HTTPS, port: https, path: /health }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { scheme: HTTPS, port: https, path: /ready }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          # kvd reads the memory limit from its cgroup. There is no CPU limit, because throttling delays Raft heartbeats.
          resources:
            {{- toYaml $.Values.nodes.resources | nindent 12 }}
          volumeMounts:
            - { name: data, mountPath: /var/lib/coracle }
            - { name: tmp, mountPath: /var/tmp }
            - { name: own, mountPath: /run/coracle/own }
            {{- include "coracle.login.mounts" . | nindent 12 }}
        # All pods of a StatefulSet mount the same secrets, and a subPath mount is never updated. So this container, which
        # opens no port, keeps copying the pod's own key to kvd.
        - name: certificate
          {{- include "coracle.container" $ | nindent 10 }}
          {{- include "coracle.command" (list $ "certificate") | nindent 10 }}
          env:
            - { name: POD, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
          {{- include "coracle.shell.resources" . | nindent 10 }}
          volumeMounts:
            - { name: certificates, mountPath: /run/coracle/certificates, readOnly: true }
            - { name: own, mountPath: /run/coracle/own }
      volumes:
        # For 'kvctl import'. In the data volume, its temporary files would take the space that kvd needs.
        - { name: tmp, emptyDir: {} }
        {{- include "coracle.login.volumes" "coracle-admin" | nindent 8 }}
        - { name: own, emptyDir: { medium: Memory } }
        - name: certificates
          projected:
            defaultMode: 288
            sources:
              {{- range include "coracle.pods" (list $ $shard) | splitList " " }}
              - secret:
                  name: {{ . }}-tls
                  optional: true
                  items: [{ key: tls.crt, path: {{ . }}.crt }, { key: tls.key, path: {{ . }}.key }]
              {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $.Values.nodes.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: { storage: {{ $.Values.nodes.storage }} }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  {{- with $annotations }}
  annotations: { {{ join ", " . }} }
  {{- end }}
  {{- with $owner }}
  ownerReferences: [{ apiVersion: v1, kind: Service, name: {{ .name }}, uid: {{ quote .uid }} }]
  {{- end }}
spec:
  # No 'unhealthyPodEvictionPolicy: AlwaysAllow': a drain could then evict the last nodes of a shard without a quorum.
  maxUnavailable: 1
  selector:
    matchLabels: {{ $labels }}
{{- end }}

{{- /* The chart's variables for kvd. It takes the root context and the shard. */}}
{{- define "coracle.node.env" -}}
{{- $root := first . }}
{{- $shard := last . }}
{{- $name := include "coracle.set" $shard }}
{{- $initial := include "coracle.initialShards" $root | atoi -}}
- { name: POD, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
- { name: NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
- { name: MACHINE, valueFrom: { fieldRef: { fieldPath: spec.nodeName } } }
# This is empty unless Kubernetes copies the label from the machine to the pod (PodTopologyLabelsAdmission).
- { name: ZONE, valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } } }
- { name: DOMAIN, value: "coracle-nodes.$(NAMESPACE).svc" }
- { name: KVD_CLUSTER_ID, valueFrom: { secretKeyRef: { name: coracle-nodes, key: cluster-id } } }
- { name: KVD_ID_FROM_HOSTNAME, value: "yes" }
- { name: KVD_PEERS, value: "{{ include "coracle.peers" (list $root (ternary (until $initial) (list 0 $shard) (lt $shard $initial))) }}" }
{{- if ge $shard $initial }}
- { name: KVD_NEW_SHARD, value: "yes" }
{{- else if gt $initial 1 }}
- { name: KVD_SHARDS, value: "{{ $initial }}" }
{{- end }}
{{- with $root.Values.holdVersion }}
- { name: KVD_HOLD_VERSION, value: "{{ . }}" }
{{- end }}
- { name: KVD_DATA, value: /var/lib/coracle/data }
- { name: KVD_LISTEN, value: "*:7001" }
- { name: KVD_PEER_LISTEN, value: "*:7101" }
- { name: KVD_CLUSTER_LISTEN, value: "*:7202" }
- { name: KVD_HTTP, value: "*:7401" }
- { name: KVD_ANNOUNCE, value: "$(POD).$(DOMAIN)" }
- { name: KVD_TLS_CA_FILE, value: /run/coracle/client/ca.crt }
- { name: KVD_TLS_CERT_FILE, value: /run/coracle/own/node.pem }
- { name: KVD_TLS_KEY_FILE, value: /run/coracle/own/node.pem }
# Not 'mutual': the kubelet's probes have no client certificate.
- { name: KVD_HTTP_TLS, value: required }
# The script 'restore' sets these two.
- { name: PAUSED, valueFrom: { configMapKeyRef: { name: {{ $name }}-paused, key: paused, optional: true } } }
- name: KVD_PEER_CERT_CLUSTER_ID
  valueFrom: { secretKeyRef: { name: coracle-nodes, key: certificate-cluster-id, optional: true } }
# For 'kubectl exec POD -- kvctl'.
{{- include "coracle.login.env" "coracle-admin" | nindent 0 }}
{{- end }}
