//! The files that a schema may import without a reference, because clients do not register them.

use prost_types::FileDescriptorProto;
use protox::file::{FileResolver, GoogleFileResolver};

use super::source::Source;
use crate::SchemaError;

/// The file that defines the options.
pub(super) const DESCRIPTOR: &str = "google/protobuf/descriptor.proto";

/// Whether a Protobuf import is built in. A reference with such a name is ignored.
pub fn is_built_in(name: &str) -> bool {
    text(name).is_some() || well_known(name).is_some()
}

/// A file in `google/protobuf`. The library has these in memory.
pub(super) fn well_known(name: &str) -> Option<Source> {
    let file = GoogleFileResolver::new().open_file(name).ok()?;
    Some(Source { file: file.into(), encoded: None, edition: None })
}

/// The built-in `descriptor.proto`, if `file` is a version of it.
///
/// Some clients register it with their other imports. The linker cannot use another definition of the option types.
pub(super) fn replacement(file: &FileDescriptorProto) -> Option<Source> {
    if file.package() != "google.protobuf" || file.message_type.first()?.name() != "FileDescriptorSet" {
        return None;
    }
    well_known(DESCRIPTOR)
}

/// Replaces the draft of the features in the library's `descriptor.proto`, which lacks some and has a wrong number.
///
/// The rest of the file stays as it is, because canonical forms depend on which options it knows.
pub(super) fn update_features(descriptor: &mut FileDescriptorProto) -> Result<(), SchemaError> {
    descriptor.message_type.retain(|message| message.name() != "FeatureSet");
    descriptor.message_type.extend(Source::from_text(FEATURE_SET)?.file.message_type);
    Ok(())
}

/// A file in `google/type` or `confluent`, or with the features of a language.
pub(super) fn text(name: &str) -> Option<String> {
    let (package, declarations) = match name.strip_suffix(".proto")? {
        "google/protobuf/cpp_features" => ("pb", CPP_FEATURES),
        "google/protobuf/go_features" => ("pb", GO_FEATURES),
        "google/protobuf/java_features" => ("pb", JAVA_FEATURES),
        "confluent/meta" => ("confluent", META),
        "confluent/type/variant" => {
            ("confluent.type", "message Variant { bytes metadata = 1; bytes value = 2; }")
        }
        // Older clients use this path.
        "confluent/types/decimal" => ("confluent.type", "import public 'confluent/type/decimal.proto';"),
        "confluent/type/decimal" => {
            ("confluent.type", "message Decimal { bytes value = 1; uint32 precision = 2; int32 scale = 3; }")
        }
        other => ("google.type", google_type(other.strip_prefix("google/type/")?)?),
    };
    Some(format!(r#"syntax = "proto3"; package {package}; {declarations}"#))
}

const META: &str = "import 'google/protobuf/descriptor.proto';
    message Meta {
        string doc = 1; map<string, string> params = 2; repeated string tags = 3; repeated Rule rules = 4;
    }
    message Rule { string name = 1; string doc = 2; string expr = 3; string sql = 4; }
    extend google.protobuf.FileOptions { Meta file_meta = 1088; }
    extend google.protobuf.MessageOptions { Meta message_meta = 1088; }
    extend google.protobuf.FieldOptions { Meta field_meta = 1088; }
    extend google.protobuf.EnumOptions { Meta enum_meta = 1088; }
    extend google.protobuf.EnumValueOptions { Meta enum_value_meta = 1088; }";

const FEATURE_SET: &str = "message FeatureSet {
    optional FieldPresence field_presence = 1;
    optional EnumType enum_type = 2;
    optional RepeatedFieldEncoding repeated_field_encoding = 3;
    optional Utf8Validation utf8_validation = 4;
    optional MessageEncoding message_encoding = 5;
    optional JsonFormat json_format = 6;
    optional EnforceNamingStyle enforce_naming_style = 7;
    optional DefaultSymbolVisibility default_symbol_visibility = 8;
    enum FieldPresence { EXPLICIT = 1; IMPLICIT = 2; LEGACY_REQUIRED = 3; }
    enum EnumType { OPEN = 1; CLOSED = 2; }
    enum RepeatedFieldEncoding { PACKED = 1; EXPANDED = 2; }
    enum Utf8Validation { VERIFY = 2; NONE = 3; }
    enum MessageEncoding { LENGTH_PREFIXED = 1; DELIMITED = 2; }
    enum JsonFormat { ALLOW = 1; LEGACY_BEST_EFFORT = 2; }
    enum EnforceNamingStyle { STYLE2024 = 1; STYLE_LEGACY = 2; }
    enum DefaultSymbolVisibility { EXPORT_ALL = 1; EXPORT_TOP_LEVEL = 2; LOCAL_ALL = 3; STRICT = 4; }
    extensions 1000 to 10000;
}";

const CPP_FEATURES: &str = "import 'google/protobuf/descriptor.proto';
    extend google.protobuf.FeatureSet { CppFeatures cpp = 1000; }
    message CppFeatures {
        optional bool legacy_closed_enum = 1; optional StringType string_type = 2;
        optional bool enum_name_uses_string_view = 3;
        enum StringType { STRING_TYPE_UNKNOWN = 0; VIEW = 1; CORD = 2; STRING = 3; }
    }";

const JAVA_FEATURES: &str = "import 'google/protobuf/descriptor.proto';
    extend google.protobuf.FeatureSet { JavaFeatures java = 1001; }
    message JavaFeatures {
        optional bool legacy_closed_enum = 1; optional Utf8Validation utf8_validation = 2;
        optional bool large_enum = 3; optional bool use_old_outer_classname_default = 4;
        optional NestInFileClass nest_in_file_class = 5;
        enum Utf8Validation { UTF8_VALIDATION_UNKNOWN = 0; DEFAULT = 1; VERIFY = 2; }
        enum NestInFileClass { NEST_IN_FILE_CLASS_UNKNOWN = 0; NO = 1; YES = 2; LEGACY = 3; }
    }";

const GO_FEATURES: &str = "import 'google/protobuf/descriptor.proto';
    extend google.protobuf.FeatureSet { GoFeatures go = 1002; }
    message GoFeatures {
        optional bool legacy_unmarshal_json_enum = 1; optional APILevel api_level = 2;
        optional StripEnumPrefix strip_enum_prefix = 3; optional OptimizeMode optimize_mode = 4;
        enum APILevel { API_LEVEL_UNSPECIFIED = 0; API_OPEN = 1; API_HYBRID = 2; API_OPAQUE = 3; }
        enum StripEnumPrefix {
            STRIP_ENUM_PREFIX_UNSPECIFIED = 0; STRIP_ENUM_PREFIX_KEEP = 1; STRIP_ENUM_PREFIX_GENERATE_BOTH = 2;
            STRIP_ENUM_PREFIX_STRIP = 3;
        }
        enum OptimizeMode { OPTIMIZE_MODE_UNSPECIFIED = 0; SPEED = 1; CODE_SIZE = 2; }
    }";

fn google_type(name: &str) -> Option<&'static str> {
    Some(match name {
        "calendar_period" => {
            "enum CalendarPeriod {
                CALENDAR_PERIOD_UNSPECIFIED = 0; DAY = 1; WEEK = 2; FORTNIGHT = 3; MONTH = 4; QUARTER = 5;
                HALF = 6; YEAR = 7;
            }"
        }
        "color" => {
            "import 'google/protobuf/wrappers.proto';
            message Color {
                float red = 1; float green = 2; float blue = 3; google.protobuf.FloatValue alpha = 4;
            }"
        }
        "date" => "message Date { int32 year = 1; int32 month = 2; int32 day = 3; }",
        "datetime" => {
            "import 'google/protobuf/duration.proto';
            message DateTime {
                int32 year = 1; int32 month = 2; int32 day = 3; int32 hours = 4; int32 minutes = 5;
                int32 seconds = 6; int32 nanos = 7;
                oneof time_offset { google.protobuf.Duration utc_offset = 8; TimeZone time_zone = 9; }
            }
            message TimeZone { string id = 1; string version = 2; }"
        }
        "dayofweek" => {
            "enum DayOfWeek {
                DAY_OF_WEEK_UNSPECIFIED = 0; MONDAY = 1; TUESDAY = 2; WEDNESDAY = 3; THURSDAY = 4;
                FRIDAY = 5; SATURDAY = 6; SUNDAY = 7;
            }"
        }
        "decimal" => "message Decimal { string value = 1; }",
        "expr" => {
            "message Expr {
                string expression = 1; string title = 2; string description = 3; string location = 4;
            }"
        }
        "fraction" => "message Fraction { int64 numerator = 1; int64 denominator = 2; }",
        "interval" => {
            "import 'google/protobuf/timestamp.proto';
            message Interval {
                google.protobuf.Timestamp start_time = 1; google.protobuf.Timestamp end_time = 2;
            }"
        }
        "latlng" => "message LatLng { double latitude = 1; double longitude = 2; }",
        "localized_text" => "message LocalizedText { string text = 1; string language_code = 2; }",
        "money" => "message Money { string currency_code = 1; int64 units = 2; int32 nanos = 3; }",
        "month" => {
            "enum Month {
                MONTH_UNSPECIFIED = 0; JANUARY = 1; FEBRUARY = 2; MARCH = 3; APRIL = 4; MAY = 5; JUNE = 6;
                JULY = 7; AUGUST = 8; SEPTEMBER = 9; OCTOBER = 10; NOVEMBER = 11; DECEMBER = 12;
            }"
        }
        "phone_number" => {
            "message PhoneNumber {
                message ShortCode { string region_code = 1; string number = 2; }
                oneof kind { string e164_number = 1; ShortCode short_code = 2; }
                string extension = 3;
            }"
        }
        "postal_address" => {
            "message PostalAddress {
                int32 revision = 1; string region_code = 2; string language_code = 3; string postal_code = 4;
                string sorting_code = 5; string administrative_area = 6; string locality = 7;
                string sublocality = 8; repeated string address_lines = 9; repeated string recipients = 10;
                string organization = 11;
            }"
        }
        "quaternion" => "message Quaternion { double x = 1; double y = 2; double z = 3; double w = 4; }",
        "timeofday" => {
            "message TimeOfDay { int32 hours = 1; int32 minutes = 2; int32 seconds = 3; int32 nanos = 4; }"
        }
        _ => return None,
    })
}
