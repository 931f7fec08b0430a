//! Reads the declarations of types from Rust sources.

use std::collections::BTreeMap;

use anyhow::{Context, bail};
use syn::parse::ParseStream;
use syn::{Attribute, Expr, ExprLit, Fields, GenericArgument, Ident, Item, Lit, PathArguments};

/// A type as the page knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Of {
    /// Nothing at all.
    Nothing,
    /// A number, a string, or a type with a name.
    Name(String),
    /// A fixed number of bytes.
    Bytes(usize),
    Optional(Box<Of>),
    List(Box<Of>),
    Map(Box<Of>, Box<Of>),
    Either(Box<Of>, Box<Of>),
    Tuple(Vec<Of>),
}

/// One declared type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Type {
    pub(crate) doc: String,
    /// Its bytes are those that `derive` makes.
    pub(crate) derived: bool,
    pub(crate) body: Body,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Body {
    /// The same bytes as another type.
    Same(Of),
    Fields(Vec<Field>),
    Variants(Vec<Variant>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Field {
    pub(crate) name: String,
    pub(crate) of: Of,
    pub(crate) doc: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Variant {
    pub(crate) name: String,
    pub(crate) doc: String,
    /// Fields without a name: those of a tuple.
    pub(crate) fields: Vec<Field>,
}

/// Adds the types of one source file to `types`. A type that is already there stays.
pub(crate) fn parse(source: &str, types: &mut BTreeMap<String, Type>) -> anyhow::Result<()> {
    for item in syn::parse_file(source)?.items {
        let (name, attributes, derived, body) = match item {
            Item::Struct(item) => {
                let mut fields = fields(&item.fields)?;
                let body = match item.fields {
                    Fields::Unnamed(_) if fields.len() == 1 => Body::Same(fields.remove(0).of),
                    _ => Body::Fields(fields),
                };
                (item.ident, item.attrs, false, body)
            }
            Item::Enum(item) => {
                let variant = |variant: &syn::Variant| {
                    let (name, doc) = (variant.ident.to_string(), doc(&variant.attrs)?);
                    Ok(Variant { name, doc, fields: fields(&variant.fields)? })
                };
                let variants = item.variants.iter().map(variant).collect::<anyhow::Result<_>>()?;
                (item.ident, item.attrs, false, Body::Variants(variants))
            }
            Item::Type(item) => (item.ident, item.attrs, true, Body::Same(convert(&item.ty))),
            Item::Macro(item) if ["number", "uuid_id"].iter().any(|name| item.mac.path.is_ident(name)) => {
                let (attributes, name, of) = item.mac.parse_body_with(id_macro)?;
                (name, attributes, true, Body::Same(of))
            }
            _ => continue,
        };
        let derived = derived || arguments(&attributes, "derive").any(|traits| traits.contains("Serialize"));
        let doc = doc(&attributes).with_context(|| name.to_string())?;
        types.entry(name.to_string()).or_insert(Type { doc, derived, body });
    }
    Ok(())
}

/// Parses the input of `number!`, which is `Name(u64)`, or of `uuid_id!`, which is `Name`.
fn id_macro(input: ParseStream<'_>) -> syn::Result<(Vec<Attribute>, Ident, Of)> {
    let (attributes, name) = (input.call(Attribute::parse_outer)?, input.parse()?);
    let of = if input.is_empty() { Of::Name("Uuid".to_owned()) } else { convert(&input.parse()?) };
    Ok((attributes, name, of))
}

/// The fields that are serialised.
fn fields(fields: &Fields) -> anyhow::Result<Vec<Field>> {
    let serialised = fields.iter().filter(|field| arguments(&field.attrs, "serde").all(|a| a != "skip"));
    serialised
        .map(|field| {
            let name = field.ident.as_ref().map(Ident::to_string).unwrap_or_default();
            Ok(Field { name, of: convert(&field.ty), doc: doc(&field.attrs)? })
        })
        .collect()
}

/// The doc comment as one line. Fails on a serde attribute that may change the bytes.
fn doc(attributes: &[Attribute]) -> anyhow::Result<String> {
    let harmless = ["transparent", r#"try_from="String""#, r#"try_from="String",into="String""#];
    if let Some(other) = arguments(attributes, "serde").find(|a| !harmless.contains(&a.as_str())) {
        bail!("the page cannot describe what `#[serde({other})]` does to the bytes");
    }
    let docs = attributes.iter().filter(|attribute| attribute.path().is_ident("doc"));
    let lines = docs.filter_map(|attribute| match &attribute.meta.require_name_value().ok()?.value {
        Expr::Lit(ExprLit { lit: Lit::Str(line), .. }) => Some(line.value().trim().to_owned()),
        _ => None,
    });
    Ok(lines.collect::<Vec<_>>().join(" ").replace("[`", "`").replace("`]", "`"))
}

/// The arguments of each `#[name(...)]`, without spaces.
fn arguments(attributes: &[Attribute], name: &str) -> impl Iterator<Item = String> {
    let lists = attributes.iter().filter_map(|attribute| attribute.meta.require_list().ok());
    lists.filter(move |list| list.path.is_ident(name)).map(|list| list.tokens.to_string().replace(' ', ""))
}

/// Parses a type in Rust syntax.
pub(crate) fn of_type(text: &str) -> anyhow::Result<Of> {
    Ok(convert(&syn::parse_str(text)?))
}

/// A type that no page can show gets a name that no declaration has, so a page that needs it fails.
fn convert(ty: &syn::Type) -> Of {
    let segment = match ty {
        syn::Type::Paren(inner) => return convert(&inner.elem),
        syn::Type::Slice(slice) => return Of::List(Box::new(convert(&slice.elem))),
        syn::Type::Array(array) => match (convert(&array.elem), &array.len) {
            (Of::Name(name), Expr::Lit(ExprLit { lit: Lit::Int(length), .. })) if name == "u8" => {
                return length.base10_parse().map_or_else(|_| Of::Name(format!("[u8; {length}]")), Of::Bytes);
            }
            _ => None,
        },
        syn::Type::Tuple(tuple) if tuple.elems.is_empty() => return Of::Nothing,
        syn::Type::Tuple(tuple) => return Of::Tuple(tuple.elems.iter().map(convert).collect()),
        syn::Type::Path(path) => path.path.segments.last(),
        _ => None,
    };
    let Some(segment) = segment else { return Of::Name("<unsupported>".to_owned()) };
    let name = if segment.ident == "str" { "String".to_owned() } else { segment.ident.to_string() };
    let PathArguments::AngleBracketed(generics) = &segment.arguments else { return Of::Name(name) };
    let mut parts = generics.args.iter().filter_map(|argument| match argument {
        GenericArgument::Type(ty) => Some(Box::new(convert(ty))),
        _ => None,
    });
    match (name.as_str(), parts.next(), parts.next()) {
        ("Box" | "Arc" | "Secret", Some(a), None) => *a,
        ("Option", Some(a), None) => Of::Optional(a),
        ("Vec" | "BTreeSet", Some(a), None) => Of::List(a),
        ("Result", Some(a), Some(b)) => Of::Either(a, b),
        ("BTreeMap", Some(a), Some(b)) => Of::Map(a, b),
        _ => Of::Name(format!("{name}<..>")),
    }
}
