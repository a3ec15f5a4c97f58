//! Events about credentials, authentication and authorization. Ids 20500 to 20599.

use model::{CredentialName, NodeName, Timestamp, TokenId};

catalogue! {
    20501 TokenCreated "TOKEN_CREATED" Information {
        /// the token ID, which is not secret
        token: TokenId,
        /// the only node that may use the token
        node: Option<NodeName> = "the first node that uses it",
        /// when the token expires
        expires: Timestamp,
        /// the user who created the token
        by: String,
    } => "Join token {token} for {node} was created by {by}; it expires at {expires}."
    cause: "`steadfast token create` was run.",
    remedy: "No action is needed if this was intended. Anyone who has the token can add a node until it expires.";

    20502 CredentialCreated "CREDENTIAL_CREATED" Information {
        /// the name of the credential
        credential: CredentialName,
        /// the authentication method
        kind: String,
        /// the role
        role: String,
        /// when the credential expires
        expires: Option<Timestamp> = "never",
        /// the user who created the credential
        by: String,
    } => "Credential {credential} ({kind}, {role}, expires: {expires}) was created by {by}."
    cause: "`steadfast credential create` was run.",
    remedy: "No action is needed if this was intended. Otherwise run `steadfast credential revoke NAME`.";

    20503 CredentialRevoked "CREDENTIAL_REVOKED" Information {
        /// the name of the credential
        credential: CredentialName,
        /// the user who revoked the credential
        by: String,
    } => "Credential {credential} was revoked by {by}."
    cause: "`steadfast credential revoke` was run.",
    remedy: "No action is needed. Requests that use the credential are now rejected.";

    20504 CallerNotAuthenticated "CALLER_NOT_AUTHENTICATED" Warning {
        /// the source address
        from: String,
        /// the number of requests since the previous such event
        count: u64,
        /// why authentication failed
        reason: String,
    } => "{count} requests from {from} were refused, because authentication failed: {reason}."
    cause: "The token or certificate is missing, mistyped, expired or revoked, or a client is trying to guess one.",
    remedy: "`steadfast credential list` shows the existing credentials, and `steadfast credential create` creates a \
             new one. If you do not recognize the address, block its access to the port.";

    20505 CallerNotAuthorized "CALLER_NOT_AUTHORIZED" Warning {
        /// the authenticated caller
        caller: String,
        /// the request that was denied
        request: String,
    } => "{caller} is not authorized to make this request: {request}."
    cause: "The caller's role does not permit the request. For example, a node can never act as an administrator, nor \
            an administrator as a node.",
    remedy: "Use a credential whose role permits the request (`steadfast credential list`), or run the command as root \
             on a node.";

    20506 EvictedCertificateRefused "EVICTED_CERTIFICATE_REFUSED" Warning {
        /// the former name of the node
        node: NodeName,
        /// the source address
        from: String,
    } => "The certificate of evicted node {node} was refused (from {from})."
    cause: "An evicted node is still running and trying to connect.",
    remedy: "Stop its daemon. To add the node again, start the daemon and join it with a new \
             token from `steadfast token create`.";

    20507 UnknownCertificateRefused "UNKNOWN_CERTIFICATE_REFUSED" Warning {
        /// the source address
        from: String,
        /// SHA-256 of the certificate, in hexadecimal
        fingerprint: Option<String> = "none",
        /// why the certificate was refused
        reason: String,
    } => "A certificate was refused (from {from}, SHA-256 {fingerprint}): {reason}."
    cause: "The caller's certificate was issued by another cluster, does not match the certificate registered for this \
            member, or is missing.",
    remedy: "Identify the host with that address. If it is a node of another cluster, correct the addresses in its \
             steadfast.toml. A member whose `data_dir` was replaced must be evicted and must join again.";

    20508 SignedIn "SIGNED_IN" Information {
        /// the user who signed in
        by: String,
        /// the browser's address
        from: String,
    } => "A browser at {from} signed in to the web console as {by}."
    cause: "A sign-in link from `steadfast console` was opened, or an API token was entered.",
    remedy: "If you do not recognize the address, run `steadfast credential revoke NAME` or `steadfast session \
             end-all`.";

    20509 SessionsEnded "SESSIONS_ENDED" Information {
        /// the user who ended the sessions
        by: String,
    } => "All web console sessions were ended by {by}."
    cause: "`steadfast session end-all` was run, or the sessions were ended from the web console.",
    remedy: "No action is needed. `steadfast console` prints a new sign-in link.";

    20510 KeyRotationBegan "KEY_ROTATION_BEGAN" Information {
        /// the user who began the rotation
        by: String,
    } => "The cluster CA and the cluster's keys were replaced by {by}."
    cause: "`steadfast cluster rotate-keys` was run. The members now replace their certificates. Console sessions and \
            join tokens are no longer valid.",
    remedy: "`steadfast cluster rotate-keys --status` lists the clients that need the new CA certificate, and the \
             secrets to change.";

    20511 MemberCertificateReplaced "MEMBER_CERTIFICATE_REPLACED" Information {
        /// the node or witness
        member: NodeName,
    } => "Member {member} has a new key and certificate."
    cause: "The cluster's keys were rotated. A member that was down replaces its certificate when it returns.",
    remedy: "No action is needed. Its previous certificate is now rejected.";

    20512 KeyRotationCompleted "KEY_ROTATION_COMPLETED" Information {
        /// the members that have not replaced their certificates, or "none"
        pending: String,
    } => "The previous keys of the cluster are no longer accepted. Members without a new certificate: {pending}."
    cause: "All members that are up use the keys of the latest rotation.",
    remedy: "Start the members that are listed, or remove them with `steadfast node evict NAME`.";

    20513 KeysNotAdopted "KEYS_NOT_ADOPTED" Error {
        /// the error
        problem: String,
    } => "This node cannot change to the cluster's new keys: {problem}."
    cause: "The file `identity.json` in the data directory cannot be written. The node keeps its previous \
            certificate, and the keys cannot be rotated again.",
    remedy: "Repair the file system of `data_dir`. The node retries by itself; `steadfast cluster rotate-keys --status` \
             shows the result.";

    20517 SecretSet "SECRET_SET" Information {
        /// the name of the secret
        secret: model::SecretName,
        /// the user who set the secret
        by: String,
    } => "Secret {secret} was set by {by}."
    cause: "`steadfast secret set` was run, or the secret was set from the web console.",
    remedy: "Running processes keep the previous value. `steadfast secret list` shows the resources that use the \
             secret, and `steadfast resource restart GROUP/RESOURCE` restarts one.";

    20527 SecretRemoved "SECRET_REMOVED" Information {
        /// the name of the secret
        secret: model::SecretName,
        /// the user who removed the secret
        by: String,
    } => "Secret {secret} was removed by {by}."
    cause: "`steadfast secret remove` was run, or the secret was removed from the web console.",
    remedy: "No action is needed. `steadfast secret list` shows the remaining secrets.";
}
