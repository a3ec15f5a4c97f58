#!/bin/sh
# Prepares one node for cluster.toml. Run it on every node, as root in this directory:
#   sh install.sh WWID          WWID identifies the disk; `/lib/udev/scsi_id -g -u /dev/sdX` prints it
#   sh install.sh WWID format   on one node only: also creates the file system if the disk is empty
# The node must log in to the storage system at boot, for example with open-iscsi.
# needs-packages: multipath-tools, e2fsprogs
set -eu
wwid=${1:?usage: sh install.sh WWID [format]}
device=/dev/mapper/shop-data

# An existing configuration may describe other disks, so it is extended instead of replaced.
config=/etc/multipath.conf
if [ -e $config ] && ! grep -q '^# Installed by Steadfast' $config; then config=/etc/multipath/conf.d/shop-data.conf; fi
mkdir -p /etc/multipath/conf.d /srv/data
sed "s/@WWID@/$wwid/" multipath.conf >$config
# By default, multipathd uses only the disks that this file lists.
grep -qsF "/$wwid/" /etc/multipath/wwids || echo "/$wwid/" >>/etc/multipath/wwids
systemctl enable multipathd.service
systemctl reload-or-restart multipathd.service

if [ "${2:-}" = format ]; then
    udevadm wait --timeout=60 $device
    signatures=$(wipefs --noheadings $device)
    [ -n "$signatures" ] || mkfs.ext4 -q $device
fi
