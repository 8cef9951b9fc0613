{{- if .Values.certManager.enabled }}
{{- $cluster := required "certManager.clusterId must be the content of the file cluster-id" .Values.certManager.clusterId }}
{{- range $shard := until (int .Values.shards) }}
{{- range $pod := include "coracle.pods" $shard | splitList " " }}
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
  dnsNames: [{{ $pod }}.coracle-nodes.{{ $.Release.Namespace }}.svc, coracle.{{ $.Release.Namespace }}.svc, localhost]
  usages: [digital signature, server auth, client auth]
  privateKey: { algorithm: ECDSA, size: 256, rotationPolicy: Always }
{{- end }}
{{- end }}
{{- end }}
