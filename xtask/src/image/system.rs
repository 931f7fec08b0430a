//! What the image says about the files that it takes from the system that builds it: the records by which scanners recognise
//! their packages, their licences, and the offer of their source.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::fs;
use std::path::Path;

use anyhow::Context;

use super::libraries::Package;
use super::root::{Entry, read};

const OS_RELEASE: &str = "etc/os-release";
const DEBIAN_VERSION: &str = "etc/debian_version";
/// Debian's copyright files refer to the texts in this folder instead of repeating them.
const COMMON_LICENSES: &str = "/usr/share/common-licenses/";

const OFFER: &str = "Source code of the system's files in this image

The image contains unmodified files of the packages below. Their licences are in /usr/share/doc/PACKAGE/copyright and
/usr/share/common-licenses. Tidemill's binaries load the libraries dynamically, so you can replace them with your own builds.

On the named system, `apt-get source SOURCE=VERSION` downloads a package's complete source code. Debian keeps earlier versions
at https://snapshot.debian.org/package/SOURCE/VERSION/.

For at least three years after they last distribute this image, Tidemill's maintainers will also give anybody a copy of that source
code, for no more than the cost of delivering it. Ask through the site that hosts Tidemill's repository, and name the image's version.
";

/// A release of Debian or of a derivative.
pub(super) struct Distribution {
    /// Such as `debian`.
    pub(super) id: String,
    /// Such as `12`.
    pub(super) version: String,
}

impl Distribution {
    /// The one that this machine runs.
    pub(super) fn of_host() -> anyhow::Result<Self> {
        let path = Path::new("/").join(OS_RELEASE);
        Self::parse(&fs::read_to_string(&path).with_context(|| path.display().to_string())?)
    }

    /// Debian's testing and unstable releases have only a code name.
    fn parse(os_release: &str) -> anyhow::Result<Self> {
        let field = |key: &str| {
            let value = os_release.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('='));
            value
                .map(|value| value.trim_matches('"').to_owned())
                .with_context(|| format!("/{OS_RELEASE} has no {key}"))
        };
        Ok(Self { id: field("ID")?, version: field("VERSION_ID").or_else(|_| field("VERSION_CODENAME"))? })
    }
}

/// The files that describe these packages.
pub(super) fn entries(packages: &BTreeSet<Package>) -> anyhow::Result<Vec<Entry>> {
    let Distribution { id, version } = Distribution::of_host()?;
    let mut copied = BTreeSet::from([OS_RELEASE, DEBIAN_VERSION].map(str::to_owned));
    let (mut status, mut offer) = (String::new(), format!("{OFFER}\nSystem: {id} {version}\n"));
    for Package { name, version, architecture, source, source_version } in packages {
        let copyright = format!("usr/share/doc/{name}/copyright");
        let text = read(&Path::new("/").join(&copyright))?;
        copied.extend(common_licenses(&String::from_utf8_lossy(&text)));
        copied.insert(copyright);
        writeln!(
            status,
            "Package: {name}\nStatus: install ok installed\nArchitecture: {architecture}\n\
             Source: {source} ({source_version})\nVersion: {version}\n"
        )?;
        writeln!(offer, "{name} {version}: source {source}={source_version}")?;
    }
    let mut entries = vec![
        Entry::file("var/lib/dpkg/status", status.into_bytes()),
        Entry::file("usr/share/doc/tidemill/SOURCES.txt", offer.into_bytes()),
    ];
    for path in copied {
        entries.push(Entry::file(&path, read(&Path::new("/").join(&path))?));
    }
    Ok(entries)
}

/// The paths in the image of the common licences that a copyright file refers to.
fn common_licenses(copyright: &str) -> Vec<String> {
    let path = |rest: &str| {
        let name: String =
            rest.chars().take_while(|c| c.is_ascii_alphanumeric() || ".-".contains(*c)).collect();
        let name = name.trim_end_matches('.');
        (!name.is_empty()).then(|| format!("{}{name}", COMMON_LICENSES.trim_start_matches('/')))
    };
    copyright.split(COMMON_LICENSES).skip(1).filter_map(path).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reference_to_a_common_licence_ends_before_its_punctuation() {
        let copyright = "see `/usr/share/common-licenses/LGPL-2.1', and /usr/share/common-licenses/GPL.\n/usr/share/common-licenses/ has more";
        assert_eq!(
            common_licenses(copyright),
            ["usr/share/common-licenses/LGPL-2.1", "usr/share/common-licenses/GPL"]
        );
    }

    #[test]
    fn a_distribution_needs_an_id_and_a_version() {
        let found = Distribution::parse("ID_LIKE=debian\nVERSION_ID=\"24.04\"\nID=ubuntu\n").unwrap();
        assert_eq!((found.id.as_str(), found.version.as_str()), ("ubuntu", "24.04"));
        assert_eq!(Distribution::parse("ID=debian\nVERSION_CODENAME=forky\n").unwrap().version, "forky");
        assert!(Distribution::parse("ID=debian\n").is_err());
    }
}
