# Prepares a host for guests and starts libvirt, which accepts unauthenticated TCP connections from the other hosts.
# $1 is the interface that becomes a port of the bridge br0.
set -eu
# The hosts share the devices of the machine that runs the test, and guests use software emulation.
for device in /dev/kvm /dev/vhost-net; do
    [ ! -e $device ] || mount --bind /dev/null $device
done
printf '127.0.0.1 localhost\n10.99.0.1 n1\n10.99.0.2 n2\n10.99.0.3 n3\n' >/etc/hosts
ip address flush dev "$1"
ip link add br0 type bridge forward_delay 0
ip link set "$1" master br0
ip link set br0 up
cat >/etc/libvirt/libvirtd.conf <<CONF
listen_tls = 0
listen_tcp = 1
auth_tcp = "none"
auth_unix_rw = "none"
host_uuid = "$(cat /proc/sys/kernel/random/uuid)"
CONF
cat >/etc/libvirt/qemu.conf <<CONF
user = "root"
group = "root"
security_driver = "none"
dynamic_ownership = 0
remember_owner = 0
namespaces = []
cgroup_controllers = []
stdio_handler = "file"
CONF
rm -f /etc/libvirt/qemu/networks/autostart/*
libvirtd --daemon --listen
virsh --connect qemu:///system capabilities >/dev/null
