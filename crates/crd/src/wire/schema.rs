//! Schemas.

use tidemill_proto::v1;

use crate::schema::{SchemaCompatibility, SchemaFormat};

impl SchemaFormat {
    /// The same in a request.
    #[must_use]
    pub fn wire(self) -> v1::SchemaType {
        match self {
            Self::Protobuf => v1::SchemaType::Protobuf,
            Self::Avro => v1::SchemaType::Avro,
            Self::Json => v1::SchemaType::Json,
        }
    }

    /// The value in a response, unless it is unspecified.
    #[must_use]
    pub fn from_wire(value: v1::SchemaType) -> Option<Self> {
        [Self::Protobuf, Self::Avro, Self::Json].into_iter().find(|known| known.wire() == value)
    }
}

impl SchemaCompatibility {
    /// The same in a request.
    #[must_use]
    pub fn wire(self) -> v1::SchemaCompatibility {
        match self {
            Self::None => v1::SchemaCompatibility::None,
            Self::Backward => v1::SchemaCompatibility::Backward,
            Self::BackwardTransitive => v1::SchemaCompatibility::BackwardTransitive,
            Self::Forward => v1::SchemaCompatibility::Forward,
            Self::ForwardTransitive => v1::SchemaCompatibility::ForwardTransitive,
            Self::Full => v1::SchemaCompatibility::Full,
            Self::FullTransitive => v1::SchemaCompatibility::FullTransitive,
        }
    }

    /// The value in a response, unless it is unspecified.
    #[must_use]
    pub fn from_wire(value: v1::SchemaCompatibility) -> Option<Self> {
        [
            Self::None,
            Self::Backward,
            Self::BackwardTransitive,
            Self::Forward,
            Self::ForwardTransitive,
            Self::Full,
            Self::FullTransitive,
        ]
        .into_iter()
        .find(|known| known.wire() == value)
    }
}
