//! Reads one input, and recognizes its language. A pipe has no extension and can be read only once.

use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use serde_json::Value;
use tidemill_cli_common::error::CliError;
use tidemill_schema::Format;

use super::{imports, set::Set};
use crate::manifest::{self, Manifest, schemas::objects};

/// How schema files are read.
#[derive(Debug, Args)]
pub(super) struct FileArgs {
    /// Directory with the files that the schema imports. No file outside these is read. Repeatable. [default: the
    /// directory of FILE]
    #[arg(long = "import-dir", short = 'I', value_name = "DIR")]
    import_dirs: Vec<PathBuf>,
    /// Schema language. [default: recognized by extension and content]
    #[arg(long = "type", value_enum, value_name = "TYPE")]
    language: Option<Language>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Language {
    Protobuf,
    Avro,
    Json,
}

impl FileArgs {
    pub(super) fn format(&self, file: &File, expected: Option<Format>) -> Format {
        match self.language {
            Some(Language::Protobuf) => Format::Protobuf,
            Some(Language::Avro) => Format::Avro,
            Some(Language::Json) => Format::Json,
            None => file.format(expected),
        }
    }

    pub(super) fn dirs(&self, file: &File) -> Vec<PathBuf> {
        if self.import_dirs.is_empty() {
            file.dir.iter().cloned().collect()
        } else {
            self.import_dirs.clone()
        }
    }

    /// The file's imports, and then the file itself. All are valid.
    pub(super) fn load(&self, file: &File, subject: &str) -> Result<Set, CliError> {
        if file.is_manifest() {
            return Err(CliError::usage(&file.name, "expected a schema file, but this is a manifest")
                .help("use `tidemill apply -f` for manifests"));
        }
        imports::load(file, self.format(file, None), subject, &self.dirs(file))
    }
}

/// A file or pipe.
pub(super) struct File {
    pub(super) name: String,
    /// Its content, without a byte order mark and with LF line ends.
    pub(super) text: String,
    /// Its directory, without symbolic links. A pipe has none.
    pub(super) dir: Option<PathBuf>,
}

impl File {
    pub(super) fn read(path: &Path) -> Result<Self, CliError> {
        let (name, text) = manifest::content(path)?;
        if text.trim().is_empty() {
            return Err(CliError::usage(name, "the input is empty"));
        }
        let parent = std::path::absolute(path).ok().filter(|path| path.is_file());
        let dir = parent.and_then(|path| path.parent()?.canonicalize().ok());
        // Redirected standard input is a regular file, but its neighbours are devices.
        let dir = dir.filter(|_| !path.starts_with("/dev/fd") && path != Path::new("/dev/stdin"));
        Ok(Self { name, text: text.replace("\r\n", "\n").replace('\r', "\n"), dir })
    }

    fn extension(&self) -> String {
        Path::new(&self.name).extension().unwrap_or_default().to_string_lossy().to_ascii_lowercase()
    }

    fn first_json_value(&self) -> Option<Value> {
        serde_json::Deserializer::from_str(&self.text).into_iter().next()?.ok()
    }

    pub(super) fn is_manifest(&self) -> bool {
        match (self.extension().as_str(), self.first_json_value()) {
            ("yaml" | "yml", _) => true,
            ("proto" | "avsc", _) => false,
            (_, Some(value)) => value["apiVersion"].is_string() || value[0]["apiVersion"].is_string(),
            (_, None) => self
                .text
                .lines()
                .any(|line| line.trim_start_matches([' ', '-', '{']).starts_with("apiVersion:")),
        }
    }

    /// `expected` decides a text such as `{"type": "string"}`, which is both Avro and JSON Schema.
    fn format(&self, expected: Option<Format>) -> Format {
        let is_avro = |value: &Value| {
            value.is_array()
                || value.is_string()
                || value["fields"].is_array() && value["type"] != "object"
                || matches!(value["type"].as_str(), Some("record" | "enum" | "fixed" | "map"))
        };
        match (self.extension().as_str(), self.first_json_value()) {
            ("proto", _) => Format::Protobuf,
            ("avsc", _) => Format::Avro,
            (_, Some(value)) if is_avro(&value) => Format::Avro,
            (_, Some(value)) if expected == Some(Format::Avro) && value["type"] != "object" => Format::Avro,
            ("json", _) | (_, Some(_)) => Format::Json,
            _ if self.text.trim_start().starts_with('{') => Format::Json,
            _ => Format::Protobuf,
        }
    }
}

/// One version of what is checked.
pub(super) enum Input {
    Schema(File),
    /// Only the Schema objects.
    Manifests(Vec<Manifest>),
}

impl Input {
    pub(super) fn read(paths: &[PathBuf]) -> Result<Self, CliError> {
        let mut found = Vec::new();
        for path in paths {
            if path.is_dir() {
                found.extend(objects::in_directory(path)?);
                continue;
            }
            let file = File::read(path)?;
            if file.is_manifest() {
                found.extend(objects::in_text(&file.name, &file.text)?);
            } else if paths.len() == 1 {
                return Ok(Self::Schema(file));
            } else {
                return Err(CliError::usage(file.name, "only one schema file can be checked at a time")
                    .help("put --against before each earlier version"));
            }
        }
        objects::check_unique(&found)?;
        Ok(Self::Manifests(found))
    }
}
