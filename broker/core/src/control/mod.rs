//! Declarative changes, as the Kubernetes operator and `tidemill apply` make them. Any broker serves these operations.

mod apply;
mod check_member;
mod delete;
mod differences;
mod empty;
mod list;
mod operator;
mod placement;
mod quorum;
mod topic;
mod watch;
