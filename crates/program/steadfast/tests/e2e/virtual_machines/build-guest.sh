# Builds a guest in the directory $1: Debian's cloud kernel, unpacked from its package, and a busybox initramfs.
# The guest counts its boots on its disk. On TCP port 7 of 10.99.1.50, it sends that count and then echoes its input.
set -eu
cd "$1"
package=$(apt-cache depends linux-image-cloud-amd64 | awk '/Depends: linux-image/ { print $2 }')
if [ ! -e "$package/vmlinuz" ]; then
    rm -rf "$package"
    mkdir "$package"
    (
        cd "$package"
        apt-get -q download "$package"
        dpkg-deb --fsys-tarfile ./*.deb | tar -x --wildcards './boot/vmlinuz*' '*/virtio*.ko' '*failover.ko'
        rm ./*.deb
        mv boot/vmlinuz* vmlinuz
    )
fi
modules='virtio_ring virtio virtio_pci_legacy_dev virtio_pci_modern_dev virtio_pci virtio_blk failover net_failover virtio_net'
rm -rf root
mkdir -p root/bin root/dev
cp "$(command -v busybox)" root/bin/
for module in $modules; do
    find "$package" -name "$module.ko" -exec cp {} root/ \;
done
cat >root/init <<INIT
#!/bin/busybox sh
/bin/busybox --install -s /bin
mount -t devtmpfs dev /dev
for module in $modules; do insmod /\$module.ko; done
boots=\$((\$(head -c 8 /dev/vda | tr -dc 0-9) + 1))
printf '%8d' \$boots | dd of=/dev/vda conv=fsync
ip address add 10.99.1.50/24 dev eth0
ip link set eth0 up
exec nc -ll -p 7 -e sh -c "echo \$boots; exec cat"
INIT
chmod 755 root/init
(cd root && find . | busybox cpio -o -H newc) >initrd
cp "$package/vmlinuz" vmlinuz
