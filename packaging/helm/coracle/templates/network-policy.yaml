{{- if .Values.networkPolicy.enabled }}
# This refuses all other connections to the nodes. The kubelet's probes need no rule.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: coracle
spec:
  podSelector:
    matchLabels: {{ include "coracle.nodeSelector" $ }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: peer }, { port: client }]
      from:
        - podSelector:
            matchLabels: {{ include "coracle.nodeSelector" $ }}
    # The backup schedule and the Jobs.
    - ports: [{ port: client }]
      from:
        - podSelector:
            matchLabels: { app.kubernetes.io/name: coracle }
    {{- /* A rule with an empty list would admit everyone. */}}
    {{- with .Values.networkPolicy.clients }}
    # Applications.
    - ports: [{ port: client }, { port: cluster }]
      from:
        {{- toYaml . | nindent 8 }}
    {{- end }}
    {{- with .Values.networkPolicy.monitoring }}
    # Prometheus, and users of the dashboard.
    - ports: [{ port: https }]
      from:
        {{- toYaml . | nindent 8 }}
    {{- end }}
{{- end }}
