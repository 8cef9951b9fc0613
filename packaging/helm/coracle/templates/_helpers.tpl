{{/* The StatefulSet of a shard. packaging/kubernetes/shards and restore use the same names. */}}
{{- define "coracle.set" -}}
{{ if eq (int .) 0 }}coracle{{ else }}coracle-shard-{{ . }}{{ end }}
{{- end }}

{{/* The nodes of all shards. Their name labels differ, and other applications have a component 'node' too. */}}
{{- define "coracle.nodeSelector" -}}
{ app.kubernetes.io/part-of: coracle, app.kubernetes.io/component: node }
{{- end }}

{{/* 'helm upgrade --reuse-values' leaves out the values that an earlier chart lacked, so these have their defaults here too. */}}
{{- define "coracle.replicas" -}}
{{ .Values.nodes.replicas | default 3 }}
{{- end }}

{{- define "coracle.initialShards" -}}
{{ .Values.initialShards | default 1 }}
{{- end }}

{{/* The pods of a shard, separated by spaces. It takes the root context and the shard. A node's id is its pod's ordinal plus one. */}}
{{- define "coracle.pods" -}}
{{- $shard := last . -}}
{{ range $n := include "coracle.replicas" (first .) | atoi | until }}{{ if $n }} {{ end }}{{ include "coracle.set" $shard }}-{{ add (mul $shard 10000) $n }}{{ end }}
{{- end }}

{{/* A quantity in bytes. The API server rewrites 1.5Gi as 1536Mi. */}}
{{- define "coracle.bytes" -}}
{{- $unit := regexFind "[A-Za-z]*$" (toString .) }}
{{- $factors := dict "m" 1e-3 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "Ki" 0x1p10 "Mi" 0x1p20 "Gi" 0x1p30 "Ti" 0x1p40 "Pi" 0x1p50 }}
{{- get $factors $unit | default 1 | mulf (toString . | trimSuffix $unit) | int64 }}
{{- end }}

{{/* The node id of a pod. */}}
{{- define "coracle.id" -}}
{{ splitList "-" . | last | atoi | add1 }}
{{- end }}

{{/* The value of KVD_PEERS. It takes the root context and a list of shards. */}}
{{- define "coracle.peers" -}}
{{- $peers := list }}
{{- range $shard := last . }}
{{- range $pod := include "coracle.pods" (list (first $) $shard) | splitList " " }}
{{- $peers = printf "%s=%s.$(DOMAIN):7101" (include "coracle.id" $pod) $pod | append $peers }}
{{- end }}
{{- end }}
{{- join "," $peers }}
{{- end }}

{{/*
A container's command. It takes the root context and the names of files in scripts/, which run as one script.
They are not in the image, so the manifests also suit the image of an earlier release. Kubernetes reads $$ as $.
*/}}
{{- define "coracle.command" -}}
command:
  - sh
  - -c
  - |
    {{- range rest . }}
    {{- (first $).Files.Get (printf "scripts/%s.sh" .) | trimPrefix "#!/bin/sh\n" | trim | replace "$$" "$$$$" | nindent 4 }}
    {{- end }}
  - sh
{{- end }}

{{/*
A container's variables. It takes the live workload, the chart's variables as YAML, and the user's. These replace the chart's of the
same name, because server-side apply rejects duplicates. In a replacement, $(NAME) of its own name is the replaced value.
A workload that has duplicates from chart 1.0.0 keeps them: a client-side patch that removes one entry removes both.
*/}}
{{- define "coracle.env" -}}
{{- $own := index . 1 }}
{{- $live := list }}
{{- range (first . | dig "spec" "template" "spec" "containers" (list dict) | first).env }}{{ $live = append $live .name }}{{ end }}
{{- if and (last .) (eq (len $live) (len (uniq $live))) }}
{{- $all := concat (fromYamlArray $own) (last .) }}
{{- $pending := dict }}
{{- range $variable := deepCopy $all }}
{{- $replaced := get $pending .name | default dict }}
{{- if and .value (hasKey $replaced "value") }}
{{- $_ := replace (printf "$(%s)" .name) $replaced.value .value | set $variable "value" }}
{{- end }}
{{- $_ := set $pending .name $variable }}
{{- end }}
{{- $text := "" }}
{{- range $all }}{{ $text = include "coracle.variable" (list $pending .name) | print $text }}{{ end }}
{{- trim $text }}
{{- else }}
{{- $own }}
{{- range last . }}
- {{ toJson . }}
{{- end }}
{{- end }}
{{- end }}

{{/* Prints a pending variable after those that it refers to, because Kubernetes expands only earlier ones. */}}
{{- define "coracle.variable" -}}
{{- $pending := first . }}
{{- with get $pending (last .) }}
{{- $_ := unset $pending .name }}
{{- range regexFindAll `\$\([^)]+\)` (.value | default "") -1 }}
{{- include "coracle.variable" (list $pending (trimAll "$()" .)) }}
{{- end }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{/* The settings of all pods. */}}
{{- define "coracle.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
{{- with .Values.podSecurityContext }}
  {{- toYaml . | nindent 2 }}
{{- else }}
  runAsNonRoot: true
  runAsUser: 7001
  runAsGroup: 7001
  fsGroup: 7001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
{{- end }}
{{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
{{- with get $.Values $key }}
{{ $key }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- end }}

{{/* The settings of all containers. */}}
{{- define "coracle.container" -}}
image: {{ .Values.image }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}

{{/* The variables, mounts and volumes with which kvctl logs in. They take the name of the user's secret. */}}
{{- define "coracle.login.env" -}}
- { name: KVCTL_USER, valueFrom: { secretKeyRef: { name: {{ . }}, key: username } } }
- { name: KVCTL_PASSWORD_FILE, value: /run/coracle/user/password }
- { name: KVCTL_TLS_CA_FILE, value: /run/coracle/client/ca.crt }
{{- end }}

{{- define "coracle.login.mounts" -}}
- { name: client, mountPath: /run/coracle/client, readOnly: true }
- { name: user, mountPath: /run/coracle/user, readOnly: true }
{{- end }}

{{- define "coracle.login.volumes" -}}
# 288 is the mode 0440.
- { name: client, secret: { secretName: coracle-client, defaultMode: 288 } }
- { name: user, secret: { secretName: {{ . }}, defaultMode: 288 } }
{{- end }}

{{/* The mount and the volume of rclone's configuration (scripts/rclone.sh). */}}
{{- define "coracle.rclone.mount" -}}
- { name: rclone, mountPath: /run/coracle/rclone, readOnly: true }
{{- end }}

{{- define "coracle.rclone.volume" -}}
- { name: rclone, secret: { secretName: coracle-rclone, defaultMode: 288, optional: true } }
{{- end }}

{{/* The resources of a container that runs only a shell. */}}
{{- define "coracle.shell.resources" -}}
resources:
  requests: { cpu: 10m, memory: 16Mi }
  limits: { memory: 128Mi }
{{- end }}
