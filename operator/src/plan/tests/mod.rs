//! Tests of the plan, named after the rules of the operator.

mod backups;
mod bootstrap;
mod children;
mod common_metadata;
mod consent;
mod deletion;
mod gateway;
mod growth;
mod health;
mod held;
mod limited;
mod listeners;
mod mirror_sources;
mod node_world;
mod nodes;
mod offload;
mod pools;
mod property;
mod refusals;
mod rolling;
mod security;
mod sizes;
mod templates;
mod unschedulable;
mod volumes;
mod world;
