//! Error responses.

use api::{Problem, ProblemKind};
use axum::Json;
use axum::http::{Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};

/// A [`Problem`] that is sent as an HTTP response.
#[derive(Debug)]
pub struct ApiError(pub Problem);

/// The result of a route.
pub type ApiResult<T> = Result<Json<T>, ApiError>;

impl<E: Into<Problem>> From<E> for ApiError {
    fn from(error: E) -> Self {
        Self(error.into())
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let status =
            StatusCode::from_u16(self.0.kind.http_status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        // The console renders the extension as an error page.
        (status, axum::Extension(self.0.clone()), Json(self.0)).into_response()
    }
}

/// The fallback handler for unknown paths.
pub async fn no_such_path(uri: Uri) -> ApiError {
    let path: String = uri.path().chars().take(200).collect();
    ApiError(
        Problem::new(ProblemKind::NotFound, format!("`{path}` does not exist in this version of the API"))
            .next(format!("GET {} lists the available endpoints", api::endpoints::OPENAPI.path)),
    )
}

/// The fallback handler for a method that an existing path does not support. The router adds the `Allow` header.
pub async fn method_not_allowed(method: Method, uri: Uri) -> Response {
    let request: String = format!("{method} {}", uri.path()).chars().take(200).collect();
    // Clients of earlier versions cannot parse a new kind of problem.
    let problem = Problem::new(ProblemKind::BadRequest, format!("the method of `{request}` is not allowed"))
        .next("repeat the request with a method from the `Allow` header of this response");
    (StatusCode::METHOD_NOT_ALLOWED, ApiError(problem)).into_response()
}
