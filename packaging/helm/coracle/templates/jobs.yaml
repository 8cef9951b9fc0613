{{- range $name := list "restore" "replace-shard" }}
{{- $logsIn := eq $name "replace-shard" }}
---
# This never runs by itself. The script 'restore' creates a Job from it, with the variable{{ if $logsIn }}s SERVERS and{{ end }} ARGUMENTS.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: coracle-{{ $name }}
spec:
  suspend: true
  schedule: "@yearly"
  jobTemplate:
    spec:
      backoffLimit: 0
      template:
        metadata:
          labels: { app.kubernetes.io/name: coracle, app.kubernetes.io/component: restore }
          {{- with $.Values.podAnnotations }}
          annotations: {{ toJson . }}
          {{- end }}
        spec:
          {{- include "coracle.pod" $ | nindent 10 }}
          restartPolicy: Never
          initContainers:
            - name: kvctl
              {{- include "coracle.container" $ | nindent 14 }}
              {{- if $logsIn }}
              {{- include "coracle.command" (list $ "job") | nindent 14 }}
              args: [--server, "$(SERVERS)", shard, replace, --into, /backups/.job/new]
              {{- else }}
              {{- include "coracle.command" (list $ "rclone" "job") | nindent 14 }}
              args: [--data, /backups/.job/new, snapshot, restore, --nodes, "{{ include "coracle.replicas" $ }}"]
              {{- end }}
              {{- if or $logsIn $.Values.backup.env }}
              env:
                {{- $own := ternary (include "coracle.login.env" "coracle-admin") "" $logsIn }}
                {{- /* If a Job has duplicates, so has the backup pod. */}}
                {{- $live := lookup "apps/v1" "Deployment" $.Release.Namespace "coracle-backup" }}
                {{- include "coracle.env" (list $live $own $.Values.backup.env) | nindent 16 }}
              {{- end }}
              resources:
                {{- toYaml $.Values.backup.resources | nindent 16 }}
              volumeMounts:
                - { name: backups, mountPath: /backups }
                {{- if $logsIn }}
                {{- include "coracle.login.mounts" . | nindent 16 }}
                {{- else }}
                {{- include "coracle.rclone.mount" . | nindent 16 }}
                {{- end }}
          containers:
            # No pod can mount the volumes of several zones, so this waits while the script copies the data directories to the nodes.
            - name: files
              {{- include "coracle.container" $ | nindent 14 }}
              {{- include "coracle.command" (list $ "files") | nindent 14 }}
              {{- include "coracle.shell.resources" . | nindent 14 }}
              volumeMounts:
                - { name: backups, mountPath: /backups }
          volumes:
            - { name: backups, persistentVolumeClaim: { claimName: coracle-backups } }
            {{- if $logsIn }}
            {{- include "coracle.login.volumes" "coracle-admin" | nindent 12 }}
            {{- else }}
            {{- include "coracle.rclone.volume" . | nindent 12 }}
            {{- end }}
{{- end }}
