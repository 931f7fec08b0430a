//! Integration tests of the custom resource definitions.

mod corpus;
mod definitions;
mod examples;
mod exchanges;
mod groups;
mod handover;
mod invalid;
mod mirrors;
mod mistakes;
mod plan;
mod schemas;
mod storage;
