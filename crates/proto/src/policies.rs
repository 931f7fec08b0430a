//! Converts virtual hosts and policies.

use std::collections::HashMap;

use tidemill_types::{
    Settings,
    policy::{
        ApplyTo, HostAction, HostChange, InvalidPolicy, Policy, PolicyKind, QueueType, VirtualHostConfig,
    },
};

use crate::v1;

/// One of the four requests that change policies and virtual hosts. A deletion reads only the names, the kind and `managed_by`.
#[derive(Clone, Debug, PartialEq)]
pub enum PolicyChange {
    /// Creates or replaces a policy.
    Set(v1::Policy),
    /// Deletes a policy.
    Delete(v1::Policy),
    /// Stores the settings of a virtual host.
    SetHost(v1::VirtualHost),
    /// Deletes the settings and policies of a virtual host.
    DeleteHost(v1::VirtualHost),
}

impl std::fmt::Display for PolicyChange {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let verb = if matches!(self, Self::Set(_) | Self::SetHost(_)) { "set" } else { "delete" };
        match self {
            Self::Set(policy) | Self::Delete(policy) => {
                let kind = PolicyKind::of(policy.operator_policy).as_str();
                write!(f, "{verb} {kind} {:?} of virtual host {:?}", policy.name, policy.virtual_host)
            }
            Self::SetHost(host) | Self::DeleteHost(host) => write!(f, "{verb} virtual host {:?}", host.name),
        }
    }
}

fn change(host: &str, action: HostAction, managed_by: String) -> HostChange {
    HostChange {
        managed_by: Some(managed_by).filter(|name| !name.is_empty()),
        ..HostChange::new(host, action)
    }
}

/// Settings or a definition in a message.
#[must_use]
pub fn pairs(settings: &Settings) -> HashMap<String, String> {
    settings.iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

/// The message for a virtual host.
#[must_use]
pub fn virtual_host(name: &str, config: &VirtualHostConfig, managed_by: Option<&str>) -> v1::VirtualHost {
    v1::VirtualHost {
        name: name.to_owned(),
        description: config.description.clone(),
        tags: config.tags.clone(),
        default_queue_type: config.default_queue_type.as_str().to_owned(),
        managed_by: managed_by.unwrap_or_default().to_owned(),
    }
}

/// The message for a policy, without its owner.
#[must_use]
pub fn policy(host: &str, policy: &Policy, managed_by: Option<&str>) -> v1::Policy {
    v1::Policy {
        virtual_host: host.to_owned(),
        name: policy.name.clone(),
        operator_policy: policy.kind == PolicyKind::Operator,
        pattern: policy.pattern.clone(),
        apply_to: policy.apply_to.as_str().to_owned(),
        priority: policy.priority,
        definition: pairs(&policy.definition),
        managed_by: managed_by.unwrap_or_default().to_owned(),
        owner: None,
    }
}

impl TryFrom<v1::VirtualHost> for HostChange {
    type Error = InvalidPolicy;

    fn try_from(host: v1::VirtualHost) -> Result<Self, InvalidPolicy> {
        let default_queue_type = QueueType::parse(&host.default_queue_type)?;
        let config = VirtualHostConfig { description: host.description, tags: host.tags, default_queue_type };
        Ok(change(&host.name, HostAction::Configure(config), host.managed_by))
    }
}

impl TryFrom<v1::Policy> for HostChange {
    type Error = InvalidPolicy;

    fn try_from(given: v1::Policy) -> Result<Self, InvalidPolicy> {
        let policy = Policy {
            kind: PolicyKind::of(given.operator_policy),
            name: given.name,
            pattern: given.pattern,
            apply_to: ApplyTo::parse(&given.apply_to)?,
            priority: given.priority,
            definition: given.definition.into_iter().collect(),
        };
        Ok(change(&given.virtual_host, HostAction::PutPolicy(policy), given.managed_by))
    }
}

impl From<v1::DeletePolicyRequest> for HostChange {
    fn from(request: v1::DeletePolicyRequest) -> Self {
        let action = HostAction::DeletePolicy(PolicyKind::of(request.operator_policy), request.name);
        change(&request.virtual_host, action, request.managed_by)
    }
}

impl From<v1::DeleteVirtualHostRequest> for HostChange {
    fn from(request: v1::DeleteVirtualHostRequest) -> Self {
        let action = HostAction::Delete { with_operator_policies: false };
        // A forgotten name must not delete the policies of the default virtual host.
        Self { host: request.name, ..change("", action, request.managed_by) }
    }
}
