//! Switches that let the model checker turn safety rules off, and that do not exist in a release binary.

/// Declares a struct of safety rules, each with the value that production uses.
///
/// With the calling crate's `test-util` feature, it is a plain struct with public fields, so that a model can turn one rule off and
/// show what then breaks. Without the feature it is empty and dereferences to constants: no code can change a rule, and the compiler
/// removes the branches for rules that are off.
#[macro_export]
macro_rules! safety_rules {
    (
        $(#[$meta:meta])*
        pub struct $name:ident {
            $($(#[$field_meta:meta])* pub $field:ident: $type:ty = $value:expr,)*
        }
    ) => {
        $(#[$meta])*
        #[cfg(feature = "test-util")]
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub struct $name {
            $($(#[$field_meta])* pub $field: $type,)*
        }

        #[cfg(feature = "test-util")]
        impl Default for $name {
            fn default() -> Self {
                Self { $($field: $value,)* }
            }
        }

        $(#[$meta])*
        #[cfg(not(feature = "test-util"))]
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
        pub struct $name(());

        #[cfg(not(feature = "test-util"))]
        const _: () = {
            /// The values that production uses.
            pub struct Fixed {
                $($(#[$field_meta])* pub $field: $type,)*
            }

            impl ::std::ops::Deref for $name {
                type Target = Fixed;

                #[inline]
                fn deref(&self) -> &Fixed {
                    const { &Fixed { $($field: $value,)* } }
                }
            }
        };
    };
}
