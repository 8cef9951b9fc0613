"""go-redis 5 from Debian's packages, set up for Sentinel and for Redis Cluster."""
# Needs SENTINEL, CLUSTER
import os, sys

os.execvpe("go", ["go", "run", "clients/go_redis.go"] + sys.argv[1:],
           {**os.environ, "GOPATH": "/usr/share/gocode", "GO111MODULE": "off", "CGO_ENABLED": "0"})
