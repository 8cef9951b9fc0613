# A DNS name for each pod. Both services cover the nodes of all shards, whose name labels differ.
apiVersion: v1
kind: Service
metadata:
  name: coracle-nodes
spec:
  clusterIP: None
  # A pod is ready only when it has a quorum, so the nodes must find each other before that.
  publishNotReadyAddresses: true
  selector: {{ include "coracle.nodeSelector" $ }}
  ports:
    - { name: client, port: 7001 }
    - { name: peer, port: 7101 }
    - { name: cluster, port: 7202 }
    - { name: https, port: 7401, targetPort: https }
---
# The address for applications. It leads to any ready node, because every node serves every command.
apiVersion: v1
kind: Service
metadata:
  name: coracle
spec:
  selector: {{ include "coracle.nodeSelector" $ }}
  ports:
    - { name: client, port: 6379, targetPort: client }
    - { name: cluster, port: 7202, targetPort: cluster }
