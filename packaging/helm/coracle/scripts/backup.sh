#!/bin/sh
exec kvctl --server "coracle-0.$DOMAIN:7001,coracle-1.$DOMAIN:7001,coracle-2.$DOMAIN:7001" "$@"
