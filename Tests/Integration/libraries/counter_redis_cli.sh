#!/bin/sh
# The counter program (see __init__.py) for redis-cli.
set -e
if [ "$1" = version ]; then
    version=$(redis-cli --version)
    echo "$version" | cut -d ' ' -f 2
else
    exec redis-cli -h 127.0.0.1 -p "$2" -r -1 INCR counter
fi
