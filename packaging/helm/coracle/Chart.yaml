apiVersion: v2
name: coracle
description: A Raft-replicated store that speaks the Redis protocol, with TLS and scheduled backups
type: application
version: 1.2.0
kubeVersion: ">=1.27.0-0"
