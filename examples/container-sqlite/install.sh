#!/bin/sh
# Builds the image from this machine's busybox and sqlite3. Run it as root in this directory, on both nodes.
# needs-packages: podman, crun, containernetworking-plugins, iptables, busybox-static, sqlite3, drbd-utils
set -eu
context=$(mktemp -d)
trap 'rm -r "$context"' EXIT
install -D -m 644 Containerfile "$context/Containerfile"
install -D -m 755 records "$context/root/www/cgi-bin/records"
for file in /bin/busybox /bin/sqlite3 $(ldd /bin/sqlite3 | grep -o '/[^ ]*'); do
    install -D -m 755 "$file" "$context/root$file"
done
for applet in httpd sh; do
    ln -s busybox "$context/root/bin/$applet"
done
podman build --quiet --timestamp 0 --tag localhost/sqlite-records:1 "$context"
# Podman does not sync the image, and a power failure would damage it.
sync
