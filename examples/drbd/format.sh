#!/bin/sh
# Creates the file system. Run it once, as root on one node, after install.sh and before `steadfast apply`.
# DRBD copies the disk to the other node when the cluster starts both. Do not run it on a node that replaces another.
set -eu
drbdadm up data
trap 'drbdadm down data' EXIT
if [ "$(drbdadm dstate data | cut -d/ -f1)" != Inconsistent ] || [ "$(drbdadm cstate data)" = SyncTarget ]; then
    echo "DRBD resource data already has data" >&2
    exit 1
fi
drbdadm primary --force data
mkfs.ext4 -q /dev/drbd0
