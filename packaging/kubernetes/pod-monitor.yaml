# Generated from the Helm chart by packaging/helm/render. You can edit a copy.
# The Prometheus Operator names the job after this object, and the alert rules need a job name that contains 'coracle'.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: coracle
spec:
  selector:
    matchLabels: { app.kubernetes.io/part-of: coracle, app.kubernetes.io/component: node }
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
