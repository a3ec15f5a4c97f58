#!/bin/sh
# Usage: sh clone.sh ADDRESS
# Replaces this node's data directory with a base backup of the server at ADDRESS, and keeps the old directory beside
# it. Run it as root: once on each replica, and on a former primary before `steadfast resource clear db/data`.
set -eu
version=15
data=/var/lib/postgresql/$version/main
source=${1:?specify the address of the primary}

cd /
# After a power loss, the PID in this file may belong to another process, which a stop would then interrupt.
pidof postgres >/dev/null || rm -f $data/postmaster.pid
rm -rf $data.new
runuser -u postgres -- pg_basebackup -h "$source" -U replicator -D $data.new --checkpoint=fast --no-password
if pg_ctlcluster $version main status >/dev/null; then
    pg_ctlcluster --skip-systemctl-redirect $version main stop
fi
mv $data "$data.$(date +%Y%m%dT%H%M%S)"
mv $data.new $data
# The agent does not start a former primary while this file exists.
rm -f /var/lib/postgresql/pgsql-agent/PGSQL.lock
