# Provides what a recipe expects from a real machine and its network. The arguments are a stage and the recipe's heading.
#
#   boot     on a node, after each boot
#   prepare  on a node, before the recipe
#   backend  on the client's host, which also runs the backends
#   share    on the first node, after the recipe
#   connect  on the client's host, once the group is online
#   served   on the client's host, in addition to the recipe's request
#   change   on the client's host, to change the state that the service copies to its standbys
#   copied   on a standby; fails until it has that state
#   request  on the client's host, while the service hangs
set -eu
stage=$1 recipe=$2

in_background() { setsid "$@" >>/run/units.log 2>&1 </dev/null & }

case $stage:$recipe in
"boot:A NAT firewall")
    # Without conntrackd, the next node would neither accept an established connection nor choose the same port.
    sysctl net.ipv4.ip_forward=1
    nft 'add table shop; add chain shop out { type nat hook postrouting priority srcnat; }
        add rule shop out ip saddr 10.99.0.0/24 oifname eth1 snat to 10.99.1.100 random'
    sysctl net.netfilter.nf_conntrack_tcp_loose=0
    ;;
boot:*)
    systemd-tmpfiles --create --prefix /run --prefix /var/run 2>/dev/null || true
    ;;
prepare:*)
    # The hosts have no name server, no journal and no other network.
    printf '[Unit]\nDefaultDependencies=no\n' >/etc/systemd/lab/network.target
    case $recipe in
    Unbound) rm /etc/unbound/unbound.conf.d/root-auto-trust-anchor-file.conf ;;
    BIND) sed -i 's/dnssec-validation auto/dnssec-validation no; recursion no/' /etc/bind/named.conf.options ;;
    Postfix)
        postconf -e smtpd_peername_lookup=no
        # Postfix's generator creates this link.
        mkdir /etc/systemd/lab/postfix.service.wants
        ln -s ../postfix@.service /etc/systemd/lab/postfix.service.wants/postfix@-.service
        ;;
    rsyslog)
        printf '[Unit]\nDefaultDependencies=no\n[Socket]\nListenDatagram=/run/syslog.socket\nService=rsyslog.service\n' \
            >/etc/systemd/lab/syslog.socket
        # The kernel log is that of the test machine.
        sed -i /imklog/d /etc/rsyslog.conf
        ;;
    esac
    ;;
backend:HAProxy | backend:Squid)
    in_background python3 -m http.server --directory /etc/skel 8000
    ;;
backend:PgBouncer | "backend:An application with a database")
    bin=$(dirname "$(ls /usr/lib/postgresql/*/bin/initdb | tail -n 1)")
    install -d -o postgres /srv/db
    cd /srv/db
    runuser -u postgres -- "$bin/initdb" --no-sync --username shop data >/dev/null
    echo 'host all all samenet trust' >>data/pg_hba.conf
    runuser -u postgres -- "$bin/pg_ctl" -D data -l log -o '-h 10.99.0.4 -k /srv/db' start
    createdb -h /srv/db -U shop shop
    ;;
"backend:A NAT firewall")
    ip netns add outside
    ip link set eth1 netns outside
    ip -n outside address add 10.99.1.4/24 dev eth1
    ip -n outside link set eth1 up
    ip route add 10.99.1.0/24 via 10.99.0.100
    in_background ip netns exec outside python3 -m http.server --directory /etc/skel 8000
    in_background ip netns exec outside python3 -c '
import socket
connection = socket.create_server(("", 7000)).accept()[0]
while data := connection.recv(1): connection.send(data)'
    ;;
"connect:A NAT firewall")
    in_background python3 -c '
import socket, time
connection = socket.create_connection(("10.99.1.4", 7000))
while connection.send(b"x") and connection.recv(1):
    open("/run/echoed", "w").close()
    time.sleep(0.1)'
    ;;
"served:A NAT firewall")
    rm -f /run/echoed
    sleep 0.5
    test -e /run/echoed
    ;;
"change:A NAT firewall")
    curl -sf -m 10 --noproxy '*' -o /dev/null -w '%{local_port}' http://10.99.1.4:8000/ >/srv/shared/port
    ;;
"copied:A NAT firewall")
    conntrackd -e | grep -q ' dport=7000 '
    conntrackd -e | grep -q " sport=$(cat /srv/shared/port) dport=8000 "
    ;;
share:OpenVPN)
    cp /etc/openvpn/server/server.crt /etc/openvpn/server/client.* /srv/shared
    ;;
connect:OpenVPN)
    cd /srv/shared
    in_background openvpn --client --dev tun --remote 10.99.0.100 --nobind --connect-retry 1 1 --server-poll-timeout 3 \
        --ca server.crt --cert client.crt --key client.key
    ;;
request:Kea)
    # A client renews its lease by unicast.
    python3 -c '
from socket import *
for address in 1, 2, 3, 100: socket(AF_INET, SOCK_DGRAM).sendto(b"x", (f"10.99.0.{address}", 67))'
    ;;
esac
