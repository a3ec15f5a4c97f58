#!/bin/sh
# Prepares one node for cluster.toml. Run it as root in this directory.
# needs-packages: python3
set -eu
install -m 755 record-server /usr/local/bin/record-server
