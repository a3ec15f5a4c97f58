#!/bin/sh
# Prepares one node for cluster.toml. Run it as root in this directory.
# needs-packages: podman, crun, containernetworking-plugins, iptables, busybox-static
set -eu
mkdir -p /srv/data
context=$(mktemp -d)
trap 'rm -r "$context"' EXIT
install -D -m 644 Containerfile "$context/Containerfile"
install -D -m 755 /bin/busybox "$context/root/bin/busybox"
install -D -m 755 records "$context/root/www/cgi-bin/records"
install -m 644 /dev/null "$context/root/www/index.html"
for applet in cat httpd sh sync wget; do
    ln -s busybox "$context/root/bin/$applet"
done
# With a fixed timestamp, nodes with the same busybox build the same image.
podman build --quiet --timestamp 0 --tag localhost/records:1 "$context"
# Podman does not sync the image, and a power failure would damage it.
sync
