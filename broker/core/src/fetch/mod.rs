//! Reading by partition and offset.

mod items;
mod largest_timestamp;
mod list_offsets;
mod poll;
mod read;
mod records;
mod room;
mod share;
mod stream;
