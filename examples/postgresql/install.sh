#!/bin/sh
# Prepares one Debian or Ubuntu node for cluster.toml. Run it as root. It deletes no data.
# needs-packages: postgresql
set -eu
# The package creates a database of its own on port 5432. Stop it, and do not start it at boot.
pg_lsclusters --no-header | while read -r version name port status _; do
    [ "$port" = 5432 ] || continue
    case $status in online*) pg_ctlcluster "$version" "$name" stop ;; esac
    echo manual >"/etc/postgresql/$version/$name/start.conf"
done
