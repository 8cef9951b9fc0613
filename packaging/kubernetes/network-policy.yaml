# Generated from the Helm chart by packaging/helm/render. You can edit a copy.
# This refuses all other connections to the nodes. The kubelet's probes need no rule.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: coracle
spec:
  podSelector:
    matchLabels: { app.kubernetes.io/component: node }
    matchExpressions:
      - key: app.kubernetes.io/name
        operator: In
        values:
          [coracle, coracle-shard-1, coracle-shard-2, coracle-shard-3, coracle-shard-4, coracle-shard-5, coracle-shard-6,
          coracle-shard-7, coracle-shard-8, coracle-shard-9, coracle-shard-10, coracle-shard-11, coracle-shard-12,
          coracle-shard-13, coracle-shard-14, coracle-shard-15, coracle-shard-16, coracle-shard-17, coracle-shard-18,
          coracle-shard-19, coracle-shard-20, coracle-shard-21, coracle-shard-22, coracle-shard-23, coracle-shard-24,
          coracle-shard-25, coracle-shard-26, coracle-shard-27, coracle-shard-28, coracle-shard-29, coracle-shard-30,
          coracle-shard-31, coracle-shard-32, coracle-shard-33, coracle-shard-34, coracle-shard-35, coracle-shard-36,
          coracle-shard-37, coracle-shard-38, coracle-shard-39, coracle-shard-40, coracle-shard-41, coracle-shard-42,
          coracle-shard-43, coracle-shard-44, coracle-shard-45, coracle-shard-46, coracle-shard-47, coracle-shard-48,
          coracle-shard-49, coracle-shard-50, coracle-shard-51, coracle-shard-52, coracle-shard-53, coracle-shard-54,
          coracle-shard-55, coracle-shard-56, coracle-shard-57, coracle-shard-58, coracle-shard-59, coracle-shard-60,
          coracle-shard-61, coracle-shard-62, coracle-shard-63, coracle-shard-64, coracle-shard-65, coracle-shard-66,
          coracle-shard-67, coracle-shard-68, coracle-shard-69, coracle-shard-70, coracle-shard-71, coracle-shard-72,
          coracle-shard-73, coracle-shard-74, coracle-shard-75, coracle-shard-76, coracle-shard-77, coracle-shard-78,
          coracle-shard-79, coracle-shard-80, coracle-shard-81, coracle-shard-82, coracle-shard-83, coracle-shard-84,
          coracle-shard-85, coracle-shard-86, coracle-shard-87, coracle-shard-88, coracle-shard-89, coracle-shard-90,
          coracle-shard-91, coracle-shard-92, coracle-shard-93, coracle-shard-94, coracle-shard-95, coracle-shard-96,
          coracle-shard-97, coracle-shard-98]
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: peer }, { port: client }]
      from:
        - podSelector:
            matchLabels: { app.kubernetes.io/component: node }
            matchExpressions:
              - key: app.kubernetes.io/name
                operator: In
                values:
                  [coracle, coracle-shard-1, coracle-shard-2, coracle-shard-3, coracle-shard-4, coracle-shard-5, coracle-shard-6,
                  coracle-shard-7, coracle-shard-8, coracle-shard-9, coracle-shard-10, coracle-shard-11, coracle-shard-12,
                  coracle-shard-13, coracle-shard-14, coracle-shard-15, coracle-shard-16, coracle-shard-17, coracle-shard-18,
                  coracle-shard-19, coracle-shard-20, coracle-shard-21, coracle-shard-22, coracle-shard-23, coracle-shard-24,
                  coracle-shard-25, coracle-shard-26, coracle-shard-27, coracle-shard-28, coracle-shard-29, coracle-shard-30,
                  coracle-shard-31, coracle-shard-32, coracle-shard-33, coracle-shard-34, coracle-shard-35, coracle-shard-36,
                  coracle-shard-37, coracle-shard-38, coracle-shard-39, coracle-shard-40, coracle-shard-41, coracle-shard-42,
                  coracle-shard-43, coracle-shard-44, coracle-shard-45, coracle-shard-46, coracle-shard-47, coracle-shard-48,
                  coracle-shard-49, coracle-shard-50, coracle-shard-51, coracle-shard-52, coracle-shard-53, coracle-shard-54,
                  coracle-shard-55, coracle-shard-56, coracle-shard-57, coracle-shard-58, coracle-shard-59, coracle-shard-60,
                  coracle-shard-61, coracle-shard-62, coracle-shard-63, coracle-shard-64, coracle-shard-65, coracle-shard-66,
                  coracle-shard-67, coracle-shard-68, coracle-shard-69, coracle-shard-70, coracle-shard-71, coracle-shard-72,
                  coracle-shard-73, coracle-shard-74, coracle-shard-75, coracle-shard-76, coracle-shard-77, coracle-shard-78,
                  coracle-shard-79, coracle-shard-80, coracle-shard-81, coracle-shard-82, coracle-shard-83, coracle-shard-84,
                  coracle-shard-85, coracle-shard-86, coracle-shard-87, coracle-shard-88, coracle-shard-89, coracle-shard-90,
                  coracle-shard-91, coracle-shard-92, coracle-shard-93, coracle-shard-94, coracle-shard-95, coracle-shard-96,
                  coracle-shard-97, coracle-shard-98]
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
