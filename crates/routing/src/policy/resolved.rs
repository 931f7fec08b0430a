//! The policies of one object, and their joint definition.

use std::sync::Arc;

use tidemill_types::{
    Settings,
    exchange::{ExchangeName, ExchangeRecord},
    policy::PolicyRecord,
};

use crate::{scoped_name, set_owner};

/// The policies that match an object.
#[derive(Clone, Debug, Default)]
pub struct Resolved {
    /// The namespace of their virtual host.
    pub namespace: String,
    /// The regular policy.
    pub regular: Option<Arc<PolicyRecord>>,
    /// The operator policy.
    pub operator: Option<Arc<PolicyRecord>>,
}

/// The policies of an object, as clients see them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Applied {
    /// The name of its regular policy.
    pub policy: Option<String>,
    /// The name of its operator policy.
    pub operator_policy: Option<String>,
    /// Their joint definition.
    pub definition: Settings,
}

impl Resolved {
    /// Merges the two definitions. The lower of two numbers wins, and otherwise the operator policy. A negative limit is none.
    #[must_use]
    pub fn applied(&self) -> Applied {
        let mut definition =
            self.regular.as_ref().map(|record| record.policy.definition.clone()).unwrap_or_default();
        let limit =
            |text: &str| text.parse::<i64>().ok().map(|number| u64::try_from(number).unwrap_or(u64::MAX));
        for (key, value) in self.operator.iter().flat_map(|record| record.policy.definition.iter()) {
            if definition
                .get(key)
                .and_then(limit)
                .zip(limit(value))
                .is_none_or(|(regular, operator)| operator < regular)
            {
                definition.set(key, Some(value.to_owned()));
            }
        }
        let [policy, operator_policy] = [&self.regular, &self.operator]
            .map(|record| record.as_ref().map(|record| record.policy.name.clone()));
        Applied { policy, operator_policy, definition }
    }

    /// The owner of the routes that the definition sets up. An operator policy sets up none.
    #[must_use]
    pub fn owner(&self) -> Option<&str> {
        self.regular.as_ref()?.owner.as_deref()
    }

    /// `exchange` with the policy's alternate and owner, unless it has its own or the policy has none.
    pub(crate) fn with_alternate(&self, exchange: &ExchangeRecord) -> Option<ExchangeRecord> {
        let name = self.regular.as_ref()?.policy.definition.get("alternate-exchange")?;
        if name.is_empty() || exchange.config.alternate.is_some() {
            return None;
        }
        let mut record = exchange.clone();
        record.config.alternate = ExchangeName::new(&scoped_name(&self.namespace, name)).ok();
        set_owner(&mut record.config.settings, self.owner());
        Some(record)
    }
}
