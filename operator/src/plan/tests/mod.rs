//! Tests of the plan, named after the rules of the operator.

mod bootstrap;
mod children;
mod consent;
mod deletion;
mod health;
mod listeners;
mod mirror_sources;
mod offload;
mod pools;
mod property;
mod rolling;
mod security;
mod volumes;
mod world;
