//! The virtual hosts and policies of a definitions file. An operator policy is one of its parameters.

use std::cmp::Reverse;

use serde_json::{Value, json};
use tidemill_broker_core::{
    Deadline, RequestError,
    api::{
        exchanges::RoutingDone,
        policies::{
            HostAction, HostChange, InvalidPolicy, Policy, PolicyKey, PolicyKind, VirtualHostConfig,
            VirtualHostRecord,
        },
    },
    limits::{MAX_DELIVERIES, MAX_TIME_TO_LIVE_MS},
};
use tidemill_types::ErrorCode;

use super::{
    import::{stopped, stops_import},
    report::{Report, skipped_entry},
};
use crate::{
    VirtualHost,
    exceptions::exception,
    management::{Call, TIMEOUT, error::Result, json::JsonList, policies, vhosts},
};

/// The `component` of a parameter that is an operator policy.
pub(super) const OPERATOR_POLICY: &str = "operator_policy";

/// The virtual hosts and policies to import.
#[derive(Debug, Default)]
pub(super) struct Hosts {
    settings: Vec<(VirtualHost, VirtualHostConfig)>,
    policies: Vec<(VirtualHost, Policy)>,
}

/// Reports a definition that was refused, unless the error concerns the whole cluster.
fn refused(
    report: &mut Report,
    kind: &str,
    vhost: &VirtualHost,
    name: &str,
    error: &RequestError,
) -> Result<()> {
    if error.code() != ErrorCode::FeatureLevelTooLow && stops_import(&exception(error)) {
        return Err(stopped(&vhost.label(kind, name), exception(error)));
    }
    report.skip(kind, Some(vhost), name, &format!("not imported: {error}"));
    Ok(())
}

fn is_lifted(key: &str, value: &str) -> bool {
    value.parse::<u64>().is_ok_and(|limit| match key {
        "delivery-limit" => limit >= u64::from(MAX_DELIVERIES),
        "message-ttl" | "expires" | "consumer-timeout" => limit > MAX_TIME_TO_LIVE_MS,
        _ => false,
    })
}

impl Hosts {
    pub(super) fn add_host(&mut self, vhost: VirtualHost, fields: &Value) -> Result<(), InvalidPolicy> {
        self.settings.push((vhost, vhosts::parse(fields)?));
        Ok(())
    }

    /// A policy is imported even if none of its keys is, because it still hides those of a lower priority.
    pub(super) fn add_policy(
        &mut self,
        vhost: VirtualHost,
        (kind, name): (PolicyKind, &str),
        fields: &Value,
        report: &mut Report,
    ) -> Result<(), InvalidPolicy> {
        let (policy, errors) = policies::parse(kind, name, fields)?;
        let mut skip = |reason: String| report.skip(kind.as_str(), Some(&vhost), name, &reason);
        // The other errors are about unknown keys.
        for error in errors.iter().filter(|error| error.field.starts_with("definition.")) {
            skip(error.to_string());
        }
        let keys = fields["definition"].as_object().into_iter().flatten().map(|(key, _)| key.as_str());
        let ignored: Vec<&str> =
            keys.filter(|key| !PolicyKey::of(kind, key).is_ok_and(|key| key.has_effect)).collect();
        if !ignored.is_empty() {
            skip(format!("these keys have no effect: {}", ignored.join(", ")));
        }
        for (key, _) in policy.definition.iter().filter(|(key, value)| is_lifted(key, value)) {
            report.change(
                kind.as_str(),
                &vhost,
                name,
                &format!("{key} is above the maximum, so it sets no limit"),
            );
        }
        self.policies.push((vhost, policy));
        Ok(())
    }

    /// Stores all of them. They replace those with the same names.
    pub(super) async fn import(mut self, call: Call<'_>, report: &mut Report) -> Result<()> {
        let stored = call.broker.policies().virtual_hosts(call.ctx).await?;
        let find = |vhost: &VirtualHost| stored.iter().find(|host| host.name == vhost.name());
        for (vhost, config) in self.settings {
            let ctx = &call.ctx.with_deadline(Deadline::within(TIMEOUT));
            let differs = find(&vhost).is_some_and(|old| old.config != config);
            let outcome = vhosts::store(Call { ctx, ..call }, &vhost, config).await;
            report.vhosts += u64::from(outcome.is_ok());
            match outcome {
                Ok(_) if differs => {
                    report.change(
                        "vhost",
                        &vhost,
                        vhost.name(),
                        "it existed, and its settings were replaced",
                    );
                }
                Ok(_) => {}
                Err(error) => refused(report, "vhost", &vhost, vhost.name(), &error)?,
            }
            tokio::task::yield_now().await;
        }
        // In this order, no queue has a policy for a moment that a later one hides.
        self.policies.sort_by_key(|(_, policy)| (policy.kind, Reverse(policy.priority), policy.name.clone()));
        for (vhost, policy) in self.policies {
            let (ctx, kind, name) =
                (&call.ctx.with_deadline(Deadline::within(TIMEOUT)), policy.kind.as_str(), &policy.name);
            let change = HostChange::new(vhost.name(), HostAction::PutPolicy(policy.clone()));
            let outcome = call.broker.policies().change(ctx, change, false).await;
            report.policies += u64::from(outcome.is_ok());
            match outcome {
                Ok(RoutingDone::Changed) => report.change(kind, &vhost, name, "it existed, and was replaced"),
                Ok(_) => {}
                Err(error) => refused(report, kind, &vhost, name, &error)?,
            }
            tokio::task::yield_now().await;
        }
        Ok(())
    }
}

/// The sections `policies` and `parameters`. `add` adds a definition to a section.
pub(super) fn export(
    hosts: &[VirtualHostRecord],
    add: &dyn Fn(&mut JsonList, Value) -> Result<()>,
    skipped: &mut JsonList,
) -> Result<[(&'static str, JsonList); 2]> {
    let [mut regular, mut parameters] = <[JsonList; 2]>::default();
    for host in hosts {
        for policy in host.policies.iter().map(|record| &record.policy) {
            if policy.definition.is_empty() {
                let (vhost, reason) =
                    (VirtualHost::new(&host.name), "RabbitMQ refuses a policy without keys");
                skipped.try_push(&skipped_entry(policy.kind.as_str(), Some(&vhost), &policy.name, reason))?;
            } else if policy.kind == PolicyKind::Regular {
                add(&mut regular, policies::render(&host.name, policy))?;
            } else {
                let (vhost, name, value) = (&host.name, &policy.name, policies::content(policy));
                add(
                    &mut parameters,
                    json!({ "component": OPERATOR_POLICY, "vhost": vhost, "name": name, "value": value }),
                )?;
            }
        }
    }
    Ok([("policies", regular), ("parameters", parameters)])
}
