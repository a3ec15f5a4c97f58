//! Parses locations: `dir:/mnt/nas/steadfast`, `s3:https://host/bucket/key` or `disk:/dev/disk/by-id/…`.

use hyper::Uri;
use std::fmt;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use url::Url;

/// The region used if the location specifies none, including for stores without regions.
const DEFAULT_REGION: &str = "us-east-1";

const DIRECTORY_EXAMPLE: &str = "dir:/mnt/nas/steadfast";
const DISK_EXAMPLE: &str = "disk:/dev/disk/by-id/scsi-36001405";
const OBJECT_EXAMPLE: &str = "s3:https://s3.eu-central-1.amazonaws.com/bucket/vote?region=eu-central-1";

/// A directory, object or disk that can store the record. `Display` prints the original text.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VoteLocation {
    text: String,
    pub(crate) kind: LocationKind,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum LocationKind {
    /// An absolute path.
    Directory(PathBuf),
    Object(Box<ObjectAddress>),
    /// The absolute path of a block device.
    Disk(PathBuf),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ObjectAddress {
    /// Scheme, host and port.
    pub(crate) endpoint: Url,
    pub(crate) bucket: String,
    pub(crate) key: String,
    pub(crate) region: String,
    /// A PEM file with the only certificates that are trusted for the server. `None` selects the system's CAs.
    pub(crate) ca_file: Option<PathBuf>,
    /// Requests go to `BUCKET.HOST/KEY` instead of `HOST/BUCKET/KEY`.
    pub(crate) is_virtual_hosted: bool,
    /// An HTTP proxy that tunnels the connections.
    pub(crate) proxy: Option<Uri>,
}

/// A location that cannot be parsed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{problem}; an example of a valid location is {example}")]
pub struct ParseLocationError {
    /// A description of the error. Never contains a password from the input.
    pub problem: String,
    /// An example of a valid location.
    pub example: &'static str,
}

impl VoteLocation {
    /// Parses `dir:/absolute/path`, `disk:/dev/…` or `s3:https://host[:port]/bucket/key[?OPTION&…]`. The options are
    /// `region=NAME`, `ca=/path.pem`, `style=virtual-hosted` and `proxy=http://host:port`. `http` is also accepted, for
    /// a server on a private network.
    pub fn parse(text: &str) -> Result<Self, ParseLocationError> {
        let kind = if let Some(path) = text.strip_prefix("dir:") {
            LocationKind::Directory(
                parse_path(path, "directory").map_err(|problem| parse_error(problem, DIRECTORY_EXAMPLE))?,
            )
        } else if let Some(path) = text.strip_prefix("disk:") {
            LocationKind::Disk(
                parse_path(path, "device").map_err(|problem| parse_error(problem, DISK_EXAMPLE))?,
            )
        } else if let Some(address) = text.strip_prefix("s3:") {
            LocationKind::Object(Box::new(
                parse_object(address).map_err(|problem| parse_error(problem, OBJECT_EXAMPLE))?,
            ))
        } else if text.starts_with("http://") || text.starts_with("https://") {
            return Err(parse_error("an object store location must begin with `s3:`", OBJECT_EXAMPLE));
        } else {
            return Err(parse_error(
                "the location must begin with `dir:`, `s3:` or `disk:`",
                DIRECTORY_EXAMPLE,
            ));
        };
        Ok(Self { text: text.to_owned(), kind })
    }

    /// Whether the address has an option that daemons of protocol 2 cannot parse.
    pub fn needs_protocol_3(&self) -> bool {
        matches!(&self.kind, LocationKind::Object(address) if address.is_virtual_hosted || address.proxy.is_some())
    }
}

impl FromStr for VoteLocation {
    type Err = ParseLocationError;

    fn from_str(text: &str) -> Result<Self, ParseLocationError> {
        Self::parse(text)
    }
}

impl fmt::Display for VoteLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

fn parse_error(problem: impl Into<String>, example: &'static str) -> ParseLocationError {
    ParseLocationError { problem: problem.into(), example }
}

fn parse_path(path: &str, what: &str) -> Result<PathBuf, String> {
    if path.starts_with("//") {
        return Err("a network share must be mounted and specified by its mount point".to_owned());
    }
    if !path.starts_with('/') {
        return Err(format!("the {what} path {path:?} is not absolute"));
    }
    if path.chars().any(char::is_control) {
        return Err(format!("the {what} path {path:?} contains a control character"));
    }
    Ok(PathBuf::from(path))
}

fn parse_object(address: &str) -> Result<ObjectAddress, String> {
    let mut url = Url::parse(address).map_err(|error| format!("the object store URL is invalid: {error}"))?;
    if !["http", "https"].contains(&url.scheme()) {
        return Err("`s3:` must be followed by https:// or http://".to_owned());
    }
    if !url.username().is_empty() || url.password().is_some() {
        return Err("the URL must not contain credentials; put them in a credentials file".to_owned());
    }
    if url.fragment().is_some() {
        return Err("the URL must not contain `#`".to_owned());
    }
    let (bucket, key) = parse_object_path(address)?;
    let [region, ca_file, style, proxy] = parse_options(&url)?;
    let region = parse_region(region)?;
    let ca_file = ca_file.map(|path| parse_certificate_file(path, &url)).transpose()?;
    let is_virtual_hosted = style.map(|style| check_style(&style, &bucket, &url)).transpose()?.is_some();
    let proxy = proxy.map(|proxy| parse_proxy(&proxy, &url)).transpose()?;
    url.set_path("");
    url.set_query(None);
    Ok(ObjectAddress { endpoint: url, bucket, key, region, ca_file, is_virtual_hosted, proxy })
}

/// Parses the bucket and key from the original text, because `Url` has already resolved `..`.
fn parse_object_path(address: &str) -> Result<(String, String), String> {
    let without_options = address.split('?').next().unwrap_or_default();
    let after_scheme = without_options.split_once("://").map_or("", |(_, rest)| rest);
    let path = after_scheme.split_once('/').map_or("", |(_, path)| path);
    let Some((bucket, key)) = path.split_once('/') else {
        return Err("the URL must specify a bucket and key".to_owned());
    };
    let plain = |char: char| char.is_ascii_alphanumeric() || "._-".contains(char);
    for part in path.split('/') {
        if ["", ".", ".."].contains(&part) || !part.chars().all(plain) {
            return Err(format!(
                "{part:?} is not a valid segment of a bucket name or key; use letters, digits, `.`, `_` and `-`"
            ));
        }
    }
    Ok((bucket.to_owned(), key.to_owned()))
}

/// The values of the options `region`, `ca`, `style` and `proxy`.
fn parse_options(url: &Url) -> Result<[Option<String>; 4], String> {
    const NAMES: [&str; 4] = ["region", "ca", "style", "proxy"];
    let mut values = [const { None }; 4];
    for (name, value) in url.query_pairs() {
        let Some(index) = NAMES.iter().position(|known| *known == name) else {
            return Err(format!("the option {name:?} is unknown; the options are {}", NAMES.join(", ")));
        };
        if values[index].replace(value.into_owned()).is_some() {
            return Err(format!("the option {name:?} is specified twice"));
        }
    }
    Ok(values)
}

fn parse_region(region: Option<String>) -> Result<String, String> {
    let region = region.unwrap_or_else(|| DEFAULT_REGION.to_owned());
    if region.is_empty() || !region.chars().all(|char| char.is_ascii_alphanumeric() || char == '-') {
        return Err(format!("{region:?} is not a valid region"));
    }
    Ok(region)
}

fn parse_certificate_file(path: String, store: &Url) -> Result<PathBuf, String> {
    if !Path::new(&path).is_absolute() {
        return Err(format!("the certificate file path {path:?} is not absolute"));
    }
    if store.scheme() != "https" {
        return Err("the `ca` option requires https".to_owned());
    }
    Ok(path.into())
}

fn check_style(style: &str, bucket: &str, store: &Url) -> Result<(), String> {
    if style != "virtual-hosted" {
        return Err("the only style is `virtual-hosted`; omit the option for path-style requests".to_owned());
    }
    if store.domain().is_none() {
        return Err("`style=virtual-hosted` requires a host name, not an IP address".to_owned());
    }
    if bucket.contains(|char: char| char == '_' || char.is_ascii_uppercase()) {
        return Err(format!("the bucket {bucket:?} cannot be part of a host name"));
    }
    Ok(())
}

/// The error never repeats the text, which may contain a password.
fn parse_proxy(text: &str, store: &Url) -> Result<Uri, String> {
    if store.scheme() != "https" {
        return Err("the `proxy` option requires https".to_owned());
    }
    if text.contains('@') {
        return Err("a proxy that requires credentials is not supported".to_owned());
    }
    let is_origin =
        |uri: &Uri| uri.scheme_str() == Some("http") && uri.path_and_query().is_none_or(|rest| rest == "/");
    text.parse()
        .ok()
        .filter(is_origin)
        .ok_or_else(|| "the proxy must have the form http://HOST:PORT".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_object_address(text: &str) -> ObjectAddress {
        match VoteLocation::parse(text).unwrap().kind {
            LocationKind::Object(address) => *address,
            LocationKind::Directory(path) | LocationKind::Disk(path) => panic!("{text} is {path:?}"),
        }
    }

    #[test]
    fn location_displays_original_text() {
        for text in [
            DIRECTORY_EXAMPLE,
            OBJECT_EXAMPLE,
            DISK_EXAMPLE,
            "dir:/mnt/two words/",
            "s3:http://10.0.0.7:9000/bucket/a/b.c",
            "s3:https://[fd00::7]:443/b/k?ca=/etc/steadfast/s3.pem&region=eu",
        ] {
            assert_eq!(VoteLocation::parse(text).unwrap().to_string(), text);
            assert_eq!(text.parse::<VoteLocation>(), VoteLocation::parse(text));
        }
    }

    #[test]
    fn object_url_is_split_into_components() {
        let address =
            parse_object_address("s3:https://nas.example:9000/votes/a/b?ca=/etc/s3.pem&region=home");
        assert_eq!(address.endpoint.as_str(), "https://nas.example:9000/");
        assert_eq!((&*address.bucket, &*address.key, &*address.region), ("votes", "a/b", "home"));
        assert_eq!(address.ca_file, Some(PathBuf::from("/etc/s3.pem")));
        let address = parse_object_address("s3:http://10.0.0.7/votes/a");
        assert_eq!((&*address.region, address.ca_file), (DEFAULT_REGION, None));
    }

    #[test]
    fn invalid_location_is_rejected_with_reason_and_example() {
        for (text, reason) in [
            ("", "must begin with `dir:`"),
            ("/mnt/nas", "must begin with `dir:`"),
            ("https://host/bucket/key", "must begin with `s3:`"),
            ("dir:", "not absolute"),
            ("dir:mnt", "not absolute"),
            ("dir://nas/share", "mounted"),
            ("disk:sdb1", "not absolute"),
            ("dir:/mnt/a\nb", "control character"),
            ("s3:host/bucket/key", "URL is invalid"),
            ("s3:ftp://host/bucket/key", "followed by https://"),
            ("s3:https://host", "specify a bucket and key"),
            ("s3:https://host/bucket", "specify a bucket and key"),
            ("s3:https://host/bucket/", "\"\""),
            ("s3:https://host/bucket/../other/key", "\"..\""),
            ("s3:https://host/bucket/a%2Fb", "\"a%2Fb\""),
            ("s3:https://höst/bucket/key", "URL is invalid"),
            ("s3:https://host/bucket/key#part", "`#`"),
            ("s3:https://host/bucket/key?zone=a", "\"zone\" is unknown"),
            ("s3:https://host/bucket/key?region=a&region=b", "twice"),
            ("s3:https://host/bucket/key?region=a/b", "not a valid region"),
            ("s3:https://host/bucket/key?ca=s3.pem", "not absolute"),
            ("s3:https://host/bucket/key?style=dns", "only style is `virtual-hosted`"),
            ("s3:https://10.0.0.7/bucket/key?style=virtual-hosted", "requires a host name"),
            ("s3:https://host/My_Bucket/key?style=virtual-hosted", "cannot be part of a host name"),
            ("s3:https://host/bucket/key?proxy=squid:3128", "http://HOST:PORT"),
            ("s3:https://host/bucket/key?proxy=https://squid", "http://HOST:PORT"),
            ("s3:https://host/bucket/key?proxy=http://squid/path", "http://HOST:PORT"),
            ("s3:http://host/bucket/key?proxy=http://squid", "requires https"),
            ("s3:http://host/bucket/key?ca=/s3.pem", "requires https"),
        ] {
            let error = VoteLocation::parse(text).unwrap_err();
            assert!(error.problem.contains(reason), "{text}: {error}");
            assert!(VoteLocation::parse(error.example).is_ok(), "{text}: {error}");
        }
    }

    #[test]
    fn password_in_url_is_rejected_and_not_echoed() {
        for text in
            ["s3:https://key:hunter2@host/bucket/key", "s3:https://host/b/k?proxy=http://me:hunter2@squid"]
        {
            let error = VoteLocation::parse(text).unwrap_err().to_string();
            assert!(error.contains("credentials") && !error.contains("hunter2"), "{error}");
        }
    }

    #[test]
    fn only_style_and_proxy_options_need_protocol_3() {
        for (options, is_new) in [
            ("region=eu&ca=/s3.pem", false),
            ("style=virtual-hosted", true),
            ("proxy=http://squid:3128", true),
        ] {
            let location = VoteLocation::parse(&format!("s3:https://host/bucket/key?{options}")).unwrap();
            assert_eq!(location.needs_protocol_3(), is_new, "{options}");
        }
    }
}
