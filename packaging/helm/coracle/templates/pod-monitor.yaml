{{- if .Values.podMonitor.enabled }}
# The Prometheus Operator names the job after this object, and the alert rules need a job name that contains 'coracle'.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: coracle
  {{- with .Values.podMonitor.labels }}
  labels: {{ toJson . }}
  {{- end }}
spec:
  selector:
    matchLabels: {{ include "coracle.nodeSelector" $ }}
  podMetricsEndpoints:
    - port: https
      scheme: https
      path: /metrics
      interval: 30s
      tlsConfig:
        ca: { secret: { name: coracle-client, key: ca.crt } }
        # Prometheus connects to the pod's IP address. This name is in every node's certificate.
        serverName: localhost
      # The default instance is the IP address, which changes with each restart.
      relabelings:
        - { action: replace, sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance }
{{- end }}
