//! Orders versions by the rules of their scheme.
//!
//! There is no universal version order. `1.0~rc1` precedes `1.0` for dpkg and rpm but is invalid in other schemes,
//! `1.10` follows `1.9`, and some schemes treat `1.010` as equal to `1.10`. Every version therefore has a [`Scheme`],
//! and only versions of the same scheme are compared. A version that cannot be compared is *foreign*; it never counts
//! as newer.
//!
//! | Scheme | Source | Rules |
//! |---|---|---|
//! | [`Scheme::Dpkg`] | the dpkg database | Debian Policy 5.6.12, deb-version(7) |
//! | [`Scheme::Rpm`] | the rpm database | rpm-version(7) |
//! | [`Scheme::Semver`] | a bundle's version | Semantic Versioning 2.0.0, section 11 |
//! | [`Scheme::Symbols`] | an unpackaged library | the symbol versions that it defines (`.gnu.version_d`) |

mod dpkg;
mod rpm;
mod symbols;

use std::cmp::Ordering;
use std::fmt;

/// The rules by which versions are ordered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Scheme {
    /// `[epoch:]upstream[-revision]`
    Dpkg,
    /// `[epoch:]version-release`
    Rpm,
    /// `major.minor.patch[-pre][+build]`
    Semver,
    /// The space-separated names of the symbol versions that a library defines. A strict superset is newer; two sets
    /// of which neither contains the other are unordered.
    Symbols,
}

/// The text is not a valid version in the given scheme.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("\"{text}\" is not a valid {scheme} version: {why}")]
pub struct ParseVersionError {
    /// The rejected text.
    pub text: String,
    /// The scheme that was applied.
    pub scheme: Scheme,
    /// The rule that the text violates.
    pub why: &'static str,
}

/// A version, well-formed by the rules of its scheme.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Version {
    scheme: Scheme,
    text: String,
}

impl Version {
    pub fn parse(scheme: Scheme, text: &str) -> Result<Self, ParseVersionError> {
        let text = text.trim_matches([' ', '\t', '\n']);
        let checked = match scheme {
            Scheme::Dpkg => dpkg::check(text),
            Scheme::Rpm => rpm::check(text),
            Scheme::Semver => match semver::Version::parse(text) {
                Ok(_) => Ok(()),
                Err(_) => Err("expected major.minor.patch[-pre][+build]"),
            },
            Scheme::Symbols => symbols::check(text),
        };
        match checked {
            Ok(()) => Ok(Self { scheme, text: text.to_owned() }),
            Err(why) => Err(ParseVersionError { text: text.to_owned(), scheme, why }),
        }
    }

    /// Returns the scheme of the version.
    pub fn scheme(&self) -> Scheme {
        self.scheme
    }

    /// Returns the version as it was written.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Compares this version with `other`. Returns `None` if the schemes differ or the scheme defines no order for
    /// the two. `Equal` versions can still be written differently and be different builds.
    pub fn compare(&self, other: &Self) -> Option<Ordering> {
        if self.scheme != other.scheme {
            return None;
        }
        match self.scheme {
            Scheme::Dpkg => Some(dpkg::compare(&self.text, &other.text)),
            Scheme::Rpm => rpm::compare(&self.text, &other.text),
            Scheme::Semver => {
                let read = |version: &Self| semver::Version::parse(&version.text).ok();
                Some(read(self)?.cmp_precedence(&read(other)?))
            }
            Scheme::Symbols => symbols::compare(&self.text, &other.text),
        }
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl fmt::Display for Scheme {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Dpkg => "dpkg",
            Self::Rpm => "rpm",
            Self::Semver => "semver",
            Self::Symbols => "symbols",
        })
    }
}

#[cfg(test)]
mod tests;
