#!/bin/sh
set -euf
rm -rf /backups/.job
mkdir -m 700 /backups/.job
# shellcheck disable=SC2086
exec kvctl "$@" $ARGUMENTS
