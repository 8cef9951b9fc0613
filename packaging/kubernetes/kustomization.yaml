# Three nodes with TLS, and scheduled backups. Create the secrets first (docs/guides/containers.md).
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: coracle
# You can add network-policy.yaml and pod-monitor.yaml.
resources: [services.yaml, nodes.yaml, shards.yaml, backup.yaml]
images:
  - name: coracle
    # Replace these with the image that you built from packaging/Containerfile.
    newName: registry.example.com/coracle
    newTag: "1"
