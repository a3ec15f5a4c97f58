//! The differences between two archives, for an administrator. A file that may have a private key is never shown.

use crate::access::Access;
use crate::archive::{Archive, Content, Entry};
use file_store::may_have_private_key;
use model::AbsolutePath;
use std::fmt::Write as _;
use std::time::{Duration, Instant};

/// After this time for all files, differences are no longer minimal.
const DIFF_TIMEOUT: Duration = Duration::from_secs(2);

/// Beyond this size of the output, files are only named.
const OUTPUT_BYTES_MAX: usize = 1 << 20;

/// Renders the changes from `old` to `new` within `scope` as a unified diff. `labels` name the two sides.
pub fn render_diff(
    old: &Archive,
    new: &Archive,
    scope: &model::desired::FileScope,
    labels: [&str; 2],
) -> String {
    let (mut output, deadline) = (String::new(), Instant::now() + DIFF_TIMEOUT);
    for path in old.differences(new, scope) {
        let sides = [old.entry(&path), new.entry(&path)];
        let _ = writeln!(output, "--- {path} ({})\n+++ {path} ({})", labels[0], labels[1]);
        let [before, after] = sides.map(|side| side.map(describe_entry));
        if before != after {
            for (sign, text) in [('-', before), ('+', after)] {
                let _ = writeln!(output, "{sign}({})", text.as_deref().unwrap_or("absent"));
            }
        }
        let [before, after] = sides.map(file_bytes);
        match (as_text(&path, before), as_text(&path, after)) {
            _ if before == after => {}
            (Some(_), Some(_)) if output.len() + after.len().max(before.len()) > OUTPUT_BYTES_MAX => {
                output.push_str("the contents differ; the difference is too long to be shown\n");
            }
            (Some(before), Some(after)) => {
                let _ = write!(
                    output,
                    "{}",
                    similar::TextDiff::configure()
                        .deadline(deadline)
                        .diff_lines(before, after)
                        .unified_diff()
                );
            }
            _ => output.push_str(
                "the contents differ; they are not shown, because they are binary or have a private key\n",
            ),
        }
    }
    output
}

fn file_bytes(entry: Option<&Entry>) -> &[u8] {
    match entry.map(|entry| &entry.content) {
        Some(Content::File(bytes)) => bytes,
        _ => &[],
    }
}

fn as_text<'b>(path: &AbsolutePath, bytes: &'b [u8]) -> Option<&'b str> {
    std::str::from_utf8(bytes).ok().filter(|text| !text.contains('\0') && !may_have_private_key(path, bytes))
}

fn describe_entry(entry: &Entry) -> String {
    let Access { mode, user, group, attributes } = &entry.access;
    let mut text = match &entry.content {
        Content::Link(target) => format!("link to {target:?}, {user}:{group}"),
        Content::Directory => format!("directory, {user}:{group}, mode {mode:04o}"),
        Content::File(_) | Content::Unread => format!("file, {user}:{group}, mode {mode:04o}"),
    };
    for (attribute, value) in attributes {
        let _ = match entry
            .access
            .selinux_type()
            .filter(|_| *attribute == crate::access::Attribute::SelinuxLabel)
        {
            Some(kind) => write!(text, ", label {}", String::from_utf8_lossy(kind)),
            None => write!(text, ", {attribute:?} {}", &blake3::hash(value).to_hex()[..8]),
        };
    }
    text
}
