# Three nodes and scheduled backups on one machine (docs/guides/containers.md). This survives the loss of a container, but not of the machine.
name: coracle

x-node: &node
  image: coracle
  restart: unless-stopped
  stop_grace_period: 30s
  mem_limit: 1g
  read_only: true
  secrets: [password, peer-secret]
  healthcheck:
    # A node answers a read only if it has a quorum.
    test: [CMD, kvctl, --server, "127.0.0.1:7001", dbsize]
    interval: 10s
    timeout: 10s
    # Time to load the data. The first success ends it.
    start_period: 1h

x-environment: &environment
  KVD_CLUSTER_ID: ${CLUSTER_ID:?put CLUSTER_ID into the file .env}
  KVD_ID_FROM_HOSTNAME: "yes"
  KVD_PEERS: 1=node-0:7101,2=node-1:7101,3=node-2:7101
  KVD_REQUIREPASS_FILE: /run/secrets/password
  KVD_PEER_SECRET_FILE: /run/secrets/peer-secret
  KVCTL_PASSWORD_FILE: /run/secrets/password
  # For kvctl import. Only the volume is writable.
  TMPDIR: /var/lib/coracle

# Sentinel and Redis Cluster clients are sent to KVD_ANNOUNCE. If they run in this compose project, remove that variable.
services:
  node-0:
    <<: *node
    hostname: node-0
    environment: { <<: *environment, KVD_ANNOUNCE: "127.0.0.1:7001" }
    ports: ["127.0.0.1:7001:7001"]
    volumes: ["node-0:/var/lib/coracle"]
  node-1:
    <<: *node
    hostname: node-1
    environment: { <<: *environment, KVD_ANNOUNCE: "127.0.0.1:7002" }
    ports: ["127.0.0.1:7002:7001"]
    volumes: ["node-1:/var/lib/coracle"]
  node-2:
    <<: *node
    hostname: node-2
    environment: { <<: *environment, KVD_ANNOUNCE: "127.0.0.1:7003" }
    ports: ["127.0.0.1:7003:7001"]
    volumes: ["node-2:/var/lib/coracle"]
  backup:
    image: coracle
    restart: unless-stopped
    read_only: true
    depends_on:
      node-0: { condition: service_healthy }
      node-1: { condition: service_healthy }
      node-2: { condition: service_healthy }
    entrypoint: [kvctl, --server, "node-0:7001,node-1:7001,node-2:7001"]
    command: [snapshot, schedule, --every, 1h, --keep, "24", /var/lib/coracle/backups]
    environment: { KVCTL_PASSWORD_FILE: /run/secrets/password, TMPDIR: /var/lib/coracle }
    secrets: [password]
    # A new volume takes its owner from this directory of the image.
    volumes: ["backups:/var/lib/coracle"]

volumes: { node-0: {}, node-1: {}, node-2: {}, backups: {} }

secrets:
  password: { file: secrets/password }
  peer-secret: { file: secrets/peer-secret }
