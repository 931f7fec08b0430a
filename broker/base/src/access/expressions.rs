//! The compiled regular expressions of one user's permissions from RabbitMQ.

use std::{
    collections::HashMap,
    sync::{Once, OnceLock},
};

use tidemill_routing::policy::{OutOfSteps, Pattern};
use tidemill_types::user::rabbitmq::{NameMatcher, RabbitAccess};

#[derive(Debug)]
struct Expression {
    /// It is compiled at its first use, because most users never connect to this broker.
    pattern: OnceLock<Option<Pattern>>,
    warning: Once,
}

/// The regular expressions of one user's permissions.
#[derive(Debug, Default)]
pub struct Expressions(HashMap<String, Expression>);

impl Expressions {
    /// Nothing is compiled yet.
    #[must_use]
    pub fn of(access: &RabbitAccess) -> Self {
        let entry =
            |text: &str| (text.to_owned(), Expression { pattern: OnceLock::new(), warning: Once::new() });
        Self(access.evaluated_expressions().map(entry).collect())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn evaluate(&self, expression: &str, name: &str) -> Result<bool, OutOfSteps> {
        let Some(Expression { pattern, warning }) = self.0.get(expression) else { return Ok(false) };
        let compile = || {
            Pattern::for_names(expression)
                .inspect_err(|error| tracing::warn!(?expression, %error, "a permission is invalid, and grants nothing"))
                .ok()
        };
        let Some(pattern) = pattern.get_or_init(compile) else { return Ok(false) };
        pattern.matches_name(name).inspect_err(|_| {
            warning.call_once(|| {
                tracing::warn!(
                    ?expression,
                    ?name,
                    "a permission needs too many steps for a name, and does not grant it"
                );
            });
        })
    }
}

/// It knows no declared names.
impl NameMatcher for Expressions {
    fn declared_name(&self, _host: &str, _stored: &str) -> Option<String> {
        None
    }

    fn matches(&self, expression: &str, name: &str) -> bool {
        self.evaluate(expression, name) == Ok(true)
    }
}
