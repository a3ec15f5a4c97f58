//! A storage area network: the Linux iSCSI target (LIO) on one host, and open-iscsi with multipathd on others.
//!
//! The target has one port on each network, so every disk has two paths. All hosts involved need their own kernel.

// needs-packages-full: open-iscsi, multipath-tools, sg3-utils

use std::net::Ipv4Addr;
use std::time::Duration;

use crate::{Host, LabError, Network, wait_for};

const TARGET: &str = "iqn.2026-01.com.example:storage";

/// The time for a login, udev and multipathd on a heavily loaded machine.
const ATTACH_TIMEOUT: Duration = Duration::from_secs(120);

/// Creates the disks and exports them. Expects `TARGET`, `SERIALS` and `PORTALS`.
const TARGET_SCRIPT: &str = r#"
modprobe -a target_core_file iscsi_target_mod
mountpoint -q /sys/kernel/config || mount -t configfs none /sys/kernel/config
# LIO rejects a persistent registration unless it can save it.
mkdir -p /var/target/pr /etc/target/pr /var/lib/san
cd /sys/kernel/config/target
for serial in $SERIALS; do
    truncate -s 256M /var/lib/san/$serial
    mkdir -p core/fileio_0/$serial
    echo "fd_dev_name=/var/lib/san/$serial,fd_dev_size=268435456" >core/fileio_0/$serial/control
    echo $serial >core/fileio_0/$serial/wwn/vpd_unit_serial
    echo 1 >core/fileio_0/$serial/enable
done
tag=0
for portal in $PORTALS; do
    tag=$((tag + 1)) lun=0
    port=iscsi/$TARGET/tpgt_$tag
    mkdir -p $port/np/$portal:3260
    for serial in $SERIALS; do
        mkdir $port/lun/lun_$lun
        ln -s $PWD/core/fileio_0/$serial $port/lun/lun_$lun/disk
        lun=$((lun + 1))
    done
    echo 0 >$port/attrib/authentication
    echo 0 >$port/attrib/demo_mode_write_protect
    echo 1 >$port/attrib/generate_node_acls
    echo 1 >$port/enable
done
"#;

/// Logs in on all portals. Expects `TARGET` and `PORTALS`. Exit code 15 means that the session exists.
const INITIATOR_SCRIPT: &str = r#"
modprobe -a iscsi_tcp sd_mod dm-multipath dm-service-time dm-round-robin
systemctl start iscsid.service multipathd.service
failed=0
for portal in $PORTALS; do
    node="iscsiadm -m node -T $TARGET -p $portal"
    if ! $node >/dev/null 2>&1; then
        $node -o new
        $node -o update -n 'node.conn[0].timeo.noop_out_interval' -v 2 -n 'node.conn[0].timeo.noop_out_timeout' -v 4
    fi
    $node --login || [ $? = 15 ] || failed=1
done
exit $failed
"#;

/// The configuration of multipathd on hosts that have none.
const MULTIPATH_CONF: &str = "defaults {\n find_multipaths greedy\n polling_interval 2\n}\n\
    blacklist {\n devnode \"^ubd\"\n}\n\
    overrides {\n path_grouping_policy failover\n failback manual\n fast_io_fail_tmo 2\n no_path_retry 4\n}\n";

/// An iSCSI target with empty disks of 256 MiB.
#[derive(Debug, Clone)]
pub struct San {
    portals: [Ipv4Addr; 2],
    luns: u8,
}

impl San {
    /// Serves `luns` disks on both networks, now and after every boot. Writes are synchronous. Registrations do not
    /// survive a restart of `storage`.
    pub fn serve(storage: &Host, luns: u8) -> Result<Self, LabError> {
        let san = Self { portals: Network::ALL.map(|network| storage.ipv4(network)), luns };
        san.install_unit(storage, "san-target", TARGET_SCRIPT)?;
        Ok(san)
    }

    /// Starts multipathd and logs in over both networks, now and after every boot. Returns when every disk has two paths.
    /// An existing /etc/multipath.conf is kept.
    pub fn attach(&self, host: &Host) -> Result<(), LabError> {
        let configure = "echo InitiatorName=iqn.2026-01.com.example:$1 >/etc/iscsi/initiatorname.iscsi
            [ -e /etc/multipath.conf ] || printf %s \"$2\" >/etc/multipath.conf";
        run_script(host, configure, &[host.name(), MULTIPATH_CONF])?;
        self.install_unit(host, "san-initiator", INITIATOR_SCRIPT)?;
        self.wait_until_attached(host)
    }

    /// Waits until every disk has a multipath device with two paths, for example after a boot.
    pub fn wait_until_attached(&self, host: &Host) -> Result<(), LabError> {
        let devices: Vec<String> = (0..self.luns).map(Self::device).collect();
        let devices: Vec<&str> = devices.iter().map(String::as_str).collect();
        let check = "for device; do
                map=$(readlink -e $device) && [ $(ls /sys/block/${map#/dev/}/slaves | wc -l) = 2 ] || { sleep 0.5; exit 1; }
            done";
        let what = format!("two paths to every disk on {}", host.name());
        wait_for(&what, ATTACH_TIMEOUT, || run_script(host, check, &devices).ok())
    }

    /// Ends the session on one network, which removes its paths.
    pub fn log_out(&self, host: &Host, network: Network) -> Result<(), LabError> {
        self.run_iscsiadm(host, network, "--logout")
    }

    /// Starts a new session on one network, whose paths are not registered.
    pub fn log_in(&self, host: &Host, network: Network) -> Result<(), LabError> {
        self.run_iscsiadm(host, network, "--login")
    }

    /// The multipath device of a disk, which has the same name on all hosts.
    pub fn device(lun: u8) -> String {
        format!("/dev/disk/by-id/dm-uuid-mpath-{}", Self::wwid(lun))
    }

    /// The WWID of a disk. LIO derives it from its company ID and the serial number.
    pub fn wwid(lun: u8) -> String {
        format!("36001405{}", serial_number(lun))
    }

    /// The device of one path to a disk.
    pub fn path(&self, lun: u8, network: Network) -> String {
        format!("/dev/disk/by-path/ip-{}:3260-iscsi-{TARGET}-lun-{lun}", self.portal(network))
    }

    /// The file on the storage host that holds the contents of a disk.
    pub fn image(lun: u8) -> String {
        format!("/var/lib/san/{}", serial_number(lun))
    }

    fn portal(&self, network: Network) -> Ipv4Addr {
        self.portals[usize::from(network.index())]
    }

    fn run_iscsiadm(&self, host: &Host, network: Network, action: &str) -> Result<(), LabError> {
        run_script(
            host,
            "iscsiadm -m node -T $1 -p $2 $3",
            &[TARGET, &self.portal(network).to_string(), action],
        )
    }

    /// Runs `script` now and at every boot.
    fn install_unit(&self, host: &Host, name: &str, script: &str) -> Result<(), LabError> {
        let serials = (0..self.luns).map(serial_number).collect::<Vec<_>>().join(" ");
        let [first, second] = self.portals;
        let script = format!("TARGET={TARGET} SERIALS='{serials}' PORTALS='{first} {second}'{script}");
        let unit = format!(
            "[Unit]\nStartLimitIntervalSec=0\n[Service]\nType=oneshot\nRemainAfterExit=yes\nRestart=on-failure\n\
             RestartSec=2\nExecStart=/bin/sh -e /etc/{name}.sh\n[Install]\nWantedBy=multi-user.target\n"
        );
        let install = "printf %s \"$2\" >/etc/$1.sh
            printf %s \"$3\" >/etc/systemd/system/$1.service
            systemctl enable --now $1.service || { journalctl --no-pager -n 40 >&2; exit 1; }
            sync";
        run_script(host, install, &[name, &script, &unit])
    }
}

/// 25 hexadecimal digits.
fn serial_number(lun: u8) -> String {
    format!("5afe{lun:02x}{:019}", 0)
}

fn run_script(host: &Host, script: &str, arguments: &[&str]) -> Result<(), LabError> {
    let output = host.command("sh").args(["-ec", script, "sh"]).args(arguments).output()?;
    if output.status.success() {
        return Ok(());
    }
    Err(LabError::Tool {
        program: format!("sh on {}", host.name()),
        status: output.status.to_string(),
        stderr: String::from_utf8_lossy(&output.stderr).trim().to_owned(),
        stdin: script.to_owned(),
    })
}
