#!/bin/sh
# Prepares one node for cluster.toml. Set the password in replication.conf, then run this once, as root in this directory.
# needs-packages: redis-server, resource-agents
set -eu
# The cluster starts Redis from now on.
systemctl disable --now redis-server.service
# The agent reads the password from this file, and does not follow `include`.
cat replication.conf >>/etc/redis/redis.conf
