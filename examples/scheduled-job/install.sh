#!/bin/sh
# Prepares one node for cluster.toml. Run it as root in this directory.
set -eu
install -m 644 shop-report.service shop-report.timer /etc/systemd/system
systemctl daemon-reload
