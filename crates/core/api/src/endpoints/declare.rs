//! The macro that derives a constant, a client method and an OpenAPI operation from the declaration of an endpoint.

/// Declares the endpoints, grouped by their OpenAPI tag. The parent module describes the syntax.
macro_rules! declare_endpoints {
    ($($tag:ident { $(
        $(#[doc = $doc:literal])+
        $name:ident: $method:ident $path:literal
            $(path($($parameter:ident: $parameter_type:ty),+))?
            $(query($query:ident $(: $($field:ident),+)?))?
            $(body($request:ident: $body:tt))?
            -> $response:ident $(<$item:ident>)? $(as $content_type:literal)?,
            $caller:ident $(, client($function:ident, $timeout:expr))?;
    )+ })+) => {
        $($(
            $(#[doc = $doc])+
            // The parentheses yield `()` for an absent part, and a tuple for several path parameters.
            #[allow(unused_parens, clippy::type_complexity)]
            pub const $name: ApiEndpoint<
                (
                    caller::$caller,
                    ($($(<$parameter_type as PathParameter>::Extracted),+)?),
                    ($($query)?),
                    ($($body)?),
                ),
                response_body!($response $(<$item>)? $(as $content_type)?),
            > = ApiEndpoint::new(Method::$method, $path);
        )+)+

        impl Client { $($(
            client_method! {
                [$($function, $timeout)?]
                $(#[doc = $doc])+
                ($($($parameter: $parameter_type,)+)? $(query: &$query,)? $($request: &$body,)?)
                ApiRequest::new(Method::$method, format!($path $($(, $parameter = $parameter)+)?))
                    $(.with_query::<$query>(query))?
                    $(.with_body($request))?
                => $response $(<$item>)? $(as $content_type)?
            }
        )+)+ }

        #[cfg(test)]
        pub(crate) fn describe_all(document: &mut crate::openapi::DocumentBuilder) {
            use crate::openapi::{BodyContent, content_of};
            $($(
                document.begin_operation(Method::$method, $path, stringify!($tag), &[$($doc),+]);
                $($(document.add_path_parameter::<$parameter_type>(stringify!($parameter));)+)?
                $(document.add_query::<$query>(&[$($(stringify!($field)),+)?]);)?
                $(
                    let body = content_of!(document, $body);
                    document.set_request(body);
                )?
                let body = content_of!(document, $response $(<$item>)? $(as $content_type)?);
                document.finish_operation(body);
            )+)+
        }

        #[cfg(test)]
        pub(crate) const NAMES: &[&str] = &[$($(stringify!($name),)+)+];
    };
}

/// The body that the handler must return.
macro_rules! response_body {
    ($response:ty as $content_type:literal) => {
        RawBody
    };
    ($response:ty) => {
        $response
    };
}

/// Defines the client's method for an endpoint, unless the brackets are empty.
macro_rules! client_method {
    ([] $($unused:tt)*) => {};
    ([$function:ident, $timeout:expr] $(#[$doc:meta])+ ($($arguments:tt)*) $request:expr => $response:ty) => {
        $(#[$doc])+
        pub async fn $function(&self, $($arguments)*) -> Result<$response, ClientError> {
            self.call($request.with_timeout($timeout)).await
        }
    };
    (
        [$function:ident, $timeout:expr] $(#[$doc:meta])+ ($($arguments:tt)*) $request:expr
        => $response:ty as $content_type:literal
    ) => {
        $(#[$doc])+
        pub async fn $function(&self, $($arguments)*) -> Result<$response, ClientError> {
            <$response as RawResponse>::receive(self, $request.with_timeout($timeout)).await
        }
    };
}

pub(super) use {client_method, declare_endpoints, response_body};
