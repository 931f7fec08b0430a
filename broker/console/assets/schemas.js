// The pages of the schema registry.

import { read } from "./api.js";
import { diff } from "./diff.js";
import { code, facts, h, href, live, muted, numeric, ownership, pager, remembered, rememberedPage, searchableList, section, table } from "./dom.js";
import { count, indented, visible } from "./format.js";

/** Each refresh reads the quorum. */
const SCHEMAS_MS = 10_000;
const TYPES = { SCHEMA_TYPE_AVRO: "Avro", SCHEMA_TYPE_PROTOBUF: "Protobuf", SCHEMA_TYPE_JSON: "JSON Schema" };

/** A level or a mode as manifests spell it, such as `ReadWrite` for `SUBJECT_MODE_READ_WRITE`. @param {string} value */
const setting = (value) => value.split("_").slice(2).map((word) => word[0] + word.slice(1).toLowerCase()).join("");

/** A link to a subject, or to one of its versions. @param {string} name @param {number} [version] */
export function subjectLink(name, version, text = h("bdi", {}, visible(name))) {
  const path = href("schemas", name);
  return h("a", { href: version ? `${path}${path.includes("?") ? "&" : "?"}version=${version}` : path }, text);
}

export function subjects() {
  return searchableList({
    noun: "subjects",
    load: (state) => read("subjects", state),
    everyMs: SCHEMAS_MS,
    heads: ["Subject", "Type", numeric("Current version"), numeric("Id"), "Compatibility", "Managed by"],
    row: (s) => [[subjectLink(s.name), s.versions === 0 && h("span", { class: "muted" }, " (deleted)")],
      TYPES[s.type], s.currentVersion || null, s.id || null, setting(s.compatibility), s.claim && code(s.claim.owner)],
    empty: ["There are no schemas yet. Serializers register them, and so does ", code("tidemill schema register"), "."],
  });
}

function definition(v) {
  const reference = (r) => [code(visible(r.name)), subjectLink(r.subject, r.version), r.version];
  return [
    section(`Version ${v.version}`,
      v.state !== "active" && muted(`This version is ${v.state}. Its records can still be decoded.`),
      h("pre", { class: "definition", tabindex: "0" }, visible(indented(v.definition.text))),
      v.metadata !== "" && [h("h3", {}, "Metadata"), h("pre", {}, visible(indented(v.metadata)))]),
    v.definition.references.length > 0 && section("References", table(["Name", "Subject", numeric("Version")], v.definition.references.map(reference))),
  ];
}

/** What has changed from the older of two versions to the newer one. */
function comparison(...versions) {
  const [older, newer] = versions.toSorted((a, b) => a.version - b.version);
  const changes = [
    ["Type", (v) => TYPES[v.definition.type]],
    ["Definition", (v) => indented(v.definition.text)],
    ["References", (v) => v.definition.references.map((r) => `${r.name}: subject ${r.subject}, version ${r.version}`).join("\n")],
    ["Metadata", (v) => indented(v.metadata)],
  ].map(([title, text]) => [title, diff(text(older), text(newer))]).filter(([, lines]) => lines);
  return section(`Changes from version ${older.version} to ${newer.version}`,
    changes.length > 0 ? changes.map(([title, lines]) => [h("h3", {}, title), lines]) : muted("The two versions do not differ."));
}

function compareLink(name, shown, other) {
  const anchor = subjectLink(name, shown, `Compare with version ${shown}`);
  anchor.search += `&compare=${other}`;
  return anchor;
}

/** @param {string} name */
export function subject(name) {
  const [state, compared] = [{ page: rememberedPage(), version: remembered("version") }, remembered("compare")];
  const row = (s) => (v) => [subjectLink(name, v.version, `Version ${v.version}`), v.version === s.currentVersion ? "current" : v.state, v.id,
    v.version !== s.shown.version && compareLink(name, s.shown.version, v.version)];
  const load = () => Promise.all([read("subject", { name, ...state }), compared && read("subject", { name, version: compared })]);
  const details = live(load, ([s, other]) => [
    ownership(s.claim?.owner),
    h("section", {}, facts([["Type", TYPES[s.shown.definition.type]], ["Id", s.shown.id], ["Versions", count(s.total)],
      ["Compatibility", setting(s.compatibility)], ["Mode", setting(s.mode)]])),
    other && comparison(s.shown, other.shown),
    definition(s.shown),
    section("Versions", table(["Version", "State", numeric("Id"), "Changes"], s.rows.map(row(s))), pager(state, s.total, details.refresh)),
  ], { everyMs: SCHEMAS_MS });
  return details;
}

/** The schema settings of a topic's keys and values. */
export function topicSchemas(schemas) {
  const row = (s) => [s.part, s.several ? code(s.subject) : subjectLink(s.subject), s.validation, s.framing, s.message && code(s.message)];
  return schemas.length > 0 && section("Schemas", table(["Part", "Subject", "Validation", "Framing", "Message"], schemas.map(row)));
}
