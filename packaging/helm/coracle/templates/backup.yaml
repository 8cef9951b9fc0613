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
      {{- with $.Values.podAnnotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      {{- include "coracle.pod" . | nindent 6 }}
      containers:
        - name: kvctl
          {{- include "coracle.container" . | nindent 10 }}
          {{- include "coracle.command" (list . "rclone" "backup") | nindent 10 }}
          args: [snapshot, schedule, --every, {{ quote .Values.backup.every }}, {{ with .Values.backup.keep }}--keep, "{{ int . }}", {{ end }}{{ with .Values.backup.remote }}--remote, {{ quote . }}, {{ end }}{{ range .Values.backup.options }}{{ quote . }}, {{ end }}/backups/coracle]
          env:
            {{- $live := lookup "apps/v1" "Deployment" .Release.Namespace "coracle-backup" }}
            {{- include "coracle.env" (list $live (include "coracle.backup.env" .) .Values.backup.env) | nindent 12 }}
          resources:
            {{- toYaml .Values.backup.resources | nindent 12 }}
          volumeMounts:
            - { name: backups, mountPath: /backups }
            - { name: tmp, mountPath: /var/tmp }
            {{- include "coracle.login.mounts" . | nindent 12 }}
            {{- include "coracle.rclone.mount" . | nindent 12 }}
      volumes:
        - { name: backups, persistentVolumeClaim: { claimName: coracle-backups } }
        # For 'kvctl import'.
        - { name: tmp, emptyDir: {} }
        {{- include "coracle.login.volumes" "coracle-backup" | nindent 8 }}
        {{- include "coracle.rclone.volume" . | nindent 8 }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: coracle-backups
  # 'helm uninstall' must not delete the backups.
  annotations: { helm.sh/resource-policy: keep }
spec:
  accessModes: [ReadWriteOnce]
  {{- with .Values.backup.storageClass }}
  storageClassName: {{ quote . }}
  {{- end }}
  resources:
    requests: { storage: {{ .Values.backup.storage }} }

{{- define "coracle.backup.env" -}}
- { name: NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
- { name: DOMAIN, value: "coracle-nodes.$(NAMESPACE).svc" }
{{- include "coracle.login.env" "coracle-backup" | nindent 0 }}
{{- end }}
