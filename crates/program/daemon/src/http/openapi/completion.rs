//! Adds the parts of the OpenAPI document that follow from rules, so that no route annotation can omit them.

use utoipa::openapi::path::Operation;
use utoipa::openapi::security::{HttpAuthScheme, HttpBuilder, SecurityRequirement, SecurityScheme};
use utoipa::openapi::{Content, OpenApi, Ref, RefOr, ResponseBuilder};

/// Adds the security schemes, and completes every operation.
pub(super) fn complete_document(document: &mut OpenApi) {
    let token = HttpBuilder::new()
        .scheme(HttpAuthScheme::Bearer)
        .description(Some("An API token from `steadfast credential create`."));
    let description =
        Some("A client certificate from `steadfast credential create --certificate`.".to_owned());
    let certificate = SecurityScheme::MutualTls { description, deprecated: None, extensions: None };
    for (name, scheme) in [("token", SecurityScheme::Http(token.build())), ("certificate", certificate)] {
        document.components.get_or_insert_default().add_security_scheme(name, scheme);
        document.security.get_or_insert_default().push(SecurityRequirement::new(name, [""; 0]));
    }
    for (path, item) in &mut document.paths.paths {
        let operations = [
            ("get", &mut item.get),
            ("post", &mut item.post),
            ("put", &mut item.put),
            ("delete", &mut item.delete),
        ];
        for (method, operation) in operations {
            if let Some(operation) = operation {
                complete_operation(operation, method, path);
            }
        }
    }
}

fn complete_operation(operation: &mut Operation, method: &str, path: &str) {
    operation.operation_id = Some(operation_id(method, path));
    // The default tag is the module path as `openapi.rs` spells it.
    for tag in operation.tags.iter_mut().flatten() {
        *tag = tag.rsplit("::").next().unwrap_or_default().to_owned();
    }
    // Every route rejects unauthorized callers.
    let problem = Content::new(Some(Ref::from_schema_name("Problem")));
    let responses = &mut operation.responses.responses;
    let error = ResponseBuilder::new().content("application/json", problem).build();
    responses.entry("default".to_owned()).or_insert(error.into());
    for (status, response) in responses {
        if let RefOr::T(response) = response
            && response.description.is_empty()
        {
            let text = if status.starts_with('2') { "The request succeeded." } else { "The request failed." };
            response.description = text.to_owned();
        }
    }
}

/// Derives the ID from the method and the path, so that it is unique and does not change with the handler's name:
/// `post_groups_by_name_move`.
fn operation_id(method: &str, path: &str) -> String {
    let path = path.strip_prefix(api::paths::V1).unwrap_or(path);
    format!("{method}{}", path.replace('{', "by_").replace('}', "").replace(['/', '-', '.'], "_"))
}
