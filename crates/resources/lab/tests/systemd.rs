//! Tests of a host that runs a real systemd as PID 1.

// needs-packages: systemd

use lab::{Host, Init, Lab};

/// Creates a lab with one systemd host, or returns `None` if the test is skipped.
fn lab(test: &str) -> Option<Lab> {
    if let Err(reason) = Init::Systemd.supported() {
        lab::skip(test, &reason);
        return None;
    }
    let lab = lab::or_skip(test, 1)?;
    let n1 = &lab.hosts()[0];
    n1.kill().expect("kill");
    n1.set_init(Init::Systemd);
    n1.start().expect("boot");
    Some(lab)
}

fn systemctl(host: &Host, args: &[&str]) -> String {
    let output = host.command("systemctl").args(args).output().expect("spawn");
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

#[test]
#[ignore = "cargo xtask test"]
fn systemd_host_boots_and_units_stop_on_power_loss() {
    let Some(lab) = lab("systemd_host_boots_and_units_stop_on_power_loss") else { return };
    let n1 = &lab.hosts()[0];
    let unit = "[Service]\nExecStart=/bin/sleep infinity\n";
    let path = format!("{}/sleeper.service", Init::UNITS);
    n1.within(|| std::fs::write(&path, unit).expect("written")).expect("n1 is up");
    assert_eq!(systemctl(n1, &["start", "sleeper.service"]), "");
    assert_eq!(systemctl(n1, &["is-active", "sleeper.service"]), "active");
    n1.kill().expect("kill");
    n1.start().expect("reboot");
    assert_eq!(
        systemctl(n1, &["is-active", "sleeper.service"]),
        "inactive",
        "the unit stopped at power loss"
    );
}
