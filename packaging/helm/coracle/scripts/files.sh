#!/bin/sh
trap 'rm -rf /backups/.job; exit' TERM
until [ -e /backups/.job/copied ]; do sleep 1; done
rm -rf /backups/.job
