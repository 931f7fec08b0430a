//! The macro that declares messages.

/// Declares structures with their fields in wire order.
///
/// `name: Type [3..] = -1` is a field that exists from version 3 and is -1 in other versions. Without a range it exists in
/// all versions, and without a value it has its type's default. Fields in a `tagged` block are sent unless they have their default.
macro_rules! messages {
    ($(
        $name:ident { $($field:ident: $ty:ty $([$versions:pat])? $(= $default:expr)?),* $(,)? }
        $([tagged $($tag:literal $tagged:ident: $tagged_ty:ty = $tagged_default:expr),*])?
    )*) => {$(
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub struct $name {
            $(pub $field: $ty,)*
            $($(pub $tagged: $tagged_ty,)*)?
        }

        impl Default for $name {
            fn default() -> Self {
                Self {
                    $($field: $crate::declare::first!($($default,)? Default::default()),)*
                    $($($tagged: $tagged_default,)*)?
                }
            }
        }

        #[allow(unused_variables, clippy::field_reassign_with_default, reason = "depends on the fields of the message")]
        impl $crate::Wire for $name {
            fn read(r: &mut $crate::Reader) -> Result<Self, $crate::DecodeError> {
                let mut message = Self::default();
                $(if true $(&& matches!(r.version, $versions))? {
                    message.$field = $crate::Wire::read(r)?;
                })*
                r.tagged(&mut |tag, r| {
                    $($(if tag == $tag {
                        message.$tagged = $crate::Wire::read(r)?;
                    })*)?
                    Ok(())
                })?;
                Ok(message)
            }

            #[allow(unused_mut, reason = "most messages have no tagged fields")]
            fn write(&self, w: &mut $crate::Writer) {
                $(if true $(&& matches!(w.version, $versions))? {
                    $crate::Wire::write(&self.$field, w);
                })*
                let mut tagged: Vec<(usize, &dyn $crate::Wire)> = Vec::new();
                $($(if self.$tagged != $tagged_default {
                    tagged.push(($tag, &self.$tagged));
                })*)?
                w.tagged(&tagged);
            }
        }
    )*};
}

macro_rules! first {
    ($first:expr $(, $rest:expr)*) => {
        $first
    };
}

pub(crate) use {first, messages};
