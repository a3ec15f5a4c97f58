#!/bin/sh
# Prepares one node for cluster.toml. Set the host names and addresses in data.res, then run this as root in this
# directory, with an empty disk: sh install.sh /dev/disk/by-id/DISK
# needs-packages: drbd-utils, e2fsprogs, resource-agents
set -eu
disk=${1:?usage: sh install.sh DISK}
file=/etc/drbd.d/data.res
if [ ! -b "$disk" ] || blkid --probe "$disk" >&2; then
    echo "$disk is not an empty disk" >&2
    exit 1
fi
modprobe drbd
sed "s|/dev/disk/by-id/CHANGE-ME|$disk|" data.res >$file
if grep -q '^version: 9' /proc/drbd; then
    sed -i '/^ *fencing /d; s/^\( *\)protocol C;/&\n\1fencing resource-and-stonith;/' $file
fi
# The cluster starts DRBD from now on.
if systemctl is-enabled --quiet drbd.service 2>/dev/null; then systemctl disable drbd.service; fi
drbdadm create-md data </dev/null
mkdir -p /srv/data
