//! `tidemill plan`: what replacing one set of manifests with another would do on Kubernetes. It needs no cluster.
//!
//! ```text
//! tree       reads the Tidemill objects of files, folders and streams
//! follow     reads them as Flux and Argo CD would, with their edits and variables
//! build      runs kustomize and Helm on a copy, for every kustomization and chart
//! states     reads both sides, and the states that Flux can apply instead (`earlier`, `releases`)
//! prune      decides which objects those tools and Kubernetes delete
//! objects    validates them as the API server does, and gives them their types
//! steps      pairs the old and new objects that declare the same thing
//! clusters, topics, groups, ...   run the operator's planners on each pair, and describe the result
//! openness, network   find the changes that open a Cluster, or expose an open one
//! declared   states the effect of every field
//! outages, references   warn about valid manifests that stop clients, or refer to something that is missing
//! live       compares the objects with a cluster, if there is a connection
//! report     prints the findings
//! ```
//!
//! Without a connection, the base stands in for the cluster: it is assumed to be fully applied.

mod access;
mod adoption;
mod appliers;
mod blame;
mod build;
mod builds;
mod clusters;
mod command;
mod dead_letters;
mod declared;
mod earlier;
mod exchanges;
mod exclusions;
mod exposure;
mod fields;
mod finding;
mod first_queues;
mod follow;
mod force;
mod generators;
mod glob;
mod groups;
mod key_patterns;
mod live;
mod manifests;
mod markdown;
mod mirrors;
mod network;
mod objects;
mod openness;
mod outages;
mod paths;
mod pods;
mod policies;
mod policy_moves;
mod protection;
mod prune;
mod queues;
mod ranges;
mod readers;
mod references;
mod releases;
mod repeats;
mod report;
mod schemas;
mod states;
mod steps;
mod strays;
#[cfg(test)]
mod tests;
mod topics;
mod tree;
mod users;
mod variables;
mod walk;

pub use self::{
    command::{PlanArgs, plan},
    live::Connection,
};
