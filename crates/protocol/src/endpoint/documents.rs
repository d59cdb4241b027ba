//! Tokens, and the documents that describe the API.

use super::{Function, Login, Raw};

endpoints! {
    /// Get an access token (OAuth 2.0 client credentials)
    ///
    /// The credentials come by HTTP Basic, both parts form-encoded first, or in the form; never both. The
    /// form has at most 16 KiB.
    TokenIssue: POST AtRoot "/oauth/token" {
        request: Raw,
        answer: Raw,
        returns: "A token for an hour.",
        tag: "tokens",
        refusals: &[
            (400, "TokenInvalid"),
            (401, "TokenInvalidClient"),
            (408, "TokenSlow"),
            (429, "TokenSlowDown"),
            (500, "TokenFailed"),
            (503, "TokenUnavailable"),
        ],
        login: Login::Secret,
        function: Function::Token,
    }

    /// Get an operator's access token with an AWS role
    ///
    /// Only on AWS. The form has the operator's `client_id` and no secret. The request is signed (Signature
    /// Version 4, service `execute-api`) with the AWS role that is the operator's `role_arn`. API Gateway
    /// itself answers 403 to a wrong signature or a missing IAM permission.
    TokenIssueSigned: POST AtRoot "/iam/token" {
        request: Raw,
        answer: Raw,
        returns: "A token for an hour.",
        tag: "tokens",
        refusals: &[
            (400, "TokenInvalid"),
            (401, "TokenInvalidClient"),
            (404, "PathNotFound"),
            (408, "TokenSlow"),
            (500, "TokenFailed"),
            (503, "TokenUnavailable"),
        ],
        login: Login::Signature,
        function: Function::Token,
    }

    /// The public keys that tokens are signed with
    ///
    /// A JSON Web Key Set (RFC 7517). The keys are Ed25519; name `EdDSA` among the algorithms that your
    /// library accepts.
    KeysShow: GET AtRoot "/.well-known/jwks.json" {
        answer: Raw,
        returns: "The keys.",
        tag: "tokens",
        login: Login::Public,
        function: Function::Token,
    }

    /// Where and how to get a token
    ///
    /// OAuth metadata (RFC 8414). Clients that look for it themselves find it at
    /// `/.well-known/oauth-authorization-server/v1`: give them the base URL of the bus as the issuer, with
    /// the slash at its end.
    MetadataShow: GET AtRoot "/.well-known/oauth-authorization-server" {
        answer: Raw,
        returns: "The metadata.",
        tag: "tokens",
        login: Login::Public,
        function: Function::Publish,
    }

    /// Where to begin
    ///
    /// The addresses of the console and of the documents that describe this API.
    IndexShow: GET AtRoot "/" {
        answer: Raw,
        returns: "The members `about`, `console`, `openapi` and `asyncapi`.",
        tag: "documents",
        login: Login::Public,
        function: Function::Publish,
    }

    /// This document
    ///
    /// Generate a client from it: docs/clients.md shows how.
    OpenapiShow: GET AtRoot "/openapi.json" {
        answer: Raw,
        returns: "An OpenAPI 3.1 document.",
        tag: "documents",
        login: Login::Public,
        function: Function::Publish,
    }

    /// What consumers receive
    ///
    /// An AsyncAPI document with the schema of each message and its attributes.
    AsyncapiShow: GET AtRoot "/asyncapi.json" {
        answer: Raw,
        returns: "An AsyncAPI 3.0 document.",
        tag: "documents",
        login: Login::Public,
        function: Function::Publish,
    }

    /// A schema of SOM 1.0
    ///
    /// The AsyncAPI document refers to these schemas, so tools read it without access to the internet.
    SchemaShow: GET AtRoot "/schemas/{schema}" {
        answer: Raw,
        returns: "A JSON Schema, draft 2020-12.",
        tag: "documents",
        login: Login::Public,
        function: Function::Publish,
    }
}
