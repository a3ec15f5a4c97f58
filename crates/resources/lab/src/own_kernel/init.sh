#!/bin/sh
# The first process of a host with its own kernel. It starts on a read-only view of the files outside, puts a writable
# overlay on the guest's root disk over them, and executes systemd. /.machine remains as the view of the outside.
set -e
export PATH=/usr/sbin:/usr/bin:/sbin:/bin
modules=/usr/lib/uml/modules
mount -t proc proc /proc
insmod "$modules"/*/kernel/fs/overlayfs/overlay.ko
mount -o noinit_itable /dev/ubda /mnt
cd /mnt
mkdir -p upper work root
mount -t overlay -o lowerdir=/,upperdir=upper,workdir=work overlay root
cd root
mkdir -p .machine lib/modules
pivot_root . .machine
cd /
mount -t proc proc /proc
mount -t sysfs sysfs /sys
# A completed write is in the page cache outside, which survives the guest. A flush would only wait for this machine's disk.
for cache in /sys/block/ubd*/queue/write_cache; do echo 'write through' >"$cache"; done
mount -t devtmpfs devtmpfs /dev
mount -t tmpfs -o mode=755 tmpfs /run
mount --bind "$modules" /lib/modules
# Linux 6.12 rejects the directory of hostfs in the new mount API, which util-linux 2.39 uses.
LIBMOUNT_FORCE_MOUNT2=always mount -t hostfs -o /srv/shared shared /srv/shared
modprobe -a ipv6 macvlan
ip -batch /.machine/run/lab/network
# The files must be complete after a power loss, because every program loads them.
if [ ! -s /etc/ld.so.preload ]; then
    cp /.machine/run/lab/clock.so /usr/lib/lab-clock.so
    sync /usr/lib/lab-clock.so
    echo /usr/lib/lab-clock.so >/etc/ld.so.preload
    sync /etc/ld.so.preload
fi
exec /lib/systemd/systemd
