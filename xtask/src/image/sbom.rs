//! Bills of materials in CycloneDX 1.6: one for each binary, and one for the image.
//!
//! They have no time, and their serial numbers are derived from their contents, so that equal input gives equal bytes.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Context;
use serde_json::{Value, json};

use super::crates::{Crate, Graph, Id};
use super::libraries::{self, Library, Package};
use super::root::{BINARIES, read, stripped};
use super::system::Distribution;
use super::{Build, sha256, version};
use crate::kube::output;
use crate::workspace::Workspace;

/// The licences of the files that the image takes from Debian, by the start of their package's name.
pub(super) const DEBIAN_LICENSES: [(&str, &str); 3] = [
    ("ca-certificates", "MPL-2.0"),
    ("libc6", "LGPL-2.1-or-later"),
    ("libgcc-s1", "GPL-3.0-or-later WITH GCC-exception-3.1"),
];

/// The reference of the operating system.
const SYSTEM: &str = "system";

/// Returns the name and the bill of each binary. The binaries must be built.
pub(crate) fn of_binaries(
    workspace: &Workspace,
    build: Build,
) -> anyhow::Result<Vec<(&'static str, Vec<u8>)>> {
    let (graph, rust) = (Graph::resolve(workspace, build)?, rust_version(workspace)?);
    let bill = |name| {
        let checksum = sha256(&stripped(&build.folder(workspace)?.join(name), build.architecture)?);
        let mut bill = Bill::new(Distribution::of_host()?);
        let binary = bill.add_binary(&graph, &rust, name, &checksum)?;
        bill.add_libraries(&binary, &shared_libraries(workspace, build, name)?)?;
        Ok((name, bill.document(&binary)?))
    };
    BINARIES.into_iter().map(bill).collect()
}

/// Returns the bill of an image with these `binaries`, by name and contents, and with the root `certificates`.
pub(super) fn of_image(
    workspace: &Workspace,
    build: Build,
    binaries: &[(&str, &[u8])],
    certificates: &Package,
) -> anyhow::Result<Vec<u8>> {
    let (graph, rust) = (Graph::resolve(workspace, build)?, rust_version(workspace)?);
    let mut bill = Bill::new(Distribution::of_host()?);
    let image = json!({ "type": "container", "name": "tidemill", "version": version(workspace)? });
    let image = bill.add("image".to_owned(), image);
    for (name, bytes) in binaries {
        let binary = bill.add_binary(&graph, &rust, name, &sha256(bytes))?;
        bill.add_libraries(&binary, &shared_libraries(workspace, build, name)?)?;
        bill.link(&image, binary);
    }
    let certificates = bill.add_package(certificates);
    bill.link(&image, certificates);
    bill.document(&image)
}

fn shared_libraries(workspace: &Workspace, build: Build, binary: &str) -> anyhow::Result<Vec<Library>> {
    libraries::of(&[build.folder(workspace)?.join(binary)], build.architecture)
}

fn rust_version(workspace: &Workspace) -> anyhow::Result<String> {
    let line = output(&mut workspace.program("rustc", &["--version"], "."))?;
    Ok(line.split(' ').nth(1).with_context(|| format!("unexpected output of rustc: {line}"))?.to_owned())
}

/// Components and what each depends on, by their references. A package's reference is its package URL.
struct Bill {
    /// The origin of the system's packages.
    distribution: Distribution,
    components: BTreeMap<String, Value>,
    dependencies: BTreeMap<String, BTreeSet<String>>,
}

impl Bill {
    /// Scanners ignore the packages of a system unless the bill names it.
    fn new(distribution: Distribution) -> Self {
        let system =
            json!({ "type": "operating-system", "name": distribution.id, "version": distribution.version });
        let mut bill = Self { distribution, components: BTreeMap::new(), dependencies: BTreeMap::new() };
        bill.add(SYSTEM.to_owned(), system);
        bill
    }

    /// Adds a component unless it is there already, and returns its reference.
    fn add(&mut self, reference: String, mut component: Value) -> String {
        component["bom-ref"] = json!(reference);
        self.components.entry(reference.clone()).or_insert(component);
        reference
    }

    fn link(&mut self, from: &str, to: String) {
        self.dependencies.entry(from.to_owned()).or_default().insert(to);
    }

    /// Adds a binary with everything that is linked into it.
    fn add_binary(
        &mut self,
        graph: &Graph,
        rust: &str,
        name: &str,
        checksum: &str,
    ) -> anyhow::Result<String> {
        let (id, root) = graph.member(name)?;
        let mut component = crate_component(id, root);
        component["type"] = json!("application");
        component["hashes"] = hashes(checksum);
        let binary = self.add(crate_url(id), component);
        for (id, part) in graph.below(root).into_iter().chain([(id, root)]) {
            let reference = self.add(crate_url(id), crate_component(id, part));
            self.dependencies.entry(reference).or_default().extend(part.dependencies.iter().map(crate_url));
        }
        let standard = library("generic", "rust-std", rust, Some("MIT OR Apache-2.0"));
        let standard = self.add(url("generic", "rust-std", rust), standard);
        self.link(&binary, standard);
        Ok(binary)
    }

    /// Adds the packages of the libraries that `binary` loads, with the checksum of each file.
    fn add_libraries(&mut self, binary: &str, libraries: &[Library]) -> anyhow::Result<()> {
        for library in libraries {
            let package = self.add_package(&library.package);
            let name = library.path.rsplit('/').next().unwrap_or(&library.path);
            let file =
                json!({ "type": "file", "name": name, "hashes": hashes(&sha256(&read(&library.real)?)) });
            let file = self.add(name.to_owned(), file);
            self.link(&package, file);
            self.link(binary, package);
        }
        Ok(())
    }

    /// Vulnerabilities are tracked by source package, which Syft and Grype read from the URL, and Trivy from its own properties.
    fn add_package(
        &mut self,
        Package { name, version, architecture, source, source_version }: &Package,
    ) -> String {
        let license = DEBIAN_LICENSES.iter().find(|(start, _)| name.starts_with(start));
        let Distribution { id, version: release } = &self.distribution;
        let kind = format!("deb/{id}");
        let mut component = library(&kind, name, version, license.map(|(_, license)| *license));
        let qualifiers =
            format!("arch={architecture}&distro={id}-{release}&upstream={source}%40{source_version}");
        let reference = format!("{}?{}", url(&kind, name, version), qualifiers.replace('+', "%2B"));
        component["purl"] = json!(reference);
        component["properties"] = json!([
            { "name": "aquasecurity:trivy:SrcName", "value": source },
            { "name": "aquasecurity:trivy:SrcVersion", "value": source_version },
        ]);
        self.link(SYSTEM, reference.clone());
        self.add(reference, component)
    }

    /// The document that describes the component `subject`.
    fn document(mut self, subject: &str) -> anyhow::Result<Vec<u8>> {
        self.link(subject, SYSTEM.to_owned());
        let subject = self.components.remove(subject).context("the bill lacks its subject")?;
        let dependencies = self.dependencies.iter().map(|(from, to)| json!({ "ref": from, "dependsOn": to }));
        let mut document = json!({
            "bomFormat": "CycloneDX",
            "specVersion": "1.6",
            "version": 1,
            "metadata": { "component": subject },
            "components": self.components.values().collect::<Vec<_>>(),
            "dependencies": dependencies.collect::<Vec<_>>(),
        });
        document["serialNumber"] = json!(serial_number(&serde_json::to_vec(&document)?));
        Ok(serde_json::to_vec_pretty(&document)?)
    }
}

/// A UUID of version 8 (RFC 9562) from the SHA-256 of `contents`.
fn serial_number(contents: &[u8]) -> String {
    let hex = sha256(contents);
    format!("urn:uuid:{}-{}-8{}-8{}-{}", &hex[..8], &hex[8..12], &hex[13..16], &hex[17..20], &hex[20..32])
}

fn crate_component((name, version): &Id, part: &Crate) -> Value {
    let mut component = library("cargo", name, version, Some(&part.license));
    match &part.checksum {
        Some(checksum) => component["hashes"] = hashes(checksum),
        None => component["group"] = json!("tidemill"),
    }
    component
}

fn library(kind: &str, name: &str, version: &str, license: Option<&str>) -> Value {
    let mut component =
        json!({ "type": "library", "name": name, "version": version, "purl": url(kind, name, version) });
    if let Some(license) = license {
        component["licenses"] = json!([{ "expression": license }]);
    }
    component
}

fn crate_url((name, version): &Id) -> String {
    url("cargo", name, version)
}

fn url(kind: &str, name: &str, version: &str) -> String {
    format!("pkg:{kind}/{name}@{version}").replace('+', "%2B")
}

fn hashes(sha256: &str) -> Value {
    json!([{ "alg": "SHA-256", "content": sha256 }])
}

#[cfg(test)]
mod tests {
    use super::*;

    const TREE: &str = "0|server v1.0.0 (/home/someone/server)|Apache-2.0|\n\
                        1|a v2.0.0|MIT / Apache-2.0|\n\
                        2|b v3.0.0+c.1|MIT|\n\
                        1|b v2.0.0|MIT|\n\n\
                        0|tool v1.0.0 (/home/someone/tool)|Apache-2.0|\n\
                        1|a v2.0.0|MIT / Apache-2.0| (*)\n";

    fn bill_of_tool(libraries: &[Library]) -> Value {
        let lock = [("a", "2.0.0"), ("b", "2.0.0"), ("b", "3.0.0+c.1")].map(|(name, version)| {
            format!("[[package]]\nname = {name:?}\nversion = {version:?}\nchecksum = \"{name}{version}\"\n")
        });
        let mut bill = Bill::new(Distribution { id: "debian".to_owned(), version: "12".to_owned() });
        let graph = Graph::parse(TREE, &lock.concat()).unwrap();
        let binary = bill.add_binary(&graph, "1.95.0", "tool", "0f").unwrap();
        bill.add_libraries(&binary, libraries).unwrap();
        serde_json::from_slice(&bill.document(&binary).unwrap()).unwrap()
    }

    fn references(bill: &Value) -> Vec<&str> {
        bill["components"].as_array().unwrap().iter().map(|c| c["bom-ref"].as_str().unwrap()).collect()
    }

    #[test]
    fn a_bill_has_what_its_binary_links_and_nothing_of_the_other_binary() {
        let bill = bill_of_tool(&[]);
        let expected =
            ["pkg:cargo/a@2.0.0", "pkg:cargo/b@3.0.0%2Bc.1", "pkg:generic/rust-std@1.95.0", SYSTEM];
        assert_eq!(references(&bill), expected);
        assert_eq!(bill["components"][0]["licenses"][0]["expression"], "MIT OR Apache-2.0");
        assert_eq!(bill["components"][1]["hashes"], hashes("b3.0.0+c.1"));
        assert_eq!(bill["dependencies"][0], json!({ "ref": expected[0], "dependsOn": [expected[1]] }));
        let subject = &bill["metadata"]["component"];
        assert_eq!((&subject["type"], &subject["hashes"]), (&json!("application"), &hashes("0f")));
        assert!(!bill.to_string().contains("someone"), "{bill}");
    }

    #[test]
    fn a_shared_library_is_listed_with_its_package_and_its_checksum() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let [name, version, architecture, source, source_version] =
            ["libc6", "2.36+1", "amd64", "glibc", "2.36+1"].map(str::to_owned);
        let package = Package { name, version, architecture, source, source_version };
        let library = Library { path: "/lib/libc.so.6".to_owned(), real: file.path().to_owned(), package };
        let bill = bill_of_tool(&[library]);
        let found = references(&bill);
        let url = "pkg:deb/debian/libc6@2.36%2B1?arch=amd64&distro=debian-12&upstream=glibc%402.36%2B1";
        assert_eq!((found[0], found[3]), ("libc.so.6", url));
        assert!(
            bill["dependencies"].as_array().unwrap().contains(&json!({ "ref": SYSTEM, "dependsOn": [url] }))
        );
        let without = bill_of_tool(&[]);
        assert!(bill["serialNumber"] != without["serialNumber"] && without == bill_of_tool(&[]));
        assert_eq!(bill["components"][0]["hashes"], hashes(&sha256(b"")));
        assert_eq!(bill["components"][3]["licenses"][0]["expression"], "LGPL-2.1-or-later");
    }
}
