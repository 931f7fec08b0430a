//! Consumer groups: the real coordinator with members that join, hear late or twice or never, are removed, and a coordinator
//! that fails over; explored breadth-first in small scopes.
//!
//! | invariant | |
//! | --- | --- |
//! | O | no partition is held by two members that were not removed |
//! | H | a member that was not removed holds only what the coordinator thinks that it holds |
//! | C | a commit counts only for the grant that it was made under |
//! | N | a commit takes back no newer one of its grant |
//! | L | nothing but its own word or its silence ends a member's life |
//! | D | a member is removed early exactly when its latest stream broke and it was not heard since |
//! | P | when everything is heard again, each partition comes to one member |
//! | Z | when the owners and the members have settled too, each member reads in its own zone |

mod model;
mod resumption;
mod scope;
mod streams;
mod transform;
mod world;
mod zones;

pub use model::{GroupModel, Step};
pub use resumption::{ResumptionModel, ResumptionState, ResumptionStep};
pub use scope::GroupScope;
pub use transform::{TransformModel, TransformState, TransformStep};
pub use world::World;
