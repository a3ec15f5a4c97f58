//! Generates the OpenAPI document from the declared endpoints, and checks it against the committed file that nodes serve.

mod tests;

use crate::endpoint::{Method, PathParameter};
use crate::{Problem, endpoints};
use utoipa::openapi::path::{HttpMethod, Operation, Parameter, ParameterBuilder, ParameterIn};
use utoipa::openapi::request_body::RequestBodyBuilder;
use utoipa::openapi::security::{HttpAuthScheme, HttpBuilder, SecurityRequirement, SecurityScheme};
use utoipa::openapi::{
    ArrayBuilder, Content, Object, OneOfBuilder, OpenApi, Paths, Ref, RefOr, Required, ResponseBuilder,
    Schema, Type,
};
use utoipa::{IntoParams, OpenApi as _, PartialSchema, ToSchema};

#[derive(utoipa::OpenApi)]
#[openapi(info(
    title = "Steadfast",
    description = "The Steadfast node API. Any node serves requests for the whole cluster.",
    version = "1",
    license(name = "MIT OR Apache-2.0", identifier = "MIT OR Apache-2.0")
))]
struct Header;

/// The content of a request or a response.
pub(crate) enum BodyContent {
    Undescribed,
    Json(RefOr<Schema>),
    JsonList(RefOr<Schema>),
    JsonOrNull(RefOr<Schema>),
    /// A JSON object without a schema.
    JsonObject,
    Upload,
    /// A content type other than JSON.
    Raw(&'static str),
}

/// The [`BodyContent`] of a type, as a declaration spells it.
#[rustfmt::skip]
macro_rules! content_of {
    ($document:ident, ()) => { BodyContent::Undescribed };
    ($document:ident, Upload) => { BodyContent::Upload };
    ($document:ident, Value) => { BodyContent::JsonObject };
    ($document:ident, CheckResult) => { BodyContent::JsonObject };
    ($document:ident, Vec<$item:ident>) => { BodyContent::JsonList($document.reference_to::<$item>()) };
    ($document:ident, Option<$item:ident>) => { BodyContent::JsonOrNull($document.reference_to::<$item>()) };
    ($document:ident, $body:ident) => { BodyContent::Json($document.reference_to::<$body>()) };
    ($document:ident, $body:ident as $content_type:literal) => { BodyContent::Raw($content_type) };
}

pub(crate) use content_of;

impl BodyContent {
    fn into_media_type(self) -> Option<(&'static str, Content)> {
        const JSON: &str = "application/json";
        let (content_type, schema): (_, RefOr<Schema>) = match self {
            Self::Undescribed | Self::Raw(JSON) => return None,
            Self::Raw(content_type) => return Some((content_type, Content::default())),
            Self::Json(schema) => (JSON, schema),
            Self::JsonList(item) => (JSON, ArrayBuilder::new().items(item).into()),
            Self::JsonOrNull(item) => {
                (JSON, OneOfBuilder::new().item(item).item(Object::with_type(Type::Null)).into())
            }
            Self::JsonObject => (JSON, Object::new().into()),
            Self::Upload => ("application/octet-stream", Vec::<u8>::schema()),
        };
        Some((content_type, Content::new(Some(schema))))
    }
}

/// Collects the operations, one at a time, and the schemas to which they refer.
#[derive(Default)]
pub(crate) struct DocumentBuilder {
    paths: Paths,
    schemas: Vec<(String, RefOr<Schema>)>,
    /// The method and the path of `operation`.
    route: Option<(Method, &'static str)>,
    operation: Operation,
}

impl DocumentBuilder {
    /// Adds a type and the types that it contains to the document's schemas.
    pub(crate) fn reference_to<T: ToSchema>(&mut self) -> RefOr<Schema> {
        self.schemas.push((T::name().into_owned(), T::schema()));
        T::schemas(&mut self.schemas);
        Ref::from_schema_name(T::name()).into()
    }

    pub(crate) fn begin_operation(
        &mut self,
        method: Method,
        path: &'static str,
        tag: &str,
        comment: &[&str],
    ) {
        self.route = Some((method, path));
        self.operation.operation_id = Some(operation_id(method, path));
        self.operation.tags = Some(vec![tag.to_owned()]);
        self.operation.summary = Some(comment.iter().map(|line| line.trim()).collect::<Vec<_>>().join("\n"));
    }

    pub(crate) fn add_path_parameter<T: PathParameter>(&mut self, name: &str) {
        let schema = match T::Documented::schema() {
            RefOr::T(Schema::Object(object)) if object.enum_values.is_some() => {
                self.reference_to::<T::Documented>()
            }
            primitive => primitive,
        };
        let parameter = ParameterBuilder::new().name(name).parameter_in(ParameterIn::Path);
        self.add_parameter(parameter.required(Required::True).schema(Some(schema)).build());
    }

    /// Adds the named fields of a query, or all if `fields` is empty.
    pub(crate) fn add_query<T: IntoParams>(&mut self, fields: &[&str]) {
        let mut parameters = T::into_params(|| None);
        if !fields.is_empty() {
            let find = |name: &&str| parameters.iter().find(|field| field.name == *name).expect(name).clone();
            parameters = fields.iter().map(find).collect();
        }
        for mut parameter in parameters {
            parameter.description = None;
            self.add_parameter(parameter);
        }
    }

    fn add_parameter(&mut self, parameter: Parameter) {
        self.operation.parameters.get_or_insert_default().push(parameter.into());
    }

    pub(crate) fn set_request(&mut self, body: BodyContent) {
        if let Some((content_type, content)) = body.into_media_type() {
            let request = RequestBodyBuilder::new().content(content_type, content);
            self.operation.request_body = Some(request.required(Some(Required::True)).build().into());
        }
    }

    /// Adds the responses, and `if_revision` if the operation modifies anything.
    pub(crate) fn finish_operation(&mut self, response: BodyContent) {
        let (method, path) = self.route.take().expect("an operation has begun");
        if method != Method::Get {
            let condition = ParameterBuilder::new()
                .name("if_revision")
                .parameter_in(ParameterIn::Query)
                .description(Some(
                    "Fails the request with status 409 if a change was requested after this revision.",
                ))
                .schema(Some(u64::schema()));
            self.add_parameter(condition.build());
        }
        // Every route rejects unauthorized callers.
        let problem = BodyContent::Json(self.reference_to::<Problem>());
        self.add_response("200", "The request succeeded.", response);
        self.add_response("default", "The request failed.", problem);
        let method = match method {
            Method::Get => HttpMethod::Get,
            Method::Post => HttpMethod::Post,
            Method::Delete => HttpMethod::Delete,
        };
        self.paths.add_path_operation(path, vec![method], std::mem::take(&mut self.operation));
    }

    fn add_response(&mut self, status: &str, description: &str, body: BodyContent) {
        let mut response = ResponseBuilder::new().description(description);
        if let Some((content_type, content)) = body.into_media_type() {
            response = response.content(content_type, content);
        }
        self.operation.responses.responses.insert(status.to_owned(), response.build().into());
    }
}

/// Derives the ID from the method and the path, so that it is unique and does not change with the endpoint's name:
/// `post_groups_by_name_move`.
fn operation_id(method: Method, path: &str) -> String {
    let path = path.strip_prefix("/v1").unwrap_or(path);
    format!("{method:?}{}", path.replace('{', "by_").replace('}', "").replace(['/', '-', '.'], "_"))
        .to_lowercase()
}

fn build_document() -> OpenApi {
    let (mut builder, mut document) = (DocumentBuilder::default(), Header::openapi());
    endpoints::describe_all(&mut builder);
    document.paths = builder.paths;
    document.components.get_or_insert_default().schemas.extend(builder.schemas);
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
    document
}

/// `UPDATE_GOLDEN=1` regenerates the committed document.
#[test]
fn committed_document_matches_routes() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/openapi.json");
    let generated = build_document().to_pretty_json().unwrap() + "\n";
    test_support::golden::assert_current(path, &generated);
}
