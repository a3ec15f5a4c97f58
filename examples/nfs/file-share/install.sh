#!/bin/sh
# Prepares one node for cluster.toml. Run it as root.
# needs-packages: nfs-ganesha, nfs-ganesha-vfs
set -eu
# The cluster starts its own server, which needs port 2049.
systemctl disable --now nfs-ganesha.service
