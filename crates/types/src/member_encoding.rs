//! The stored form of a member.

use std::fmt;

use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{self, SeqAccess, Visitor},
    ser::SerializeTuple,
};

use crate::{Member, cleanup::next};

/// Set in the byte of `restarting` when a node follows. Without a node, the bytes are those of feature level 1.
const WITH_NODE: u8 = 0x40;
/// Set in the same byte for `stalled`.
const STALLED: u8 = 0x20;
/// Number of fields, including the node.
const FIELDS: usize = 14;

impl Serialize for Member {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let has_node = !self.node.is_empty();
        let mut s = serializer.serialize_tuple(FIELDS - usize::from(!has_node))?;
        s.serialize_element(&self.id)?;
        s.serialize_element(&self.role)?;
        s.serialize_element(&self.name)?;
        s.serialize_element(&self.incarnation)?;
        s.serialize_element(&self.pending_incarnation)?;
        s.serialize_element(&self.endpoint)?;
        s.serialize_element(&self.zone)?;
        s.serialize_element(&self.state)?;
        s.serialize_element(&self.limbo_count)?;
        s.serialize_element(&self.session)?;
        s.serialize_element(&self.lanes)?;
        s.serialize_element(&self.free_bytes)?;
        let stalled = if self.stalled { STALLED } else { 0 };
        s.serialize_element(&(u8::from(self.restarting) | stalled | if has_node { WITH_NODE } else { 0 }))?;
        if has_node {
            s.serialize_element(&self.node)?;
        }
        s.end()
    }
}

impl<'de> Deserialize<'de> for Member {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_tuple(FIELDS, Fields)
    }
}

struct Fields;

impl<'de> Visitor<'de> for Fields {
    type Value = Member;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the fields of a member in order")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Member, A::Error> {
        let mut member = Member {
            id: next(&mut seq, 0)?,
            role: next(&mut seq, 1)?,
            name: next(&mut seq, 2)?,
            incarnation: next(&mut seq, 3)?,
            pending_incarnation: next(&mut seq, 4)?,
            endpoint: next(&mut seq, 5)?,
            zone: next(&mut seq, 6)?,
            state: next(&mut seq, 7)?,
            limbo_count: next(&mut seq, 8)?,
            session: next(&mut seq, 9)?,
            lanes: next(&mut seq, 10)?,
            free_bytes: next(&mut seq, 11)?,
            restarting: false,
            node: String::new(),
            stalled: false,
        };
        let flags: u8 = next(&mut seq, 12)?;
        member.stalled = flags & STALLED != 0;
        member.restarting = match flags & !(WITH_NODE | STALLED) {
            0 => false,
            1 => true,
            _ => return Err(de::Error::custom("unknown member flags")),
        };
        if flags & WITH_NODE != 0 {
            member.node = next(&mut seq, 13)?;
            if member.node.is_empty() {
                return Err(de::Error::custom("the node flag is set, but the node is empty"));
            }
        }
        Ok(member)
    }
}
