//! The faults of a PostgreSQL database, as a table: how each is injected, what the cluster must do, and how it ends.
//!
//! Each begins in a healthy cluster, which must recover fully after the last operation.

use Operation::{
    AwaitAlarm, AwaitFailover, AwaitProblem, AwaitRecovery, Boot, DamageOffline, FollowRemedy,
    MoveFromTarget, MoveToTarget, PowerOff, RecloneUnlessRejoined, RejectUser, RestoreConfiguration, Run,
    Verify,
};

/// The role that [`Operation::RejectUser`] locks out.
pub(crate) const REJECTED_USER: &str = "intern";

/// Installs the locale of the database `reports`.
pub(crate) const INSTALL_LOCALE: &str = "cp -rT /usr/lib/locale/C.utf8 /usr/lib/locale/xx_XX.utf8";
pub(crate) const CREATE_DATABASE: &str = "CREATE DATABASE reports LOCALE 'xx_XX.utf8' TEMPLATE template0";
const REMOVE_LOCALE: &str = "rm -r /usr/lib/locale/xx_XX.utf8";
const REFUSAL: &str = "database reports accepts no connections";

/// The recovery begins by opening `backup_label`. A pipe holds it there until the signal has stopped it.
const STALL_CRASH_RECOVERY: &str = r#"postmaster=$(head -n 1 $PGDATA/postmaster.pid)
    mkfifo -m 644 $PGDATA/backup_label
    kill -KILL $(pgrep --parent $postmaster --full walwriter)
    kill -STOP $(timeout 20 sh -c "until pgrep --parent $postmaster --full startup; do sleep 0.05; done")
    rm $PGDATA/backup_label"#;

/// Logs a line, and commits a transaction that no replica receives. With the monitor stopped too, the replicas stay in
/// the in-sync set.
const DIVERGE: &str = r#"psql -c "DO 'BEGIN RAISE LOG ''last words of step $STEP.''; END'"
    timeout 20 sh -c "until grep -rq 'last words of step $STEP\.' $PGDATA/log; do sleep 0.05; done"
    senders=$(pgrep --parent $(head -n 1 $PGDATA/postmaster.pid) --full walsender)
    kill -STOP $(pgrep --newest --full '^steadfast monitor$') $senders
    psql -c "SET synchronous_commit = local; CREATE TABLE diverged_$STEP ()""#;

/// No server listens on that port. The alarm depends only on the definition.
const CREATE_SUBSCRIPTION: &str = r#"psql -v ON_ERROR_STOP=1 \
    -c "CREATE SUBSCRIPTION orders CONNECTION 'host=127.0.0.1 port=1' PUBLICATION orders WITH (connect = false)" \
    -c 'ALTER SUBSCRIPTION orders ENABLE'"#;
const DROP_SUBSCRIPTION: &str = "psql -v ON_ERROR_STOP=1 -c 'ALTER SUBSCRIPTION orders DISABLE' \
    -c 'ALTER SUBSCRIPTION orders SET (slot_name = NONE)' -c 'DROP SUBSCRIPTION orders'";

pub(crate) const RECLONE: Remedy = Remedy { prefix: "steadfast group reclone ", interpreter: "sh -ec" };

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DatabaseFault {
    UnstartableSettings,
    MissingLocaleOnPrimary,
    MissingLocaleOnReplica,
    StalledCrashRecovery,
    EmptyWalFiles,
    MissingDirectory,
    FileOfRoot,
    AsynchronousSubscription,
    DivergedPrimary,
}

#[derive(Debug)]
pub(crate) struct Procedure {
    /// The timeline appends the name of the target.
    pub(crate) description: &'static str,
    pub(crate) target: Target,
    pub(crate) effect: Effect,
    pub(crate) operations: &'static [Operation],
}

/// The node that the operations refer to, by its role before the first one.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Target {
    Primary,
    InSyncReplica,
}

/// The effect of a procedure on the primary.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effect {
    /// It must be neither restarted nor replaced.
    KeepsRunning,
    Switchover,
    /// Its resource fails.
    Failure,
}

/// Scripts run on the target as root. They have the variables `PGDATA`, `GROUP`, `NODE` and `STEP`, and `psql` connects
/// to the primary.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Operation {
    Run(&'static str),
    /// A script whose failure shows that the cluster has broken a promise.
    Verify {
        promise: &'static str,
        script: &'static str,
    },
    PowerOff,
    Boot,
    /// Cycles the power. The script runs once the target has left the in-sync set, before its daemon starts.
    DamageOffline(&'static str),
    MoveToTarget,
    MoveFromTarget,
    /// Applies a `reject` rule, together with settings that a reload accepts and that prevent a start. From then on,
    /// the user must not log in on any node.
    RejectUser,
    RestoreConfiguration,
    /// An alarm must name the target and have this text.
    AwaitAlarm(&'static str),
    /// The status must show this text as the problem of the target's instance. A failover may precede the alarm.
    AwaitProblem(&'static str),
    /// Another node must take over from the target.
    AwaitFailover,
    /// The slots and the subscriber are checked only after the last operation.
    AwaitRecovery,
    /// An alarm must name the target and the command, which the test then runs.
    FollowRemedy(Remedy),
    /// Follows [`RECLONE`], unless the target streams again first.
    RecloneUnlessRejoined,
}

/// A command that an alarm quotes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Remedy {
    prefix: &'static str,
    /// Takes the command as its argument.
    pub(crate) interpreter: &'static str,
}

impl Remedy {
    pub(crate) fn find_in(self, alarm: &str) -> Option<&str> {
        alarm.split('`').skip(1).step_by(2).find(|quoted| quoted.starts_with(self.prefix))
    }
}

impl DatabaseFault {
    pub(crate) const ALL: [Self; 9] = [
        Self::UnstartableSettings,
        Self::MissingLocaleOnPrimary,
        Self::MissingLocaleOnReplica,
        Self::StalledCrashRecovery,
        Self::EmptyWalFiles,
        Self::MissingDirectory,
        Self::FileOfRoot,
        Self::AsynchronousSubscription,
        Self::DivergedPrimary,
    ];

    pub(crate) fn to_procedure(self) -> Procedure {
        match self {
            Self::UnstartableSettings => UNSTARTABLE_SETTINGS,
            Self::MissingLocaleOnPrimary => MISSING_LOCALE_ON_PRIMARY,
            Self::MissingLocaleOnReplica => MISSING_LOCALE_ON_REPLICA,
            Self::StalledCrashRecovery => STALLED_CRASH_RECOVERY,
            Self::EmptyWalFiles => EMPTY_WAL_FILES,
            Self::MissingDirectory => MISSING_DIRECTORY,
            Self::FileOfRoot => FILE_OF_ROOT,
            Self::AsynchronousSubscription => ASYNCHRONOUS_SUBSCRIPTION,
            Self::DivergedPrimary => DIVERGED_PRIMARY,
        }
    }
}

const UNSTARTABLE_SETTINGS: Procedure = Procedure {
    description: "reject a user, with settings that prevent a start, and move away from and back to",
    target: Target::Primary,
    effect: Effect::Switchover,
    operations: &[
        RejectUser,
        MoveFromTarget,
        AwaitAlarm("keeps its previous `settings`, because"),
        MoveToTarget,
        RestoreConfiguration,
    ],
};

/// The successor of a primary that refused clients keeps its role for ten minutes, even if it refuses them too. The
/// switchover provides a primary without that history.
const MISSING_LOCALE_ON_PRIMARY: Procedure = Procedure {
    description: "remove the locale of a database after a move to",
    target: Target::InSyncReplica,
    effect: Effect::Failure,
    operations: &[
        MoveToTarget,
        AwaitRecovery,
        Run(REMOVE_LOCALE),
        AwaitProblem(REFUSAL),
        AwaitFailover,
        Run(INSTALL_LOCALE),
    ],
};

const MISSING_LOCALE_ON_REPLICA: Procedure = Procedure {
    description: "remove the locale of a database from the replica on",
    target: Target::InSyncReplica,
    effect: Effect::KeepsRunning,
    operations: &[
        Run(REMOVE_LOCALE),
        AwaitAlarm(REFUSAL),
        Verify {
            promise: "a move to a replica that refuses clients is refused",
            script: r#"if error=$(steadfast group move $GROUP --to $NODE --no-wait 2>&1); then exit 1; fi
                echo "$error" >&2; echo "$error" | grep -q 'accepts no connections'"#,
        },
        Run(INSTALL_LOCALE),
    ],
};

/// Begins with a switchover for the same reason as [`MISSING_LOCALE_ON_PRIMARY`].
const STALLED_CRASH_RECOVERY: Procedure = Procedure {
    description: "crash a process of the server and stall its recovery, after a move to",
    target: Target::InSyncReplica,
    effect: Effect::Failure,
    operations: &[
        MoveToTarget,
        AwaitRecovery,
        Run(STALL_CRASH_RECOVERY),
        AwaitProblem("the server refuses connections"),
        AwaitFailover,
    ],
};

const EMPTY_WAL_FILES: Procedure = Procedure {
    description: "empty the WAL files of the replica on",
    target: Target::InSyncReplica,
    effect: Effect::KeepsRunning,
    // The archive and the primary may still have all that the replica needs.
    operations: &[DamageOffline("truncate -s 0 $PGDATA/pg_wal/0*[0-9A-F]"), RecloneUnlessRejoined],
};

const MISSING_DIRECTORY: Procedure = Procedure {
    description: "remove a directory from the data of the replica on",
    target: Target::InSyncReplica,
    effect: Effect::KeepsRunning,
    operations: &[
        DamageOffline("rmdir $PGDATA/pg_twophase; touch $PGDATA/log/step-$STEP"),
        AwaitAlarm("could not open directory \"pg_twophase\""),
        FollowRemedy(RECLONE),
        AwaitRecovery,
        Verify {
            promise: "the data that a clone replaces is kept",
            script: "ls $PGDATA.replaced-*/log/step-$STEP",
        },
    ],
};

const FILE_OF_ROOT: Procedure = Procedure {
    description: "leave a file of root in the data directory on",
    target: Target::Primary,
    effect: Effect::KeepsRunning,
    operations: &[
        Run("install -m 600 $PGDATA/pg_hba.conf $PGDATA/pg_hba.conf.bak"),
        AwaitAlarm("/pg_hba.conf.bak"),
        FollowRemedy(Remedy { prefix: "chown ", interpreter: "sh -ec" }),
        AwaitRecovery,
        Run("rm $PGDATA/pg_hba.conf.bak"),
    ],
};

const ASYNCHRONOUS_SUBSCRIPTION: Procedure = Procedure {
    description: "create a subscription with `synchronous_commit = off` on",
    target: Target::Primary,
    effect: Effect::KeepsRunning,
    operations: &[
        Run(CREATE_SUBSCRIPTION),
        FollowRemedy(Remedy { prefix: "ALTER SUBSCRIPTION ", interpreter: "psql -c" }),
        AwaitRecovery,
        Run(DROP_SUBSCRIPTION),
    ],
};

const DIVERGED_PRIMARY: Procedure = Procedure {
    description: "cut the power after a commit that no replica has received from",
    target: Target::Primary,
    effect: Effect::Failure,
    operations: &[
        Run(DIVERGE),
        PowerOff,
        AwaitFailover,
        Boot,
        AwaitRecovery,
        Verify {
            promise: "a rewind keeps the log of the former primary",
            script: r#"grep -rq "last words of step $STEP\." $PGDATA.diverged-wal-*/log"#,
        },
    ],
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remedy_is_the_quoted_command_with_the_prefix() {
        let alarm = "on n2, see `steadfast logs db`; if its data is damaged, run `steadfast group reclone db --on n2`";
        assert_eq!(RECLONE.find_in(alarm), Some("steadfast group reclone db --on n2"));
        assert_eq!(RECLONE.find_in("steadfast group reclone is not `quoted`"), None);
    }
}
