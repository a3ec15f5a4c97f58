//! Events about the published files of groups.

use model::{GroupName, NodeName};

catalogue! {
    21080 FilesPublished "FILES_PUBLISHED" Information {
        /// the group
        group: GroupName,
        /// the number of the new version
        version: u64,
        /// the paths that were changed, added and removed
        summary: String,
        /// the user who published it
        by: String,
    } => "Version {version} of the files of group {group} was published by {by}: {summary}."
    cause: "An administrator or a hook published the files, or rolled them back.",
    remedy: "No action is needed. `steadfast files rollback GROUP` returns to the previous version.";

    21081 FilesRejected "FILES_REJECTED" Warning {
        /// the group
        group: GroupName,
        /// the failed step, with the program's error
        reason: String,
        /// the user who tried to publish them
        by: String,
    } => "The files of group {group} that {by} tried to publish were rejected: {reason}"
    cause: "The new files failed their drill, a node could not accept them, or the service did not work after its reload. \
            The previous version remains in effect.",
    remedy: "Correct the files, and run `steadfast files publish GROUP` again.";

    21082 FilesDrifted "FILES_DRIFTED" Warning {
        /// the group
        group: GroupName,
        /// the node
        node: NodeName,
        /// the paths that differ
        paths: String,
    } => "The files of group {group} on {node} differ from the published version: {paths}."
    cause: "They were changed on that node, and not published. After a failover, the group runs without the change.",
    remedy: "`steadfast files diff GROUP` shows the change. Keep it with `steadfast files publish GROUP --node NODE`, or \
             discard it with `steadfast files reset GROUP`.";

    21083 FilesNotInstalled "FILES_NOT_INSTALLED" Error {
        /// the group
        group: GroupName,
        /// the node
        node: NodeName,
        /// the operation that failed, and why
        reason: String,
    } => "The published files of group {group} are not in effect on {node}: {reason}"
    cause: "No node that is up has the version, a user or group is missing, a path cannot be written, or a reload failed. \
            A node does not start the group until it has installed the version.",
    remedy: "Remove the cause; the node retries the installation. `steadfast files status GROUP` shows all nodes.";

    21084 LocalEditsSaved "LOCAL_EDITS_SAVED" Information {
        /// the group
        group: GroupName,
        /// the paths that were replaced or removed
        paths: String,
        /// the directory that has the copies
        directory: String,
    } => "Unpublished files of group {group} were replaced: {paths}. Their copies are in {directory}."
    cause: "A version was installed, or the group started, on a node where these files had other contents.",
    remedy: "`steadfast files restore GROUP NAME --node NODE` restores them; NAME is the last component of the directory. \
             Delete the directory when you no longer need the copies.";

    21085 FilesUnpublished "FILES_UNPUBLISHED" Warning {
        /// the group
        group: GroupName,
        /// the paths that no version covers
        paths: String,
    } => "Group {group} lists files that have not been published: {paths}."
    cause: "The paths were added to `files`. Until they are published, each node uses its own files.",
    remedy: "Run `steadfast files publish GROUP` on the node that has the right files.";

    21086 PublishedCertificateExpiring "PUBLISHED_CERTIFICATE_EXPIRING" Warning {
        /// the group
        group: GroupName,
        /// the file, and the time of the expiry
        certificate: String,
    } => "In the files of group {group}, {certificate}."
    cause: "Less than a sixth of the certificate's lifetime remains, and less than 60 days. It was not renewed, or the \
            renewal was not published.",
    remedy: "Renew or remove the certificate. If the group lists it in `files`, run `steadfast files publish GROUP`. \
             Otherwise copy it to each node, and reload the service.";

    21087 LocalEditsRestored "LOCAL_EDITS_RESTORED" Information {
        /// the group
        group: GroupName,
        /// the paths that were changed
        paths: String,
        /// the directory that has the copies
        directory: String,
    } => "Unpublished files of group {group} were restored from {directory}: {paths}."
    cause: "An administrator ran `steadfast files restore`, or a publication that had replaced the files has failed.",
    remedy: "Publish them with `steadfast files publish GROUP --node NODE`, or discard them with `steadfast files reset GROUP`.";
}
