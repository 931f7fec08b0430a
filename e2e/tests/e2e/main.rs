//! Tests that start clusters of real `tidemill` processes on this machine.

mod added_partitions;
mod changed_topics;
mod chaos;
mod comfort;
mod compaction;
mod consistency;
mod cuts;
mod declared;
mod declared_groups;
mod dice;
mod erasure;
mod exchanges;
mod faults;
mod groups;
mod growth;
mod health;
mod hold;
mod hung_files;
mod identity;
mod input;
mod mirror_commands;
mod offload;
mod orders;
mod packed;
mod plan;
mod protection;
mod queues;
mod repair;
#[cfg(test)]
mod security;
mod transactions;
mod upgrade;
mod verify;
mod ways;
mod zones;
