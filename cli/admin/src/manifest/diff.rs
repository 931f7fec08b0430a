//! `diff`: what `apply` would change, judged by the cluster.

use std::time::Duration;

use tidemill_cli_common::{
    error::{CliError, Exit},
    output,
};
use tidemill_client::Client;

use super::{
    apply, bindings, cluster, exchanges, groups, mirrors, observe, policies,
    read::Manifest,
    schemas,
    topics::{self, Done},
    users, warnings,
};

/// Exit code 1 when something would change, as kubectl's.
pub(super) async fn diff(client: &Client, manifests: &[Manifest]) -> Result<(), CliError> {
    cluster::warn(manifests);
    warnings::of_patterns(manifests);
    // What fails must not look like a difference.
    let of_diff = |e: CliError| if e.exit == Exit::Failed { e.exit(Exit::Usage) } else { e };
    let seen = observe::named(client, topics::names(manifests)).await.map_err(of_diff)?;
    let plans = topics::plans(manifests, &seen, false);
    let mut done = Box::pin(schemas::apply(client, manifests, true)).await.map_err(of_diff)?;
    done.extend(topics::apply(client, plans, true, Duration::ZERO).await.map_err(of_diff)?);
    done.extend(groups::apply(client, manifests, groups::Plans::default(), true).await.map_err(of_diff)?);
    done.extend(Box::pin(exchanges::apply(client, manifests, true)).await.map_err(of_diff)?);
    done.extend(Box::pin(mirrors::apply(client, manifests, true)).await.map_err(of_diff)?);
    done.extend(Box::pin(policies::apply(client, manifests, true)).await.map_err(of_diff)?);
    done.extend(users::apply(client, manifests, true).await.map_err(of_diff)?);
    Box::pin(bindings::apply(client, &mut done, true)).await.map_err(of_diff)?;
    output::warn(Box::pin(users::preview(client, manifests)).await);
    apply::note_paused(&done);
    let mut text = String::new();
    for (m, d) in &done {
        let lines = match d {
            Done::Created => vec!["would be created".to_owned()],
            Done::Undeleted => vec!["deleted -> undeleted".to_owned()],
            Done::Configured(changes) => changes.clone(),
            Done::Unchanged | Done::Paused | Done::Refused(..) => continue,
        };
        text.push_str(&m.full_name());
        text.push('\n');
        for line in lines {
            text.push_str("  ");
            text.push_str(&tidemill_types::text::escape(&line));
            text.push('\n');
        }
    }
    output::print(&text)?;
    apply::refusals(&done, true).map_err(of_diff)?;
    if text.is_empty() { Ok(()) } else { Err(CliError::quiet(Exit::Failed)) }
}
