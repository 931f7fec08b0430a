//! The page of `tidemill --help`: the commands by task, and the global options.

use clap::{Arg, Command};

/// Every command that the help shows, under the heading of its task.
pub(super) const TASKS: [(&str, &[&str]); 8] = [
    ("Get started", &["up", "context", "completion", "version"]),
    ("Topics", &["topic", "produce", "consume", "group", "schema", "copy", "transaction"]),
    ("Queues", &["queue", "exchange", "policy", "vhost"]),
    ("Manifests", &["plan", "apply", "diff", "get", "delete"]),
    ("Users and limits", &["user", "tenant", "auth"]),
    ("Monitor", &["cluster", "top", "stats"]),
    ("Operate", &["mirror", "offload", "admin"]),
    ("Run one server", &["meta", "bookie", "broker"]),
];

/// Lists the commands by task, and leaves the global options out of the help of every command.
pub(super) fn arrange(root: Command) -> Command {
    // clap passes a global option on to the commands that do not have it already.
    let globals: Vec<Arg> =
        root.get_arguments().filter(|arg| arg.is_global_set()).map(|arg| arg.clone().hide(true)).collect();
    let template = template(&root);
    root.help_template(template).mut_subcommands(|command| {
        let is_new = |global: &&Arg| command.get_arguments().all(|own| own.get_id() != global.get_id());
        let hidden: Vec<Arg> = globals.iter().filter(is_new).cloned().collect();
        command.args(hidden)
    })
}

fn template(root: &Command) -> String {
    let (header, literal) = (root.get_styles().get_header(), root.get_styles().get_literal());
    let mut page = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (task, names) in TASKS {
        page += &format!("\n{header}{task}:{header:#}\n");
        for command in names.iter().filter_map(|name| root.find_subcommand(name)) {
            let about = command.get_about().map(ToString::to_string).unwrap_or_default();
            let summary = about.split(". ").next().unwrap_or_default();
            page += &format!("  {literal}{:<11}{literal:#}  {summary}\n", command.get_name());
        }
    }
    page + &format!("\n{header}Global options:{header:#}\n{{options}}{{after-help}}")
}
