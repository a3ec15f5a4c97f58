#!/bin/sh
# Prepares one node for cluster.toml. Run it as root.
# needs-packages: mariadb-server, drbd-utils, e2fsprogs
set -eu
printf '[mysqld]\nbind-address = 0.0.0.0\nskip-name-resolve\n' >/etc/mysql/mariadb.conf.d/90-cluster.cnf
# The cluster starts the server from now on.
systemctl disable --now mariadb.service
