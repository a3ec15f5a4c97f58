#!/bin/sh
# Prepares one node for cluster.toml. Run it once, as root in this directory, with the same REPLICATION_PASSWORD on
# every node. It reconfigures and restarts the distribution's PostgreSQL cluster `main`.
# needs-packages: postgresql, resource-agents-paf
set -eu
version=15
config=/etc/postgresql/$version/main
passfile=/var/lib/postgresql/.pgpass
: "${REPLICATION_PASSWORD:?set it to a password of letters and digits}"

install -m 644 replication.conf $config/conf.d/replication.conf
# The agent requires the node name as application_name. Set NODE if it differs from the host name.
primary="host=10.0.0.100 user=replicator passfile=$passfile connect_timeout=2"
echo "primary_conninfo = '$primary application_name=${NODE:-$(hostname)}'" >>$config/conf.d/replication.conf
# A former primary must not replicate from itself while it still has the virtual IP.
sed -i '1i host replication replicator samehost reject' $config/pg_hba.conf
echo 'host replication replicator samenet scram-sha-256' >>$config/pg_hba.conf
echo 'host all all samenet scram-sha-256' >>$config/pg_hba.conf
install -m 600 -o postgres -g postgres /dev/null $passfile
echo "*:*:replication:replicator:$REPLICATION_PASSWORD" >$passfile

# The cluster starts PostgreSQL from now on.
echo manual >$config/start.conf
pg_ctlcluster --skip-systemctl-redirect $version main restart
cd /
runuser -u postgres -- psql --cluster $version/main -q -v ON_ERROR_STOP=1 <<END
SET synchronous_commit = local;
CREATE ROLE replicator LOGIN REPLICATION PASSWORD '$REPLICATION_PASSWORD';
END
