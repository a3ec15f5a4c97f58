//! Device specifications in `fstab` syntax: `UUID=…`, `LABEL=…`.

/// Returns the udev path under `/dev/disk` for such a specification.
pub fn device_path(text: &str) -> Option<String> {
    let (tag, value) = text.split_once('=')?;
    let dir = match tag.to_ascii_uppercase().as_str() {
        "UUID" => "by-uuid",
        "LABEL" => "by-label",
        "PARTUUID" => "by-partuuid",
        "PARTLABEL" => "by-partlabel",
        "ID" => "by-id",
        _ => return None,
    };
    let value = value.trim_matches('"');
    if value.is_empty() {
        return None;
    }
    // Only the UUIDs of Linux file systems and of partitions have this length, and udev writes them in lower case.
    let is_long_uuid = tag.to_ascii_uppercase().ends_with("UUID") && value.len() == 36;
    let value = if is_long_uuid { value.to_ascii_lowercase() } else { value.to_owned() };
    Some(format!("/dev/disk/{dir}/{}", value.chars().map(encode_char).collect::<String>()))
}

/// Escapes a character like `blkid_encode_string` in util-linux.
fn encode_char(c: char) -> String {
    if c.is_ascii_alphanumeric() || !c.is_ascii() || "#+-.:=@_".contains(c) {
        c.to_string()
    } else {
        format!("\\x{:02x}", u32::from(c))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fstab_specifications_map_to_udev_paths() {
        for (text, path) in [
            ("UUID=1234-ABCD", "/dev/disk/by-uuid/1234-ABCD"),
            (
                "UUID=\"0A3407DE-014B-458B-B5C1-848E92A327A3\"",
                "/dev/disk/by-uuid/0a3407de-014b-458b-b5c1-848e92a327a3",
            ),
            ("LABEL=my data", "/dev/disk/by-label/my\\x20data"),
            ("partlabel=a/b", "/dev/disk/by-partlabel/a\\x2fb"),
        ] {
            assert_eq!(device_path(text).as_deref(), Some(path));
        }
        for none in ["/dev/sdb", "UUID=", "NAME=x", "UUID"] {
            assert_eq!(device_path(none), None);
        }
    }
}
