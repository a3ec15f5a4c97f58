# Starts a message bus and logind on a lab host, so that pam_systemd opens login sessions as on a complete system.
units=/etc/systemd/lab
cp /lib/systemd/system/dbus.socket /lib/systemd/system/dbus.service /lib/systemd/system/user.slice $units
# Lab hosts see this machine's /dev, whose terminals and buttons logind must not use.
cat >$units/systemd-logind.service <<END
[Unit]
Requires=dbus.service
After=dbus.service
[Service]
Type=notify
ExecStart=/lib/systemd/systemd-logind
PrivateDevices=yes
RuntimeDirectory=systemd/sessions systemd/seats systemd/users systemd/inhibit
END
mkdir -p /etc/systemd/logind.conf.d
printf '[Login]\nNAutoVTs=0\nReserveVT=0\nRemoveIPC=no\n' >/etc/systemd/logind.conf.d/lab.conf
systemctl daemon-reload
systemctl start dbus.socket systemd-logind.service
