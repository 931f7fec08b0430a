//! Generates the tables in `docs/reference/settings.md`, and checks that the committed page is current.

use std::{fs, path::Path};

use tidemill_types::setting::Setting;

const REGENERATE: &str = "UPDATE_REFERENCE=1 cargo test -p tidemill-cli-admin reference";
const END: &str = "<!-- End of the generated table. -->";

fn row(setting: &Setting, deletes: Option<&str>) -> String {
    let flag = setting.flag.map(|flag| format!("`--{}`", flag.name));
    let names: Vec<String> =
        flag.into_iter().chain(setting.field.map(|field| format!("`{field}`"))).collect();
    let guide = setting.guide.map(|page| format!(" [More]({page})")).unwrap_or_default();
    let Setting { key, default, description, .. } = setting;
    format!(
        "| `{key}` | {} | {default} | {description}{guide} | {} |",
        names.join(", "),
        deletes.unwrap_or_default()
    )
}

/// `page` with `table` between the comments for `name`.
fn with_table(page: &str, name: &str, table: &str) -> String {
    let start = format!("<!-- The table of {name} is generated from the code. To update: {REGENERATE} -->");
    let (before, rest) = page.split_once(&start).unwrap();
    let (_, after) = rest.split_once(END).unwrap();
    format!("{before}{start}\n\n{table}\n{END}{after}")
}

#[test]
fn the_page_matches_the_tables() {
    let head = "| Key | Flag, field | Default | Meaning | Changes that delete |";
    let mut topics = format!("{head} Mirrored |\n| --- | --- | --- | --- | --- | --- |\n");
    for one in tidemill_topic_config::TABLE {
        let mirrored = if one.setting.is_mirrored { "yes" } else { "no" };
        topics += &format!("{} {mirrored} |\n", row(&one.setting, one.deletes.change()));
    }
    let mut queues = format!("{head}\n| --- | --- | --- | --- | --- |\n");
    for one in tidemill_queue::TABLE {
        queues += &format!("{}\n", row(&one.setting, one.deletes.change()));
    }
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/settings.md");
    let page =
        with_table(&with_table(&fs::read_to_string(&path).unwrap(), "topics", &topics), "queues", &queues);
    if std::env::var_os("UPDATE_REFERENCE").is_some() {
        fs::write(&path, &page).unwrap();
    }
    assert!(
        fs::read_to_string(&path).unwrap() == page,
        "docs/reference/settings.md is out of date; run: {REGENERATE}"
    );
}
