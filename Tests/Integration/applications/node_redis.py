"""node-redis 4 from Debian's packages, set up for Redis Cluster and for one server."""
# Needs CLUSTER
import os, sys

os.execvpe("node", ["node", "clients/node_redis.js"] + sys.argv[1:], {**os.environ, "NODE_PATH": "/usr/share/nodejs"})
