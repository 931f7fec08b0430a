//! Rules for records that do not name the version that wrote them.

use crate::finding::Findings;
use crate::schema::Parsed;
use crate::{Finding, Format, Message, Schema, avro};

impl Schema {
    /// The changes since `earlier` that could give the same bytes another meaning. For Protobuf, it assumes that records
    /// have the file's first message. Use it in addition to [`Self::check`].
    pub fn check_unframed(&self, earlier: &Self) -> Vec<Finding> {
        let mut found = Findings::default();
        if let (Parsed::Avro(new), Parsed::Avro(old)) = (&self.0, &earlier.0) {
            avro::compare_layout(new, old, &mut found);
        } else if let (Ok(Some(new)), Ok(Some(old))) =
            (self.message_name(&Message::First), earlier.message_name(&Message::First))
            && new != old
        {
            found.add(
                new,
                format!("the message replaced `{old}` as the first in the file"),
                format!("keep `{old}` first, or name it in the topic's `schema.value.message` or `schema.key.message`"),
            );
        }
        found.into_vec()
    }

    /// Whether a record is ambiguous if the two versions decode it to different JSON. It is not if they only present the
    /// same values differently, as after a field was renamed with an alias. For Protobuf, it compares only the names of
    /// the first messages.
    pub fn contradicts(&self, other: &Self) -> bool {
        !self.check_unframed(other).is_empty()
    }

    /// An estimate of the bytes of `payload` that are missing from its `json`. Protobuf skips unknown fields, so an
    /// unrelated schema can decode a record to `{}`.
    pub fn skipped_bytes(&self, message: &Message<'_>, payload: &[u8], json: &str) -> usize {
        if self.format() != Format::Protobuf {
            return 0;
        }
        payload.len().saturating_sub(self.from_json(message, json).map_or(0, |again| again.len()))
    }
}
