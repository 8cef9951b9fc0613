{{- if .Values.certManager.enabled }}
{{- $cluster := required "certManager.clusterId must be the content of the file cluster-id" .Values.certManager.clusterId }}
{{- $namespace := .Release.Namespace }}
{{- $domain := .Values.certManager.clusterDomain | default "cluster.local" }}
{{- range $shard := until (int .Values.shards) }}
{{- range $pod := include "coracle.pods" (list $ $shard) | splitList " " }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $pod }}
spec:
  secretName: {{ $pod }}-tls
  issuerRef: {{ toJson $.Values.certManager.issuerRef }}
  commonName: {{ $pod }}
  uris: ["coracle://{{ $cluster }}/{{ include "coracle.id" $pod }}"]
  dnsNames:
    - {{ $pod }}.coracle-nodes.{{ $namespace }}.svc
    - {{ $pod }}.coracle-nodes.{{ $namespace }}.svc.{{ $domain }}
    - coracle
    - coracle.{{ $namespace }}
    - coracle.{{ $namespace }}.svc
    - coracle.{{ $namespace }}.svc.{{ $domain }}
    - localhost
    {{- range $.Values.certManager.dnsNames }}
    - {{ quote . }}
    {{- end }}
  {{- with $.Values.certManager.ipAddresses }}
  ipAddresses: {{ toJson . }}
  {{- end }}
  usages: [digital signature, server auth, client auth]
  privateKey: { algorithm: ECDSA, size: 256, rotationPolicy: Always }
{{- end }}
{{- end }}
{{- end }}
