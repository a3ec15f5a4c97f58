//! The LVM volume groups that resources use.

use super::ResourceSpec;

impl ResourceSpec {
    /// The volume group that the resource reserves and activates.
    pub fn volume_group(&self) -> Option<&str> {
        self.text_parameter(self.kind.facts().volume_group?)
    }
}

/// The name of the logical volume, if `device` is `/dev/VOLUME_GROUP/VOLUME` and both names are valid in LVM.
pub fn logical_volume_name<'d>(volume_group: &str, device: &'d str) -> Option<&'d str> {
    let is_valid = |name: &str| {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "+_.-".contains(c);
        !matches!(name, "" | "." | "..") && !name.starts_with('-') && name.chars().all(is_allowed)
    };
    let (group, volume) = device.strip_prefix("/dev/")?.split_once('/')?;
    (group == volume_group && is_valid(group) && is_valid(volume)).then_some(volume)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn device_must_name_a_volume_of_the_group() {
        assert_eq!(logical_volume_name("my-shop", "/dev/my-shop/db_1"), Some("db_1"));
        for (group, device) in [
            ("a", "/dev/b/c"),
            ("a", "/dev/a/"),
            ("a", "/dev/a/b/c"),
            ("a", "/dev/a/.."),
            ("-f", "/dev/-f/b"),
            ("", "/dev//b"),
        ] {
            assert_eq!(logical_volume_name(group, device), None, "{device}");
        }
    }
}
