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
          command: [kvctl, --server, "coracle-0.$(DOMAIN):7001,coracle-1.$(DOMAIN):7001,coracle-2.$(DOMAIN):7001"]
          args: [snapshot, schedule, --every, 1h, --keep, "24", /backups/coracle]
          env:
            - { name: NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            - { name: DOMAIN, value: "coracle-nodes.$(NAMESPACE).svc" }
            - { name: KVCTL_PASSWORD_FILE, value: /run/coracle/client/password }
            - { name: KVCTL_TLS_CA_FILE, value: /run/coracle/client/ca.crt }
          # Verification loads the parts of all three nodes.
          resources:
            requests: { cpu: 100m, memory: 256Mi }
            limits: { memory: 4Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: backups, mountPath: /backups }
            - { name: client, mountPath: /run/coracle/client, readOnly: true }
      volumes:
        - { name: backups, persistentVolumeClaim: { claimName: coracle-backups } }
        # 288 is the mode 0440.
        - { name: client, secret: { secretName: coracle-client, defaultMode: 288 } }
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: coracle-backups
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: { storage: 80Gi }
