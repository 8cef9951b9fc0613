#!/bin/sh
set -eu
# Without the user's secret, as in a cluster from release 0.5.0, kvctl logs in as 'default'.
if [ -n "${KVCTL_USER:-}" ]; then login=user; else login=client; fi
ln -sf /run/coracle/$login/password /run/coracle/own/password
