//! Stages of writes and reads, told from the call stacks of `perf script`.

use std::{collections::BTreeMap, fmt::Write};

use crate::outcome::as_f64;

/// A sample belongs to the first stage of which a function is on its stack. Of the program's stack only the top is known: it has no frame pointers.
const STAGES: [(&str, &[&str]); 13] = [
    ("page faults", &["page_fault", "madvise"]),
    ("sending, in the kernel", &["tcp_sendmsg"]),
    ("receiving, in the kernel", &["tcp_recvmsg"]),
    ("writing and syncing, in the kernel", &["pwrite", "fdatasync", "fsync"]),
    ("reading files, in the kernel", &["pread", "fadvise"]),
    ("waiting and waking", &["futex", "epoll", "eventfd"]),
    ("checksums", &["crc"]),
    ("copies", &["memmove", "memcpy", "memset"]),
    ("packing and unpacking", &["tidemill_pack"]),
    ("checking records", &["tidemill_record"]),
    ("storage engine and bookie", &["tidemill_storage", "tidemill_bookie"]),
    ("partition log, ledger and broker", &["tidemill_partition_log", "tidemill_ledger", "tidemill_broker"]),
    ("HTTP/2 and gRPC", &["h2::", "hyper", "tonic", "http_body", "prost", "tidemill_proto"]),
];

/// Shares as Markdown, the largest first. `script` has one paragraph per sample.
pub(crate) fn table(script: &str) -> String {
    let mut samples = BTreeMap::<&str, u64>::new();
    for stack in script.split("\n\n").filter(|s| !s.trim().is_empty()) {
        let stage = STAGES.iter().find(|(_, marks)| marks.iter().any(|mark| stack.contains(mark)));
        *samples.entry(stage.map_or("the rest", |(name, _)| name)).or_default() += 1;
    }
    let all = as_f64(samples.values().sum());
    let mut rows: Vec<_> = samples.into_iter().collect();
    rows.sort_by_key(|(_, n)| std::cmp::Reverse(*n));
    let mut out = "| stage | share of the servers' CPU |\n| --- | ---: |\n".to_owned();
    for (stage, n) in rows {
        let _infallible = writeln!(out, "| {stage} | {:.0} % |", as_f64(n) / all * 100.0);
    }
    out
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_fault_within_a_call_is_a_fault() {
        let t = super::table("\n1 asm_exc_page_fault\n2 tcp_recvmsg\n\n3 crc32\n\n3 crc32\n\n4 main\n\n");
        assert!(t.ends_with("| checksums | 50 % |\n| page faults | 25 % |\n| the rest | 25 % |\n"), "{t}");
    }
}
