#!/bin/sh
# Prepares one node for cluster.toml. Run it as root in this directory. It replaces HAProxy's configuration.
# needs-packages: haproxy
set -eu
install -m 644 haproxy.cfg /etc/haproxy/haproxy.cfg
# The cluster starts HAProxy, on the node that has the virtual IP.
systemctl disable --now haproxy.service
