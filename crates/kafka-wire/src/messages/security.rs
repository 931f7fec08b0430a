//! SASL and ACLs.

use bytes::Bytes;

use crate::{Code, declare::messages};

/// The pattern type of a whole name, which is the only one in version 0.
const LITERAL: i8 = 3;

messages! {
    SaslHandshakeRequest { mechanism: String }
    SaslHandshakeResponse { error: Code, mechanisms: Vec<String> }

    SaslAuthenticateRequest { token: Bytes }
    SaslAuthenticateResponse { error: Code, message: Option<String>, token: Bytes, session_lifetime_ms: i64 [1..] }

    // It is also one filter of `DeleteAcls`.
    DescribeAclsRequest {
        resource_type: i8,
        resource_name: Option<String>,
        pattern_type: i8 [1..] = LITERAL,
        principal: Option<String>,
        host: Option<String>,
        operation: i8,
        permission: i8,
    }
    DescribeAclsResponse { throttle_ms: i32, error: Code, message: Option<String>, resources: Vec<AclResource> }
    AclResource { resource_type: i8, resource_name: String, pattern_type: i8 [1..] = LITERAL, acls: Vec<Acl> }
    Acl { principal: String, host: String, operation: i8, permission: i8 }

    CreateAclsRequest { acls: Vec<NewAcl> }
    NewAcl {
        resource_type: i8,
        resource_name: String,
        pattern_type: i8 [1..] = LITERAL,
        principal: String,
        host: String,
        operation: i8,
        permission: i8,
    }
    CreateAclsResponse { throttle_ms: i32, results: Vec<CreatedAcl> }
    CreatedAcl { error: Code, message: Option<String> }

    DeleteAclsRequest { filters: Vec<DescribeAclsRequest> }
    DeleteAclsResponse { throttle_ms: i32, results: Vec<DeletedAcls> }
    DeletedAcls { error: Code, message: Option<String>, acls: Vec<DeletedAcl> }
    DeletedAcl {
        error: Code,
        message: Option<String>,
        resource_type: i8,
        resource_name: String,
        pattern_type: i8 [1..] = LITERAL,
        principal: String,
        host: String,
        operation: i8,
        permission: i8,
    }
}
