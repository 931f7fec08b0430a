//! Integration tests of the custom resource definitions.

mod corpus;
mod definitions;
mod examples;
mod groups;
mod invalid;
mod plan;
