#!/bin/sh
# Prepares one Debian node for cluster.toml. Run it as root, with the virtual IP as its argument. It stops the node's
# NFS server.
# needs-packages: nfs-kernel-server, psmisc, resource-agents
set -eu
address=${1:?usage: install.sh VIRTUAL_IP}

# sm-notify looks up the name of the address, and fails if DNS does not respond.
grep -qwF "$address" /etc/hosts || echo "$address nfs-server" >> /etc/hosts

# The cluster starts the server. The agent runs rpc.statd itself, after it has mounted the shared state directory.
systemctl disable --now nfs-server.service
systemctl stop nfsdcld.service rpc-statd.service
systemctl mask rpc-statd.service rpc-statd-notify.service
systemctl enable --now rpcbind.socket

# nfsdcld keeps the NFSv4 client database open. If it outlived the server, the disk could not be unmounted.
mkdir -p /etc/systemd/system/nfsdcld.service.d
cat > /etc/systemd/system/nfsdcld.service.d/cluster.conf <<END
[Unit]
PartOf=nfs-server.service
END
systemctl daemon-reload

# The agent `nfsnotify` expects the state of rpc.statd in this directory. `nfsserver` uses it if it exists.
mkdir -p /var/lib/nfs/statd /etc/nfs.conf.d
cat > /etc/nfs.conf.d/cluster.conf <<END
[nfsd]
# In seconds. No file can be opened or locked during the grace period after a failover. Both default to 90.
lease-time = 20
grace-time = 40
# With Linux 6.1, an NFS 4.0 client can lose its open files in the second of two failovers.
vers4.0 = n

[statd]
state-directory-path = /var/lib/nfs/statd
# A notification from the node's own address would be ignored by clients, and remove them from the list.
no-notify = y

[sm-notify]
# A repeated notification must not end the grace period while clients are reclaiming their locks.
lift-grace = n
END
