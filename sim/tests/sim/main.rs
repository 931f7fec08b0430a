//! Model checks, and tests that compare the models with the production code.

mod boots;
mod classic_model;
mod fifo;
mod gc;
mod group_model;
mod growth;
mod holds;
mod model_bookie;
mod model_meta;
mod model_repair;
mod mutations;
mod offload;
mod partition;
mod pipeline;
mod queue;
mod rebuild;
mod repair;
mod resumption_model;
mod sessions;
mod transaction_model;
mod transform_model;
mod two_of_two;
