apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: coracle
spec:
  serviceName: coracle-nodes
  # This must match KVD_PEERS. Scaling alone does not change the cluster's members.
  replicas: 3
  # The first pod can't become ready without the others.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels: { app.kubernetes.io/name: coracle, app.kubernetes.io/component: node }
  template:
    metadata:
      labels: { app.kubernetes.io/name: coracle, app.kubernetes.io/component: node }
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 7001
        runAsGroup: 7001
        fsGroup: 7001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      affinity:
        # Two nodes on one machine would fail together. Remove this on a test cluster with fewer than three machines.
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app.kubernetes.io/name: coracle, app.kubernetes.io/component: node }
      containers:
        - name: kvd
          image: coracle
          env:
            - { name: POD, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            - { name: DOMAIN, value: "coracle-nodes.$(NAMESPACE).svc" }
            - { name: KVD_CLUSTER_ID, valueFrom: { secretKeyRef: { name: coracle-nodes, key: cluster-id } } }
            - { name: KVD_ID_FROM_HOSTNAME, value: "yes" }
            - { name: KVD_PEERS, value: "1=coracle-0.$(DOMAIN):7101,2=coracle-1.$(DOMAIN):7101,3=coracle-2.$(DOMAIN):7101" }
            - { name: KVD_DATA, value: /var/lib/coracle/data }
            - { name: KVD_LISTEN, value: "*:7001" }
            - { name: KVD_PEER_LISTEN, value: "*:7101" }
            - { name: KVD_HTTP, value: "*:7401" }
            - { name: KVD_ANNOUNCE, value: "$(POD).$(DOMAIN)" }
            - { name: KVD_REQUIREPASS_FILE, value: /run/coracle/client/password }
            - { name: KVD_TLS_CA_FILE, value: /run/coracle/client/ca.crt }
            - { name: KVD_TLS_CERT_FILE, value: "/run/coracle/nodes/$(POD).crt" }
            - { name: KVD_TLS_KEY_FILE, value: "/run/coracle/nodes/$(POD).key" }
            # Not 'mutual': the kubelet's probes have no client certificate.
            - { name: KVD_HTTP_TLS, value: required }
            # For 'kubectl exec POD -- kvctl'.
            - { name: KVCTL_PASSWORD_FILE, value: /run/coracle/client/password }
            - { name: KVCTL_TLS_CA_FILE, value: /run/coracle/client/ca.crt }
          ports:
            - { name: client, containerPort: 7001 }
            - { name: peer, containerPort: 7101 }
            - { name: https, containerPort: 7401 }
          # A node that loads its data passes /health for as long as it advances. The hour is for releases up to 0.5.0, which don't.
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
            requests: { cpu: "1", memory: 2Gi }
            limits: { memory: 2Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/coracle }
            - { name: nodes, mountPath: /run/coracle/nodes, readOnly: true }
            - { name: client, mountPath: /run/coracle/client, readOnly: true }
      volumes:
        # 288 is the mode 0440.
        - { name: nodes, secret: { secretName: coracle-nodes, defaultMode: 288 } }
        - { name: client, secret: { secretName: coracle-client, defaultMode: 288 } }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 10Gi }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: coracle
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: coracle, app.kubernetes.io/component: node }
