#!/bin/sh
set -eu
trap 'exit 0' TERM
umask 077
cd /run/coracle
while true; do
    pair=certificates/$POD
    # The key and the certificate share a file, so that one rename replaces both.
    if [ -s "$pair.crt" ] && { cat "$pair.key" && echo && cat "$pair.crt"; } >own/next.pem; then
        mv own/next.pem own/node.pem
    else
        echo "waiting for a certificate in the secret $POD-tls"
    fi
    sleep 5 &
    wait
done
