//! The fields of a Topic that become named settings of its topic.

use std::collections::BTreeMap;

use tidemill_types::mirror::READ_ONLY;

use super::{
    RetentionOverflow, TopicSpec,
    wish::{Refused, invalid},
};
use crate::{Duration, ParseError};

/// Adds the keys of the fields that are set. A key may be given in `spec.config` instead, but not in both places.
pub(super) fn add(spec: &TopicSpec, config: &mut BTreeMap<String, String>) -> Result<(), Refused> {
    if spec.read_only == Some(false) && config.contains_key(READ_ONLY) {
        return Err(invalid("spec.config[read.only]", "spec.readOnly is set too: remove one of them"));
    }
    let mut set = |key: &str, field: &str, value: Option<Result<String, ParseError>>| {
        let Some(value) = value else { return Ok(()) };
        match config.insert(key.to_owned(), value.map_err(|e| invalid(field, e.to_string()))?) {
            None => Ok(()),
            Some(_) => Err(invalid(
                &format!("spec.config[{key}]"),
                format!("{field} is set too: remove one of them"),
            )),
        }
    };
    if let Some(placement) = &spec.placement {
        let (pools, zones, brokers) = (&placement.bookie_pools, &placement.zones, &placement.brokers);
        set(tidemill_placement::BOOKIE_POOLS, "spec.placement.bookiePools", names(pools))?;
        set(tidemill_placement::OWNER_ZONES, "spec.placement.zones", names(zones))?;
        set(tidemill_placement::OWNER_BROKERS, "spec.placement.brokers", names(brokers))?;
    }
    if let Some(offload) = &spec.offload {
        set("offload.enabled", "spec.offload.enabled", offload.enabled.map(|on| Ok(on.to_string())))?;
        set("offload.max.wait.ms", "spec.offload.maxWait", offload.max_wait.as_ref().map(millis))?;
        let local = offload.local_retention.clone().unwrap_or_default();
        let unlimited = || Ok("-1".to_owned());
        let time = local.time.map(|time| time.limit().map_or_else(unlimited, |time| millis(&time)));
        set("local.retention.ms", "spec.offload.localRetention.time", time)?;
        let bytes =
            local.bytes.map(|size| size.limit().map_or_else(unlimited, |size| Ok(size.bytes()?.to_string())));
        set("local.retention.bytes", "spec.offload.localRetention.bytes", bytes)?;
    }
    // The defaults of these two are not sent, so they also work below the keys' feature levels.
    let rejects = spec.retention_overflow == Some(RetentionOverflow::Reject);
    set("retention.overflow", "spec.retentionOverflow", rejects.then(|| Ok("reject".to_owned())))?;
    let is_read_only = spec.read_only == Some(true);
    set(READ_ONLY, "spec.readOnly", is_read_only.then(|| Ok("true".to_owned())))?;
    set("dedup.window.ms", "spec.dedupWindow", spec.dedup_window.as_ref().map(millis))?;
    set("delete.on.ack", "spec.deleteOnAck", spec.delete_on_ack.map(|on| Ok(on.to_string())))
}

fn millis(duration: &Duration) -> Result<String, ParseError> {
    Ok(duration.millis()?.to_string())
}

fn names(list: &[String]) -> Option<Result<String, ParseError>> {
    let text = list.join(",");
    let valid = tidemill_placement::is_name_list(&text);
    (!list.is_empty()).then_some(if valid {
        Ok(text)
    } else {
        Err(ParseError { text, what: tidemill_placement::NAME_LIST })
    })
}
