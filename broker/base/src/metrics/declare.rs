//! Declares a metric's field, its name and its help text in one place.

/// Defines a struct of metrics, its `Default`, and a method `fill` that registers them in the order of the fields.
///
/// A field has the form `field: Type = initial value => "name" in Unit, "Help text";`. The initial value and the unit are optional,
/// and a field without a name is not registered.
macro_rules! declare_metrics {
    (
        $(#[$doc:meta])*
        $struct_vis:vis struct $metrics:ident {$(
            $(#[$field_doc:meta])*
            $vis:vis $field:ident: $type:ty $(= $initial:expr)? $(=> $name:literal $(in $unit:ident)?, $help:literal)?;
        )+}
    ) => {
        $(#[$doc])*
        #[derive(Clone, Debug)]
        $struct_vis struct $metrics {
            $($(#[doc = $help])? $(#[$field_doc])* $vis $field: $type,)+
        }

        impl Default for $metrics {
            fn default() -> Self {
                Self { $($field: declare_metrics!(@initial $($initial)?),)+ }
            }
        }

        impl $metrics {
            pub(crate) fn fill(&self, registry: &mut prometheus_client::registry::Registry) {
                $($(declare_metrics!(@register registry, self.$field.clone(), $name, $help $(, $unit)?);)?)+
            }
        }
    };
    (@initial) => { Default::default() };
    (@initial $initial:expr) => { $initial };
    (@register $registry:ident, $metric:expr, $name:literal, $help:literal) => {
        $registry.register($name, $help, $metric)
    };
    (@register $registry:ident, $metric:expr, $name:literal, $help:literal, $unit:ident) => {
        $registry.register_with_unit($name, $help, prometheus_client::registry::Unit::$unit, $metric)
    };
}

pub(super) use declare_metrics;
