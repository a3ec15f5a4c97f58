//! All articles. They are compiled into the binary, so that they are available without a network.

use crate::article::Article;
use std::sync::LazyLock;

/// The article files, ordered by id. A test compares this list with the directory.
const FILES: [&str; 43] = [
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
    include_str!("../articles/0037-outdated-data-directory.toml"),
    include_str!("../articles/0038-restore-unconfirmed.toml"),
    include_str!("../articles/0039-standby-would-not-start.toml"),
    include_str!("../articles/0040-path-mtu.toml"),
    include_str!("../articles/0041-peer-refuses.toml"),
    include_str!("../articles/0042-data-files-lost.toml"),
    include_str!("../articles/0043-data-directory-unwritable.toml"),
];

static ALL: LazyLock<Vec<Article>> = LazyLock::new(|| {
    // A test parses every file, so no invalid article is released.
    FILES.iter().filter_map(|text| Article::parse(text).ok()).collect()
});

/// Returns all articles, ordered by id.
pub fn all() -> &'static [Article] {
    &ALL
}

/// Finds an article by its id or by Microsoft's number (`Q218922`, `KB218922`), ignoring case. If several articles
/// refer to the same Microsoft article, returns the first.
pub fn find(query: &str) -> Option<&'static Article> {
    let query = query.trim().to_ascii_uppercase();
    let number = query.strip_prefix("KB").map(|digits| format!("Q{digits}"));
    let microsoft = number.as_deref().unwrap_or(&query);
    ALL.iter()
        .find(|article| article.id == query)
        .or_else(|| ALL.iter().find(|article| article.microsoft.as_deref() == Some(microsoft)))
}

/// Returns the articles related to an event.
pub fn for_event(id: u32) -> impl Iterator<Item = &'static Article> {
    ALL.iter().filter(move |article| article.events.contains(&id))
}
