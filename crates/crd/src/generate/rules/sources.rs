//! The rules of a Cluster's mirror sources.

use super::Rules;
use crate::render::ROLE_ANNOTATION;

pub(super) fn add(rules: &mut Rules<'_>) {
    let at = |path: &str| format!("spec.mirrorSources[].{path}");
    rules.rule(
        &at("bootstrapServers[]"),
        "!self.matches(':[0-9]{1,5}$') || [double(self.find('[0-9]+$'))].all(port, port >= 1.0 && port <= 65535.0)",
        "must be HOST:PORT, with a port from 1 to 65535",
    );
    rules.rule(
        &at("sasl"),
        "!has(self.username) || self.mechanism != 'AWS_MSK_IAM'",
        "AWS_MSK_IAM takes no username",
    );
    rules.rule(
        &at("sasl"),
        "!(has(self.secretRef) && has(self.aws) && has(self.aws.roleArn))",
        "secretRef and aws.roleArn are mutually exclusive",
    );
    rules.rule(
        &at("sasl.oauth.tokenUrl"),
        r"self.matches(r'^https://[^/?#@\s]+([/?#]|$)')",
        "must be an https URL without a user name or password",
    );
    rules.rule(
        &at("sasl.extensions"),
        "size(self) <= 16 && self.all(k, k != 'auth' && k.matches('^[A-Za-z]+$') && self[k].matches('^[ -~]+$'))",
        "must have at most 16 entries, with names of letters other than auth, and values of printable ASCII",
    );
    rules.rule(
        &at("schemaRegistry.url"),
        "self.matches('^[!-~]*$') && !self.matches('^https?://[/:]')",
        "must be an http or https URL with a host, in ASCII",
    );
    rules.rule(&at("schemaRegistry.basic.username"), "!self.contains(':')", "must not contain a colon");
    rules.cidrs(&at("egress.cidrs"));
    rules.cidrs(&at("egress.loginCidrs"));
    roles(rules);
}

/// A ServiceAccount has one role, and IRSA takes precedence over EKS Pod Identity.
fn roles(rules: &mut Rules<'_>) {
    let lacks_role = |source: &str| {
        format!("!has({source}.sasl) || !has({source}.sasl.aws) || !has({source}.sasl.aws.roleArn)")
    };
    rules.rule(
        "spec.mirrorSources",
        &format!(
            "self.all(a, {} || self.all(b, {} || a.sasl.aws.roleArn == b.sasl.aws.roleArn))",
            lacks_role("a"),
            lacks_role("b")
        ),
        "brokers have one AWS identity, so every sasl.aws.roleArn must be the same",
    );
    let identity = "self.offload.credentials.workloadIdentity";
    let has_identity = format!(
        "has(self.offload) && (!has(self.offload.provider) || self.offload.provider == 'S3') && has(self.offload.credentials) && has({identity})"
    );
    let is_same = format!(
        "has({identity}.annotations) && '{ROLE_ANNOTATION}' in {identity}.annotations && {identity}.annotations['{ROLE_ANNOTATION}'] == a.sasl.aws.roleArn"
    );
    rules.across(
        "spec",
        "mirrorSources",
        &format!(
            "!has(self.mirrorSources) || !({has_identity}) || self.mirrorSources.all(a, {} || {is_same})",
            lacks_role("a")
        ),
        "brokers have one AWS identity, and offload uses another: omit sasl.aws.roleArn, and give that identity access",
    );
}
