//! Reads the groups of an OIDC token.

use std::sync::Arc;

use serde_json::Value;
use tidemill_types::user::Identity;

use super::quoted;

/// The claim with the groups, unless an issuer has its own setting.
pub(super) const DEFAULT_CLAIM: &str = "/groups";
/// The most groups in one token. Each is looked up for every request.
const MAX_GROUPS: usize = 500;

/// A token's groups as identities, or why its claim cannot be used. That refuses only a caller whose subject no user has.
pub type Groups = Result<Arc<[Identity]>, String>;

/// Reads the string or the list of strings at `pointer`. A token without that claim has no groups.
pub(super) fn read(claims: &Value, issuer: &str, pointer: &str) -> Groups {
    let claim = || format!("the token's claim {}", quoted(pointer));
    let values = match claims.pointer(pointer) {
        None | Some(Value::Null) if pointer == DEFAULT_CLAIM && has_left_out_groups(claims) => {
            return Err(
                "the issuer has left the groups out of the token, because there are too many: assign \
                        application roles instead, and set the issuer's groups claim to /roles"
                    .to_owned(),
            );
        }
        None | Some(Value::Null) => &[],
        Some(Value::Array(list)) => list.as_slice(),
        Some(one) => std::slice::from_ref(one),
    };
    if values.len() > MAX_GROUPS {
        return Err(format!("{} has {} groups; the limit is {MAX_GROUPS}", claim(), values.len()));
    }
    let identity = |value: &Value| -> Result<Identity, String> {
        let group =
            value.as_str().ok_or_else(|| format!("{} must be a string or a list of strings", claim()))?;
        let identity = Identity::OidcGroup { issuer: issuer.to_owned(), group: group.to_owned() };
        identity.check().map_err(|error| format!("{} cannot be used: {error}", claim()))?;
        Ok(identity)
    };
    values.iter().map(identity).collect()
}

/// Entra ID replaces a long list by a flag, or by a URL. That URL is never requested.
fn has_left_out_groups(claims: &Value) -> bool {
    claims.pointer("/_claim_names/groups").is_some() || claims.get("hasgroups").is_some()
}
