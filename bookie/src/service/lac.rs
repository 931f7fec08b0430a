//! Reading and writing LACs.

use tidemill_proto::bookie::{Code, ReadLacResponse, WriteLacRequest};
use tidemill_storage::LacOutcome;
use tidemill_types::{EntryId, LedgerId};

use crate::{
    codes,
    shared::{Core, Serving},
    waits,
};

/// The highest LAC that is stored.
pub(super) fn read(serving: &Serving, ledger: LedgerId) -> ReadLacResponse {
    let (code, lac) = match serving.engine.lac(ledger) {
        LacOutcome::Lac(lac) => (Code::Ok, lac.0),
        LacOutcome::NoSuchLedger => (Code::NoSuchLedger, -1),
        LacOutcome::Unknown(_) => (Code::Unknown, -1),
    };
    ReadLacResponse { code: code.into(), lac }
}

/// Stores an explicit LAC.
pub(super) async fn write(core: &Core, r: &WriteLacRequest) -> Code {
    let serving = match core.gate(r.identity.as_ref()) {
        Ok(serving) => serving,
        Err(code) => return code,
    };
    if r.lac < 0 {
        return Code::Invalid;
    }
    let ledger = LedgerId(r.ledger);
    codes::write(waits::answer(|done| serving.engine.write_lac(ledger, EntryId(r.lac), done)).await.ok())
}
