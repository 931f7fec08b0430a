//! Keeps an image that waits for approval or for a window out of new StatefulSets and of Jobs (rule 11).

use serde_json::Value;

use super::{Input, held, kept::IMAGE};
use crate::{
    names::Role,
    render::{self, RenderError, Wishes},
};

/// The image of the StatefulSet with this name, if that keeps its template.
fn kept_image<'a>(input: &Input<'a>, held: &[String], name: &str) -> Option<&'a str> {
    let set = input.observed.children.get(&("StatefulSet".to_owned(), name.to_owned()))?;
    set.pointer(IMAGE)?.as_str().filter(|_| held.iter().any(|held| held == name))
}

/// What Jobs are rendered from. They work on the quorum's metadata, so they have its image.
pub(super) fn of_jobs(input: &Input<'_>, held: &[String], wishes: &Wishes) -> Wishes {
    let image = kept_image(input, held, &input.names.set(Role::Meta, None));
    Wishes { image: image.unwrap_or(&wishes.image).to_owned(), ..wishes.clone() }
}

/// Gives each pool that has never had a ready pod the image that the other bookies keep, or else that of the quorum.
pub(super) fn give_to_new_pools(
    input: &Input<'_>,
    held: &[String],
    wishes: &Wishes,
    children: &mut [Value],
) -> Result<(), RenderError> {
    let pools = wishes.pools.iter().map(|(pool, _)| input.names.set(Role::Bookie, Some(&pool.name)));
    let (old, mut new): (Vec<String>, Vec<String>) = pools.partition(|name| held::has_worked(input, name));
    new.retain(|name| !held.contains(name));
    let meta = input.names.set(Role::Meta, None);
    let image = old.iter().chain([&meta]).find_map(|name| kept_image(input, held, name));
    let Some(image) = image.filter(|image| !new.is_empty() && *image != wishes.image) else { return Ok(()) };
    let running = Wishes { image: image.to_owned(), ..wishes.clone() };
    for set in render::children(input.cluster, input.names, &running)? {
        let Some(name) = new.iter().find(|name| is_set(&set, name)) else { continue };
        if let Some(child) = children.iter_mut().find(|child| is_set(child, name)) {
            *child = set;
        }
    }
    Ok(())
}

fn is_set(child: &Value, name: &str) -> bool {
    child["kind"] == "StatefulSet" && child["metadata"]["name"] == name
}
