# Generated from the Helm chart by packaging/helm/render. You can edit a copy.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: coracle-backups
  # 'helm uninstall' must not delete the backups.
  annotations: { helm.sh/resource-policy: keep }
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: { storage: 80Gi }
---
# The backup job. It is not a CronJob, because 'snapshot schedule' keeps running: it also verifies backups and deletes old ones.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: coracle-backup
spec:
  replicas: 1
  # Only one process may use the backup directory.
  strategy: { type: Recreate }
  selector:
    matchLabels: { app.kubernetes.io/name: coracle, app.kubernetes.io/component: backup }
  template:
    metadata:
      labels: { app.kubernetes.io/name: coracle, app.kubernetes.io/component: backup }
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
      containers:
        - name: kvctl
          image: coracle
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          command:
            - sh
            - -c
            - |
              # The secret coracle-rclone is optional.
              if [ -e /run/coracle/rclone/rclone.conf ]; then export RCLONE_CONFIG="${RCLONE_CONFIG:-/run/coracle/rclone/rclone.conf}"; fi
              exec kvctl --server "coracle-0.$DOMAIN:7001,coracle-1.$DOMAIN:7001,coracle-2.$DOMAIN:7001" "$@"
            - sh
          args: [snapshot, schedule, --every, "1h", --keep, "24", /backups/coracle]
          env:
            - { name: NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            - { name: DOMAIN, value: "coracle-nodes.$(NAMESPACE).svc" }
            - { name: KVCTL_USER, valueFrom: { secretKeyRef: { name: coracle-backup, key: username } } }
            - { name: KVCTL_PASSWORD_FILE, value: /run/coracle/user/password }
            - { name: KVCTL_TLS_CA_FILE, value: /run/coracle/client/ca.crt }
          resources:
            limits:
              memory: 4Gi
            requests:
              cpu: 100m
              memory: 256Mi
          volumeMounts:
            - { name: backups, mountPath: /backups }
            - { name: tmp, mountPath: /var/tmp }
            - { name: client, mountPath: /run/coracle/client, readOnly: true }
            - { name: user, mountPath: /run/coracle/user, readOnly: true }
            - { name: rclone, mountPath: /run/coracle/rclone, readOnly: true }
      volumes:
        - { name: backups, persistentVolumeClaim: { claimName: coracle-backups } }
        # For 'kvctl import'.
        - { name: tmp, emptyDir: {} }
        # 288 is the mode 0440.
        - { name: client, secret: { secretName: coracle-client, defaultMode: 288 } }
        - { name: user, secret: { secretName: coracle-backup, defaultMode: 288 } }
        - { name: rclone, secret: { secretName: coracle-rclone, defaultMode: 288, optional: true } }
---
# This never runs by itself. The script 'restore' creates a Job from it, with the variable ARGUMENTS.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: coracle-restore
spec:
  suspend: true
  schedule: "@yearly"
  jobTemplate:
    spec:
      backoffLimit: 0
      template:
        metadata:
          labels: { app.kubernetes.io/name: coracle, app.kubernetes.io/component: restore }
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
          restartPolicy: Never
          initContainers:
            - name: kvctl
              image: coracle
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: { drop: [ALL] }
              command:
                - sh
                - -c
                - |
                  # The secret coracle-rclone is optional.
                  if [ -e /run/coracle/rclone/rclone.conf ]; then export RCLONE_CONFIG="${RCLONE_CONFIG:-/run/coracle/rclone/rclone.conf}"; fi
                  set -euf
                  rm -rf /backups/.job
                  mkdir -m 700 /backups/.job
                  # shellcheck disable=SC2086
                  exec kvctl "$@" $ARGUMENTS
                - sh
              args: [--data, /backups/.job/new, snapshot, restore, --nodes, "3"]
              resources:
                limits:
                  memory: 4Gi
                requests:
                  cpu: 100m
                  memory: 256Mi
              volumeMounts:
                - { name: backups, mountPath: /backups }
                - { name: rclone, mountPath: /run/coracle/rclone, readOnly: true }
          containers:
            # No pod can mount the volumes of several zones, so this waits while the script copies the data directories to the nodes.
            - name: files
              image: coracle
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: { drop: [ALL] }
              command:
                - sh
                - -c
                - |
                  trap 'rm -rf /backups/.job; exit' TERM
                  until [ -e /backups/.job/copied ]; do sleep 1; done
                  rm -rf /backups/.job
                - sh
              resources:
                requests: { cpu: 10m, memory: 16Mi }
                limits: { memory: 128Mi }
              volumeMounts:
                - { name: backups, mountPath: /backups }
          volumes:
            - { name: backups, persistentVolumeClaim: { claimName: coracle-backups } }
            - { name: rclone, secret: { secretName: coracle-rclone, defaultMode: 288, optional: true } }
---
# This never runs by itself. The script 'restore' creates a Job from it, with the variables SERVERS and ARGUMENTS.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: coracle-replace-shard
spec:
  suspend: true
  schedule: "@yearly"
  jobTemplate:
    spec:
      backoffLimit: 0
      template:
        metadata:
          labels: { app.kubernetes.io/name: coracle, app.kubernetes.io/component: restore }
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
          restartPolicy: Never
          initContainers:
            - name: kvctl
              image: coracle
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: { drop: [ALL] }
              command:
                - sh
                - -c
                - |
                  set -euf
                  rm -rf /backups/.job
                  mkdir -m 700 /backups/.job
                  # shellcheck disable=SC2086
                  exec kvctl "$@" $ARGUMENTS
                - sh
              args: [--server, "$(SERVERS)", shard, replace, --into, /backups/.job/new]
              env:
                - { name: KVCTL_USER, valueFrom: { secretKeyRef: { name: coracle-admin, key: username } } }
                - { name: KVCTL_PASSWORD_FILE, value: /run/coracle/user/password }
                - { name: KVCTL_TLS_CA_FILE, value: /run/coracle/client/ca.crt }
              resources:
                limits:
                  memory: 4Gi
                requests:
                  cpu: 100m
                  memory: 256Mi
              volumeMounts:
                - { name: backups, mountPath: /backups }
                - { name: client, mountPath: /run/coracle/client, readOnly: true }
                - { name: user, mountPath: /run/coracle/user, readOnly: true }
          containers:
            # No pod can mount the volumes of several zones, so this waits while the script copies the data directories to the nodes.
            - name: files
              image: coracle
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: { drop: [ALL] }
              command:
                - sh
                - -c
                - |
                  trap 'rm -rf /backups/.job; exit' TERM
                  until [ -e /backups/.job/copied ]; do sleep 1; done
                  rm -rf /backups/.job
                - sh
              resources:
                requests: { cpu: 10m, memory: 16Mi }
                limits: { memory: 128Mi }
              volumeMounts:
                - { name: backups, mountPath: /backups }
          volumes:
            - { name: backups, persistentVolumeClaim: { claimName: coracle-backups } }
            # 288 is the mode 0440.
            - { name: client, secret: { secretName: coracle-client, defaultMode: 288 } }
            - { name: user, secret: { secretName: coracle-admin, defaultMode: 288 } }
