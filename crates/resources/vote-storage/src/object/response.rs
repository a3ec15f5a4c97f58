//! Responses from an object store, and the translation of error responses into messages.

use bytes::Bytes;
use hyper::StatusCode;
use xml::Limits;

/// An error document is 2 elements deep, or a few more if the store adds details.
const XML_LIMITS: Limits = Limits::with_depth(48);

/// The maximum number of characters of a server's message that are shown.
const MESSAGE_CHARS_MAX: usize = 200;

const CLOCK_SKEW_REMEDY: &str = "synchronise the clocks of this node and the store; check with `timedatectl`";

/// A response with its complete body.
#[derive(Debug)]
pub(super) struct StoreResponse {
    pub(super) status: StatusCode,
    pub(super) etag: Option<String>,
    /// The bucket's region, which AWS reports if the request was sent to a different one.
    pub(super) region: Option<String>,
    pub(super) body: Bytes,
}

impl StoreResponse {
    /// Whether a 404 refers to the object, as opposed to the bucket or the URL.
    pub(super) fn is_missing_object(&self) -> bool {
        self.error_field("Code").is_some_and(|code| code == "NoSuchKey")
    }

    /// A field of `<Error><Code>…</Code><Message>…</Message></Error>`, without control characters.
    fn error_field(&self, name: &str) -> Option<String> {
        let (document, _) = xml::parse_partial(std::str::from_utf8(&self.body).ok()?, XML_LIMITS);
        let field = document.descendants().find(|element| element.name == name)?;
        Some(field.text.chars().filter(|char| !char.is_control()).take(MESSAGE_CHARS_MAX).collect())
    }
}

/// Returns the problem and the remedy for a response that is neither a success nor a failed precondition.
pub(super) fn describe_error_response(response: &StoreResponse) -> (String, String) {
    let code = response.error_field("Code").unwrap_or_default();
    let message = response.error_field("Message").unwrap_or_default();
    let status = response.status.as_u16();
    let problem = match (code.is_empty(), message.is_empty()) {
        (true, _) => format!("the store returned status {status}"),
        (false, true) => format!("the store returned {code} (status {status})"),
        (false, false) => {
            format!("the store returned {code} (status {status}): {}", message.trim_end_matches('.'))
        }
    };
    let remedy = match code.as_str() {
        "RequestTimeTooSkewed" | "RequestNotReadyYet" => CLOCK_SKEW_REMEDY.to_owned(),
        // S3 reports an expired signature as "Request has expired".
        "AccessDenied" if message.contains("expired") => CLOCK_SKEW_REMEDY.to_owned(),
        "InvalidAccessKeyId" | "SignatureDoesNotMatch" | "InvalidAccessKey" => {
            "correct access_key and secret_key in the credentials file".to_owned()
        }
        "ExpiredToken" | "InvalidToken" | "TokenRefreshRequired" => {
            "renew the keys and session_token in the credentials file".to_owned()
        }
        // Without s3:ListBucket, Amazon S3 reports a missing object as 403 instead of 404.
        "AccessDenied" => {
            "grant the access key s3:ListBucket on the bucket, and s3:GetObject, s3:PutObject and \
                           s3:DeleteObject on KEY and KEY.trial-*"
                .to_owned()
        }
        "NoSuchBucket" => "create the bucket, or correct its name".to_owned(),
        "NotImplemented" => "use a store that supports conditional writes (If-Match)".to_owned(),
        _ => match &response.region {
            Some(region) => format!("add `?region={region}` to the URL"),
            None if response.status.is_server_error() => "check the store's log".to_owned(),
            None => "check the URL, the region and the permissions of the access key".to_owned(),
        },
    };
    (problem, remedy)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn make_response(status: u16, region: Option<&str>, body: &'static str) -> StoreResponse {
        let status = StatusCode::from_u16(status).unwrap();
        StoreResponse {
            status,
            etag: None,
            region: region.map(str::to_owned),
            body: Bytes::from_static(body.as_bytes()),
        }
    }

    #[test]
    fn error_responses_give_cause_and_remedy() {
        let denied = "<?xml version=\"1.0\"?>\n<Error>\n<Code>AccessDenied</Code><Message>No &lt;way&gt;.</Message></Error>";
        const EXPIRED: &str =
            "<Error><Code>AccessDenied</Code><Message>Request has expired</Message></Error>";
        for (response, problem, remedy) in [
            (make_response(403, None, denied), "AccessDenied (status 403): No <way>", "grant the access key"),
            (
                make_response(404, None, "<Error><Code>NoSuchBucket</Code></Error>"),
                "NoSuchBucket",
                "create the bucket",
            ),
            (make_response(403, None, denied), "AccessDenied", "s3:ListBucket"),
            (
                make_response(400, None, "<Error><Code>ExpiredToken</Code></Error>"),
                "ExpiredToken",
                "session_token",
            ),
            (make_response(403, None, EXPIRED), "Request has expired", "timedatectl"),
            (make_response(301, Some("eu-west-1"), ""), "status 301", "?region=eu-west-1"),
            (make_response(503, None, "<html>busy"), "status 503", "the store's log"),
            (make_response(400, None, "<Error><Code>a\u{7}b</Code>"), "returned ab (", "check the URL"),
        ] {
            let (found, next) = describe_error_response(&response);
            assert!(found.contains(problem) && next.contains(remedy), "{found}; {next}");
        }
    }

    #[test]
    fn only_no_such_key_means_missing_object() {
        assert!(make_response(404, None, "<Error><Code>NoSuchKey</Code></Error>").is_missing_object());
        assert!(!make_response(404, None, "<Error><Code>NoSuchBucket</Code></Error>").is_missing_object());
        assert!(make_response(404, None, "<Error><Code>NoSuchKey</Code><Mess").is_missing_object());
        assert!(!make_response(404, None, "<Error><Code>NoSuchKey").is_missing_object());
        assert!(!make_response(404, None, "").is_missing_object());
        assert!(!make_response(404, None, "<Error><Message>NoSuchKey</Message></Error>").is_missing_object());
    }
}
