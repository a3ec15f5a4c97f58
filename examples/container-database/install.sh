#!/bin/sh
# Builds the two images of cluster.toml from this node's own programs. Run it as root in this directory.
# needs-packages: podman, crun, containernetworking-plugins, iptables, busybox-static, redis-server
set -eu
context=$(mktemp -d)
trap 'rm -r "$context"' EXIT
install -m 644 Containerfile "$context"
install -D -m 755 /bin/busybox "$context/base/bin/busybox"
for applet in grep httpd nc sh tr wget; do
    ln -s busybox "$context/base/bin/$applet"
done
install -D -m 755 records "$context/app/www/cgi-bin/records"
install -m 644 /dev/null "$context/app/www/index.html"
install -D -m 755 -t "$context/db/bin" start-db /usr/bin/redis-server /usr/bin/redis-cli
for library in $(ldd /usr/bin/redis-server /usr/bin/redis-cli | sed -n 's|[^/]*\(/[^ ]*\) (.*|\1|p' | sort -u); do
    install -D -m 755 "$library" "$context/db$library"
done
# With a fixed timestamp, nodes with the same packages build the same images.
for image in app db; do
    podman build --quiet --timestamp 0 --target $image --tag localhost/shop-$image:1 "$context"
done
# Podman does not sync the images, and a power failure would damage them.
sync
