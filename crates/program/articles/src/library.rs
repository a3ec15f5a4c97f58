//! All articles. They are built into the program: whoever needs one may have no network.

use crate::article::Article;
use std::sync::LazyLock;

/// One file each, in the order of their numbers. A test holds this list against the folder.
const FILES: [&str; 36] = [
    include_str!("../articles/0001-older-components.toml"),
    include_str!("../articles/0002-update-broke-it.toml"),
    include_str!("../articles/0003-withdrawn.toml"),
    include_str!("../articles/0004-not-validated.toml"),
    include_str!("../articles/0005-runs-with-old-files.toml"),
    include_str!("../articles/0006-let-through.toml"),
    include_str!("../articles/0007-nobody-else-ready.toml"),
    include_str!("../articles/0008-joined-and-differs.toml"),
    include_str!("../articles/0009-lowering-expired.toml"),
    include_str!("../articles/0010-updates-not-validated.toml"),
    include_str!("../articles/0011-type-not-everywhere.toml"),
    include_str!("../articles/0012-plug-in-refuses.toml"),
    include_str!("../articles/0013-monitor-crashes.toml"),
    include_str!("../articles/0014-quorum-lost.toml"),
    include_str!("../articles/0015-two-votes.toml"),
    include_str!("../articles/0016-node-down.toml"),
    include_str!("../articles/0017-network-lost.toml"),
    include_str!("../articles/0018-takeover-waits.toml"),
    include_str!("../articles/0019-disk-full.toml"),
    include_str!("../articles/0020-database-damaged.toml"),
    include_str!("../articles/0021-clocks-differ.toml"),
    include_str!("../articles/0022-mixed-versions.toml"),
    include_str!("../articles/0023-version-refused.toml"),
    include_str!("../articles/0024-two-of-one-identity.toml"),
    include_str!("../articles/0025-address-in-use.toml"),
    include_str!("../articles/0026-timeouts.toml"),
    include_str!("../articles/0027-given-up.toml"),
    include_str!("../articles/0028-maintenance-forgotten.toml"),
    include_str!("../articles/0029-drained-forgotten.toml"),
    include_str!("../articles/0030-records-lost.toml"),
    include_str!("../articles/0031-no-answer.toml"),
    include_str!("../articles/0032-neither-joins-nor-forms.toml"),
    include_str!("../articles/0033-watchdog.toml"),
    include_str!("../articles/0034-package-database.toml"),
    include_str!("../articles/0035-rollout-stopped.toml"),
    include_str!("../articles/0036-node-unreachable.toml"),
];

static ALL: LazyLock<Vec<Article>> = LazyLock::new(|| {
    // A test reads every one, so one that cannot be read is in no program.
    FILES.iter().filter_map(|text| Article::read(text).ok()).collect()
});

/// Every article, by its number.
#[must_use]
pub fn all() -> &'static [Article] {
    &ALL
}

/// The article of this number, in upper or lower case: its own, or Microsoft's (`Q218922`, `KB218922`). Of several
/// that descend from one of Microsoft's, the first.
#[must_use]
pub fn find(what: &str) -> Option<&'static Article> {
    let what = what.trim().to_ascii_uppercase();
    let number = what.strip_prefix("KB").map(|digits| format!("Q{digits}"));
    let microsoft = number.as_deref().unwrap_or(&what);
    ALL.iter()
        .find(|article| article.id == what)
        .or_else(|| ALL.iter().find(|article| article.microsoft.as_deref() == Some(microsoft)))
}

/// The articles that speak of an event.
pub fn of_event(id: u32) -> impl Iterator<Item = &'static Article> {
    ALL.iter().filter(move |article| article.events.contains(&id))
}
