#!/bin/sh
# The secret coracle-rclone is optional.
if [ -e /run/coracle/rclone/rclone.conf ]; then export RCLONE_CONFIG="${RCLONE_CONFIG:-/run/coracle/rclone/rclone.conf}"; fi
