//! Parses `diversions` (dpkg-divert(1)). Each diversion has three lines: the original path, the path to which any
//! package's file is diverted, and the one package whose file stays at the original path (`:` for none).

use crate::DatabaseError;
use std::path::Path;

#[derive(Debug, Clone, Default)]
pub(super) struct Diversions(Vec<Diversion>);

#[derive(Debug, Clone)]
struct Diversion {
    from: String,
    to: String,
    /// The diverting package; `None` for a local diversion made by the administrator.
    by: Option<String>,
}

impl Diversions {
    pub(super) fn read(path: &Path, text: &str) -> Result<Self, DatabaseError> {
        let lines: Vec<&str> = text.lines().collect();
        let parse = |(number, entry): (usize, &[&str])| match entry {
            [from, to, by] if from.starts_with('/') && to.starts_with('/') => Ok(Diversion {
                from: (*from).to_owned(),
                to: (*to).to_owned(),
                by: Some(*by).filter(|by| *by != ":").map(str::to_owned),
            }),
            _ => Err(DatabaseError::Damaged {
                path: path.to_owned(),
                line: 3 * number + 1,
                why: "a diversion must consist of two absolute paths and a package name",
            }),
        };
        lines.chunks(3).enumerate().map(parse).collect::<Result<_, _>>().map(Self)
    }

    /// Returns each diversion as original path, destination and diverting package.
    pub(super) fn all(&self) -> impl Iterator<Item = (&str, &str, Option<&str>)> {
        self.0
            .iter()
            .map(|diversion| (diversion.from.as_str(), diversion.to.as_str(), diversion.by.as_deref()))
    }

    /// Returns the actual location of the file that `package` lists as `listed`.
    pub(super) fn apply(&self, listed: &str, package: &str) -> String {
        let diverted = self
            .0
            .iter()
            .find(|diversion| diversion.from == listed && diversion.by.as_deref() != Some(package));
        diverted.map_or_else(|| listed.to_owned(), |diversion| diversion.to.clone())
    }
}
