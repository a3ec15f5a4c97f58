//! Fixture: a program that depends on many libraries, and a cluster whose baseline includes it.

use crate::cluster::{BenchSettings, Cluster};
use crate::problem::{BenchError, ErrorContext as _};
use api::{ApplyRequest, BaselineDraftRequest, BaselineInstall, BaselineKind, SignedText, Status};
use std::fmt::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

/// With the program, its loader and the C libraries, this gives about 77 files.
const LIBRARIES: usize = 73;

/// The library that is replaced. Variant 0 is in the baseline; variants 1 and 2 differ from it.
const CHANGED: &str = "libpart0.so";

/// A directory that contains the program and its libraries.
pub(super) struct Fixture {
    pub(super) dir: PathBuf,
}

impl Fixture {
    /// Compiles the program and its libraries.
    pub(super) fn build(dir: &Path) -> Result<Self, BenchError> {
        std::fs::create_dir_all(dir).with_context(|| format!("make {}", dir.display()))?;
        let stand = Self { dir: dir.to_owned() };
        let (mut needed, mut calls, mut declared) = (Vec::new(), String::new(), String::new());
        for number in 0..LIBRARIES {
            let name = format!("libpart{number}.so");
            stand.compile(&name, &format!("int part{number}(void) {{ return {number}; }}\n"), true, &[])?;
            // Ignoring: writing to a string cannot fail.
            let _ = write!(calls, "part{number}(); ");
            let _ = write!(declared, "int part{number}(void); ");
            needed.push(format!("-l:{name}"));
        }
        for number in 1..=2 {
            let text = format!("int part0(void) {{ return {}; }}\n", 100 + number);
            stand.compile(&format!("other{number}.so"), &text, true, &["-Wl,-soname,libpart0.so"])?;
        }
        std::fs::copy(stand.changed(), dir.join("other0.so")).with_context(|| "copy a library".to_owned())?;
        let program =
            format!("#include <unistd.h>\n{declared}\nint main(void) {{ {calls} for (;;) pause(); }}\n");
        let mut options = vec!["-L.", "-Wl,-rpath,$ORIGIN", "-Wl,--no-as-needed"];
        options.extend(needed.iter().map(String::as_str));
        stand.compile("server", &program, false, &options)?;
        Ok(stand)
    }

    /// Compiles a C program or library into the directory.
    pub(super) fn compile(
        &self,
        name: &str,
        text: &str,
        shared: bool,
        more: &[&str],
    ) -> Result<(), BenchError> {
        let source = self.dir.join("source.c");
        std::fs::write(&source, text).with_context(|| format!("write {}", source.display()))?;
        let mut command = Command::new("cc");
        command.current_dir(&self.dir).arg("-o").arg(name).arg("source.c").args(more);
        if shared {
            command.args(["-shared", "-fPIC"]);
        }
        let output = command.output().with_context(|| "start cc".to_owned())?;
        if output.status.success() {
            return Ok(());
        }
        let why = String::from_utf8_lossy(&output.stderr).into_owned();
        Err(BenchError::Command { command: format!("{command:?}"), why })
    }

    pub(super) fn server(&self) -> PathBuf {
        self.dir.join("server")
    }

    pub(super) fn changed(&self) -> PathBuf {
        self.dir.join(CHANGED)
    }

    /// Installs a variant as a package manager does: writes a temporary file and renames it.
    pub(super) fn put(&self, other: usize) -> Result<(), BenchError> {
        let put = || {
            let new = self.dir.join("new");
            std::fs::copy(self.dir.join(format!("other{other}.so")), &new)?;
            std::fs::rename(&new, self.changed())
        };
        put().with_context(|| format!("change {}", self.changed().display()))
    }

    /// Installs a variant as tar does: removes the old file and writes the new one.
    pub(super) fn unpack(&self, other: usize) -> Result<(), BenchError> {
        let unpack = || {
            let bytes = std::fs::read(self.dir.join(format!("other{other}.so")))?;
            std::fs::remove_file(self.changed())?;
            std::fs::write(self.changed(), bytes)?;
            std::fs::set_permissions(self.changed(), std::fs::Permissions::from_mode(0o755))
        };
        unpack().with_context(|| format!("change {}", self.changed().display()))
    }

    /// Forms a three-node cluster and captures a baseline. Only `n1` depends on the files: the daemons share
    /// a file system, so a change would otherwise affect all of them.
    pub(super) async fn form_cluster_with_baseline(
        &self,
        place: &BenchSettings,
    ) -> Result<Cluster, BenchError> {
        let mut cluster = Cluster::form(place).await?;
        let client = cluster.daemons[0].client();
        let text = self.declaration(0);
        let request = ApplyRequest { text, ..ApplyRequest::default() };
        client.apply(&request).await.with_context(|| "applying a declaration".to_owned())?;
        let draft_request = BaselineDraftRequest::new(BaselineKind::Capture);
        let draft =
            client.baseline_draft(&draft_request).await.with_context(|| "capturing a baseline".to_owned())?;
        let install = BaselineInstall {
            signed: SignedText { text: draft.text, signatures: Vec::new() },
            cluster_signs: true,
        };
        client.baseline_install(&install).await.with_context(|| "installing a baseline".to_owned())?;
        for index in 0..3 {
            cluster
                .wait_for_status(index, "the baseline", |status| status.baseline.generation == Some(1))
                .await?;
        }
        Ok(cluster)
    }

    /// Returns the cluster configuration. `number` changes only a comment.
    pub(super) fn declaration(&self, number: usize) -> String {
        format!(
            "# {number}\n[cluster]\nname = \"bench\"\n[[group]]\nname = \"g\"\n\
             possible_owners = [\"n1\"]\n[[group.resource]]\nname = \"r\"\n\
             type = \"process\"\nexclusive = \"none\"\ncommand = [\"{}\"]\n",
            self.server().display()
        )
    }
}

/// Counts the nodes that are reported as not ready.
pub(super) fn not_ready(status: &Status) -> usize {
    status.nodes.iter().filter(|node| !node.not_ready.is_empty()).count()
}
