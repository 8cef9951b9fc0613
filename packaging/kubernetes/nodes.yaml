# Generated from the Helm chart by packaging/helm/render. You can edit a copy.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: coracle
spec:
  # No 'unhealthyPodEvictionPolicy: AlwaysAllow': a drain could then evict the last nodes of a shard without a quorum.
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: coracle, app.kubernetes.io/component: node }
---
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
  # With Parallel, some Kubernetes versions ignore this in a rollout, and wait only for the readiness probe.
  minReadySeconds: 10
  selector:
    matchLabels: { app.kubernetes.io/name: coracle, app.kubernetes.io/component: node }
  template:
    metadata:
      labels: { app.kubernetes.io/name: coracle, app.kubernetes.io/part-of: coracle, app.kubernetes.io/component: node }
      annotations:
        kubectl.kubernetes.io/default-container: kvd
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 7001
        runAsGroup: 7001
        fsGroup: 7001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      terminationGracePeriodSeconds: 30
      affinity:
        # Two nodes on one machine would fail together. Remove this on a test cluster with fewer than three machines.
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app.kubernetes.io/name: coracle, app.kubernetes.io/component: node }
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          # DoNotSchedule needs three zones, and leaves a pod pending if its volume shares a zone with that of another.
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app.kubernetes.io/name: coracle, app.kubernetes.io/component: node }
      containers:
        - name: kvd
          image: coracle
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          command:
            - sh
            - -c
            - |
              set -eu
              trap 'exit 0' TERM
              if [ -n "${PAUSED:-}" ]; then echo "kvd is paused for a restore"; fi
              until [ -z "${PAUSED:-}" ] && [ -e "$KVD_TLS_KEY_FILE" ]; do sleep 1; done
              # This file gives a new cluster its users. Later, a node applies only what was edited in it.
              export KVD_ACLFILE="${KVD_ACLFILE:-/run/coracle/user/users}"
              export KVD_MACHINE="${KVD_MACHINE:-${MACHINE:-}}" KVD_ZONE="${KVD_ZONE:-${ZONE:-}}"
              # kvd takes this shell's process id, and reloads its certificates on SIGHUP.
              checksum() { cat "$KVD_TLS_CERT_FILE" "$KVD_TLS_CA_FILE" | cksum; }
              # It refuses a certificate that is not valid yet, so repeat the signal at growing intervals, for 85 minutes after a change.
              seen=$(checksum) age=0 due=0
              while sleep 5; do
                  current=$(checksum)
                  if [ "$current" != "$seen" ]; then seen=$current age=0 due=1; fi
                  age=$((age + 1))
                  if [ "$age" = "$due" ] && [ "$due" -le 1024 ]; then kill -HUP $$$$; due=$((due * 2)); fi
              done &
              exec kvd --config /etc/coracle/kvd.conf "$@"
            - sh
          env:
            - { name: POD, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            - { name: MACHINE, valueFrom: { fieldRef: { fieldPath: spec.nodeName } } }
            # This is empty unless Kubernetes copies the label from the machine to the pod (PodTopologyLabelsAdmission).
            - { name: ZONE, valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } } }
            - { name: DOMAIN, value: "coracle-nodes.$(NAMESPACE).svc" }
            - { name: KVD_CLUSTER_ID, valueFrom: { secretKeyRef: { name: coracle-nodes, key: cluster-id } } }
            - { name: KVD_ID_FROM_HOSTNAME, value: "yes" }
            - { name: KVD_PEERS, value: "1=coracle-0.$(DOMAIN):7101,2=coracle-1.$(DOMAIN):7101,3=coracle-2.$(DOMAIN):7101" }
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
            - { name: PAUSED, valueFrom: { configMapKeyRef: { name: coracle-paused, key: paused, optional: true } } }
            - name: KVD_PEER_CERT_CLUSTER_ID
              valueFrom: { secretKeyRef: { name: coracle-nodes, key: certificate-cluster-id, optional: true } }
            # For 'kubectl exec POD -- kvctl'.
            - { name: KVCTL_USER, valueFrom: { secretKeyRef: { name: coracle-admin, key: username } } }
            - { name: KVCTL_PASSWORD_FILE, value: /run/coracle/user/password }
            - { name: KVCTL_TLS_CA_FILE, value: /run/coracle/client/ca.crt }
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
            limits:
              memory: 2Gi
            requests:
              cpu: "1"
              memory: 2Gi
          volumeMounts:
            - { name: data, mountPath: /var/lib/coracle }
            - { name: tmp, mountPath: /var/tmp }
            - { name: own, mountPath: /run/coracle/own }
            - { name: client, mountPath: /run/coracle/client, readOnly: true }
            - { name: user, mountPath: /run/coracle/user, readOnly: true }
        # All pods of a StatefulSet mount the same secrets, and a subPath mount is never updated. So this container, which
        # opens no port, keeps copying the pod's own key to kvd.
        - name: certificate
          image: coracle
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          command:
            - sh
            - -c
            - |
              set -eu
              trap 'exit 0' TERM
              umask 077
              cd /run/coracle
              while true; do
                  pair=certificates/$POD
                  # The key and the certificate share a file, so that one rename replaces both.
                  if [ -s "$pair.crt" ] && { cat "$pair.key" && echo && cat "$pair.crt"; } >own/next.pem; then
                      mv own/next.pem own/node.pem
                  else
                      echo "waiting for a certificate in the secret $POD-tls"
                  fi
                  sleep 5 &
                  wait
              done
            - sh
          env:
            - { name: POD, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
          resources:
            requests: { cpu: 10m, memory: 16Mi }
            limits: { memory: 128Mi }
          volumeMounts:
            - { name: certificates, mountPath: /run/coracle/certificates, readOnly: true }
            - { name: own, mountPath: /run/coracle/own }
      volumes:
        # For 'kvctl import'. In the data volume, its temporary files would take the space that kvd needs.
        - { name: tmp, emptyDir: {} }
        # 288 is the mode 0440.
        - { name: client, secret: { secretName: coracle-client, defaultMode: 288 } }
        - { name: user, secret: { secretName: coracle-admin, defaultMode: 288 } }
        - { name: own, emptyDir: { medium: Memory } }
        - name: certificates
          projected:
            defaultMode: 288
            sources:
              - secret:
                  name: coracle-0-tls
                  optional: true
                  items: [{ key: tls.crt, path: coracle-0.crt }, { key: tls.key, path: coracle-0.key }]
              - secret:
                  name: coracle-1-tls
                  optional: true
                  items: [{ key: tls.crt, path: coracle-1.crt }, { key: tls.key, path: coracle-1.key }]
              - secret:
                  name: coracle-2-tls
                  optional: true
                  items: [{ key: tls.crt, path: coracle-2.crt }, { key: tls.key, path: coracle-2.key }]
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 10Gi }
