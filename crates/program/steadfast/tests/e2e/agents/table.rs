//! The agents whose lifecycle is tested, with the setup that each needs and a way to make it fail.

/// The test case of one agent.
pub(super) struct AgentCase {
    /// The agent's name, without `ocf:heartbeat:`.
    pub(super) agent: &'static str,
    /// A program that the agent requires.
    pub(super) program: &'static str,
    /// The shell script that prepares a host.
    pub(super) prepare: &'static str,
    /// The resource parameters, in TOML.
    pub(super) parameters: &'static str,
    /// The shell script that breaks the running service. If empty, the test uses `steadfast resource fail`.
    pub(super) fault: &'static str,
}

const fn row(
    agent: &'static str,
    program: &'static str,
    prepare: &'static str,
    parameters: &'static str,
    fails: &'static str,
) -> AgentCase {
    AgentCase { agent, program, prepare, parameters, fault: fails }
}

/// Sorted by name.
pub(super) const AGENTS: [AgentCase; 32] = [
    row(
        "Delay",
        "/bin/sh",
        "",
        "startdelay = 0\nstopdelay = 0\nmondelay = 0",
        "",
    ),
    row("Dummy", "/bin/sh", "", "", "rm /run/resource-agents/Dummy-life.it.state"),
    row(
        "Filesystem",
        "/bin/mount",
        "mkdir -p /srv/from /srv/to",
        "device = \"/srv/from\"\ndirectory = \"/srv/to\"\nfstype = \"none\"\noptions = \"bind\"",
        "umount /srv/to",
    ),
    row(
        "IPaddr",
        "/bin/ping",
        "",
        "ip = \"10.99.0.161\"\nnic = \"eth0\"\ncidr_netmask = \"24\"",
        "ip address del 10.99.0.161/24 dev eth0",
    ),
    row(
        "IPaddr2",
        "/sbin/ip",
        "",
        "ip = \"10.99.0.160\"\ncidr_netmask = \"24\"",
        "ip address del 10.99.0.160/24 dev eth0",
    ),
    row(
        "Pure-FTPd",
        "/usr/sbin/pure-ftpd",
        "printf 'Daemonize yes\\nBind 127.0.0.1,2121\\nPIDFile /run/pure-ftpd.pid\\n' >/etc/pure.conf
         printf '#!/bin/sh\\nexec /usr/sbin/pure-ftpd -B -S 127.0.0.1,2121 -g /run/pure-ftpd.pid\\n' >/srv/pure
         chmod 755 /srv/pure",
        "script = \"/srv/pure\"\nconffile = \"/etc/pure.conf\"\npidfile = \"/run/pure-ftpd.pid\"",
        "pkill -KILL pure-ftpd",
    ),
    row(
        "Route",
        "/sbin/ip",
        "",
        "destination = \"10.77.0.0/16\"\ndevice = \"eth0\"",
        "ip route del 10.77.0.0/16",
    ),
    row(
        "Squid",
        "/usr/sbin/squid",
        "printf 'http_port 3128\\npid_filename /run/squid.pid\\naccess_log none\\ncache_log /dev/null\\ncache_mem 1 MB\\n' >/etc/squid.conf",
        "squid_exe = \"/usr/sbin/squid\"\nsquid_conf = \"/etc/squid.conf\"\nsquid_pidfile = \"/run/squid.pid\"\nsquid_port = 3128",
        "pkill -KILL squid",
    ),
    row("Stateful", "/bin/sh", "", "", "rm /run/resource-agents/Stateful-life.it.state"),
    row("SysInfo", "/bin/sh", "", "", ""),
    row(
        "Xinetd",
        "/usr/sbin/xinetd",
        "printf 'service it\\n{\\n disable = yes\\n type = UNLISTED\\n port = 2345\\n socket_type = stream\\n protocol = tcp\\n wait = no\\n user = root\\n server = /bin/cat\\n}\\n' >/etc/xinetd.d/it
         pgrep xinetd || xinetd -stayalive -pidfile /run/xinetd.pid </dev/null >/dev/null 2>&1",
        "service = \"it\"",
        "sed -i 's/disable = no/disable = yes/' /etc/xinetd.d/it",
    ),
    row(
        "anything",
        "/usr/bin/sleep",
        "",
        "binfile = \"/usr/bin/sleep\"\ncmdline_options = \"98764\"",
        "pkill -KILL -f 'slee[p] 98764'",
    ),
    row(
        "apache",
        "/usr/sbin/apache2",
        "mkdir -p /srv/www
         printf 'ServerName x\\nListen 8080\\nPidFile /run/apache.pid\\nErrorLog /dev/null\\nDocumentRoot /srv/www\\nLoadModule mpm_event_module /usr/lib/apache2/modules/mod_mpm_event.so\\nLoadModule authz_core_module /usr/lib/apache2/modules/mod_authz_core.so\\nLoadModule status_module /usr/lib/apache2/modules/mod_status.so\\n<Location /server-status>\\nSetHandler server-status\\n</Location>\\n' >/srv/apache.conf",
        "configfile = \"/srv/apache.conf\"\nhttpd = \"/usr/sbin/apache2\"\nport = 8080\nstatusurl = \"http://127.0.0.1:8080/server-status\"",
        "pkill -KILL apache2",
    ),
    // Debian runs dhcpd as root and creates no user for it.
    row(
        "dhcpd",
        "/usr/sbin/dhcpd",
        "mkdir -p /srv/dhcp/db; printf 'subnet 10.99.0.0 netmask 255.255.255.0 { }\\n' >/srv/dhcpd.conf",
        "config = \"/srv/dhcpd.conf\"\nuser = \"root\"\ngroup = \"root\"\nchrooted = false\nchrooted_path = \"/srv/dhcp\"\ninterface = \"eth0\"",
        "pkill -KILL dhcpd",
    ),
    row(
        "dovecot",
        "/usr/sbin/dovecot",
        "printf 'protocols =\\nbase_dir = /run/dovecot\\nssl = no\\nlog_path = /dev/null\\n' >/srv/dovecot.conf",
        "config_file = \"/srv/dovecot.conf\"",
        "pkill -KILL -o dovecot",
    ),
    row(
        "ethmonitor",
        "/usr/bin/arping",
        "",
        "interface = \"eth0\"\nlink_status_only = true\nrepeat_count = 1",
        "",
    ),
    row(
        "iface-bridge",
        "/usr/sbin/brctl",
        "",
        "bridge_name = \"br7\"",
        "ip link del br7",
    ),
    row(
        "iface-macvlan",
        "/sbin/ip",
        "",
        "device = \"eth0\"\nname = \"mv7\"",
        "ip link del mv7",
    ),
    // If the kernel has no VLAN support, a wrapper of `ip` creates a macvlan interface instead.
    row(
        "iface-vlan",
        "/sbin/ip",
        "if ip link add link eth0 name vlan8 type vlan id 8; then ip link del vlan8; exit; fi
         printf '#!/bin/sh\\ncase \"$*\" in\\n\"link add link \"*\" type vlan \"*) exec /sbin/ip link add link \"$4\" name \"$6\" type macvlan ;;\\nesac\\nexec /sbin/ip \"$@\"\\n' >/usr/local/sbin/ip
         printf '#!/bin/sh\\n' >/usr/local/sbin/modprobe
         chmod 755 /usr/local/sbin/ip /usr/local/sbin/modprobe",
        "vlan_interface = \"eth0\"\nvlan_id = 7\nvlan_name = \"vlan7\"",
        "ip link del vlan7",
    ),
    row("machine-info", "/bin/sh", "", "", ""),
    row(
        "mysql",
        "/usr/sbin/mariadbd",
        "mkdir -p /srv/my/data /run/mysqld; chown mysql /srv/my /srv/my/data /run/mysqld
         mariadb-install-db --no-defaults --user=mysql --datadir=/srv/my/data --skip-test-db >/dev/null
         printf '[mysqld]\\nskip_networking\\ninnodb_log_file_size=8M\\ninnodb_buffer_pool_size=16M\\nperformance_schema=0\\n' >/srv/my/my.cnf",
        "binary = \"/usr/sbin/mariadbd\"\nclient_binary = \"mariadb\"\nconfig = \"/srv/my/my.cnf\"\ndatadir = \"/srv/my/data\"\nlog = \"/srv/my/log\"\npid = \"/run/mysqld/my.pid\"\nsocket = \"/run/mysqld/my.sock\"",
        "pkill -KILL mariadbd",
    ),
    row(
        "named",
        "/usr/sbin/named",
        "mkdir -p /run/named; chown bind /run/named
         printf 'options { directory \"/tmp\"; pid-file \"/run/named/named.pid\"; listen-on { 127.0.0.1; }; recursion no; };\\nzone \"localhost\" { type master; file \"/etc/bind/db.local\"; };\\ncontrols { };\\n' >/etc/bind/it.conf",
        "named_user = \"bind\"\nnamed_config = \"/etc/bind/it.conf\"\nnamed_pidfile = \"/run/named/named.pid\"",
        "pkill -KILL named",
    ),
    row(
        "nginx",
        "/usr/sbin/nginx",
        "printf 'pid /run/nginx.pid;\\nerror_log /dev/null;\\nevents { }\\nhttp { access_log off; server { listen 8081; } }\\n' >/srv/nginx.conf",
        "configfile = \"/srv/nginx.conf\"\nhttpd = \"/usr/sbin/nginx\"\nport = 8081",
        "pkill -KILL nginx",
    ),
    row(
        "portblock",
        "/usr/sbin/iptables",
        "",
        "protocol = \"tcp\"\nportno = \"8082\"\naction = \"block\"",
        "",
    ),
    row(
        "postfix",
        "/usr/sbin/postfix",
        "cp -n /usr/share/postfix/main.cf.debian /etc/postfix/main.cf || true
         postconf -e inet_interfaces=127.0.0.1 myhostname=x.test maillog_file=/dev/stdout || true; newaliases || true",
        "",
        "pkill -KILL -x master",
    ),
    row(
        "proftpd",
        "/usr/sbin/proftpd",
        "printf 'ServerType standalone\\nPort 2122\\nUser nobody\\nGroup nogroup\\nPidFile /run/proftpd.pid\\nScoreboardFile /run/proftpd.score\\nSystemLog none\\nWtmpLog off\\n' >/srv/proftpd.conf",
        "conffile = \"/srv/proftpd.conf\"\npidfile = \"/run/proftpd.pid\"\ncurl_url = \"\"",
        "pkill -KILL proftpd",
    ),
    row(
        "rsyncd",
        "/usr/bin/rsync",
        "printf 'pid file = /run/rsyncd.pid\\n[x]\\npath = /srv\\n' >/srv/rsyncd.conf",
        "conffile = \"/srv/rsyncd.conf\"",
        "pkill -KILL rsync; rm -f /run/rsyncd.pid",
    ),
    row(
        "slapd",
        "/usr/bin/ldapsearch",
        "mkdir -p /srv/ldap; chown openldap /srv/ldap
         printf 'include /etc/ldap/schema/core.schema\\npidfile /srv/ldap/slapd.pid\\nmodulepath /usr/lib/ldap\\nmoduleload back_mdb\\ndatabase mdb\\nsuffix \"dc=x\"\\ndirectory /srv/ldap\\n' >/srv/slapd.conf",
        "config = \"/srv/slapd.conf\"\npidfile = \"/srv/ldap/slapd.pid\"\nservices = \"ldap://127.0.0.1:3389\"\nignore_suffix = \"dc=x\"",
        "pkill -KILL slapd",
    ),
    row(
        "symlink",
        "/usr/bin/ln",
        "touch /srv/target",
        "target = \"/srv/target\"\nlink = \"/srv/link\"",
        "rm /srv/link",
    ),
    row(
        "syslog-ng",
        "/usr/sbin/syslog-ng",
        "printf '@version: 3.38\\nsource s { internal(); };\\ndestination d { file(\"/dev/null\"); };\\nlog { source(s); destination(d); };\\n' >/srv/syslog-ng.conf",
        "configfile = \"/srv/syslog-ng.conf\"",
        "pkill -KILL syslog-ng",
    ),
    // Varnish no longer accepts `-u` and `-g`. The agent's stop fails if a stale PID file is left.
    row(
        "varnish",
        "/usr/sbin/varnishd",
        "printf 'vcl 4.1;\\nbackend default none;\\n' >/srv/it.vcl; echo x >/srv/secret
         printf '#!/bin/bash\\nfor word; do shift; case $word in -u|-g) skip=1 ;; *) [ \"$skip\" ] || set -- \"$@\" \"$word\"; skip= ;; esac; done\\nexec /usr/sbin/varnishd \"$@\"\\n' >/usr/local/sbin/varnishd
         chmod 755 /usr/local/sbin/varnishd",
        "name = \"it\"\nconfig = \"/srv/it.vcl\"\nsecret = \"/srv/secret\"\nmgmt_address = \"127.0.0.1:6082\"\nlisten_address = \"127.0.0.1:6081\"\nbackend_size = \"16M\"",
        "rm /run/varnishd_it.pid; pkill -KILL varnishd",
    ),
    row(
        "vsftpd",
        "/usr/sbin/vsftpd",
        "printf 'listen=YES\\nlisten_port=2123\\nbackground=YES\\nsecure_chroot_dir=/srv\\n' >/srv/vsftpd.conf",
        "binpath = \"vsftpd\"\nconffile = \"/srv/vsftpd.conf\"",
        "pkill -KILL vsftpd",
    ),
];
