# Generated from the Helm chart by packaging/helm/render. You can edit a copy.
# This refuses all other connections to the nodes. The kubelet's probes need no rule.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: coracle
spec:
  podSelector:
    matchLabels: { app.kubernetes.io/part-of: coracle, app.kubernetes.io/component: node }
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: peer }, { port: client }]
      from:
        - podSelector:
            matchLabels: { app.kubernetes.io/part-of: coracle, app.kubernetes.io/component: node }
    # The backup schedule and the Jobs.
    - ports: [{ port: client }]
      from:
        - podSelector:
            matchLabels: { app.kubernetes.io/name: coracle }
    # Applications.
    - ports: [{ port: client }, { port: cluster }]
      from:
        - namespaceSelector:
            matchLabels:
              coracle-client: "true"
    # Prometheus, and users of the dashboard.
    - ports: [{ port: https }]
      from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: monitoring
