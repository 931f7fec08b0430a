//! Quotas and SCRAM credentials.

use bytes::Bytes;

use crate::{Code, Float, declare::messages};

messages! {
    DescribeClientQuotasRequest { filters: Vec<QuotaFilter>, strict: bool }
    QuotaFilter { kind: String, match_type: i8, name: Option<String> }
    DescribeClientQuotasResponse {
        throttle_ms: i32,
        error: Code,
        message: Option<String>,
        entries: Option<Vec<DescribedQuotas>>,
    }
    DescribedQuotas { entity: Vec<QuotaEntity>, values: Vec<QuotaValue> }
    QuotaEntity { kind: String, name: Option<String> }
    QuotaValue { key: String, value: Float }

    AlterClientQuotasRequest { entries: Vec<QuotaChanges>, validate_only: bool }
    QuotaChanges { entity: Vec<QuotaEntity>, changes: Vec<QuotaChange> }
    QuotaChange { key: String, value: Float, remove: bool }
    AlterClientQuotasResponse { throttle_ms: i32, entries: Vec<AlteredQuotas> }
    AlteredQuotas { error: Code, message: Option<String>, entity: Vec<QuotaEntity> }

    DescribeUserScramCredentialsRequest { users: Option<Vec<ScramUser>> }
    ScramUser { name: String }
    DescribeUserScramCredentialsResponse {
        throttle_ms: i32,
        error: Code,
        message: Option<String>,
        users: Vec<DescribedScramUser>,
    }
    DescribedScramUser { name: String, error: Code, message: Option<String>, credentials: Vec<ScramCredential> }
    ScramCredential { mechanism: i8, iterations: i32 }

    AlterUserScramCredentialsRequest { deletions: Vec<ScramDeletion>, upsertions: Vec<ScramUpsertion> }
    ScramDeletion { name: String, mechanism: i8 }
    ScramUpsertion { name: String, mechanism: i8, iterations: i32, salt: Bytes, salted_password: Bytes }
    AlterUserScramCredentialsResponse { throttle_ms: i32, users: Vec<AlteredScramUser> }
    AlteredScramUser { name: String, error: Code, message: Option<String> }
}
