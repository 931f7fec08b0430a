//! Reads `table.txt`. The offline validation and the API server are both tested with it, so they have to agree.

/// A row of the table.
pub(crate) struct Case {
    pub(crate) name: String,
    /// The object as YAML.
    pub(crate) manifest: String,
    /// A part of the error, unless the object is valid.
    pub(crate) error: Option<&'static str>,
}

pub(crate) fn cases() -> Vec<Case> {
    let mut cases = Vec::new();
    let mut kind = "";
    let mut template = "";
    for (index, line) in include_str!("table.txt").lines().enumerate() {
        if let Some(heading) = line.strip_prefix("== ") {
            (kind, template) = heading.split_once(' ').unwrap_or_default();
        } else if let Some((fields, result)) = line.split_once(" => ").filter(|_| !line.starts_with('#')) {
            let named = fields.strip_prefix('@').map(|rest| rest.split_once(' ').unwrap_or((rest, "")));
            let name = named.map_or_else(|| format!("line-{}", index + 1), |(name, _)| name.to_owned());
            let spec = template.replace("...", named.map_or(fields, |(_, fields)| fields));
            let manifest = format!(
                "apiVersion: tidemill.dev/v1alpha1\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {{{spec}}}\n"
            );
            cases.push(Case { name, manifest, error: (result != "ok").then_some(result) });
        }
    }
    cases
}
