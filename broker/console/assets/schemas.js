// The pages of the schema registry.

import { read } from "./api.js";
import { code, facts, h, href, live, muted, numeric, ownership, pager, remembered, searchableList, section, table } from "./dom.js";
import { count, indented, visible } from "./format.js";

/** Each refresh reads the quorum. */
const SCHEMAS_MS = 10_000;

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
    row: (s) => [[subjectLink(s.name), s.deleted && h("span", { class: "muted" }, " (deleted)")], s.type, s.version, s.id, s.compatibility, s.owner && code(s.owner)],
    empty: ["There are no schemas yet. Serializers register them, and so does ", code("tidemill schema register"), "."],
  });
}

function definition(v) {
  const reference = (r) => [code(visible(r.name)), subjectLink(r.subject, r.version), r.version];
  return [
    section(`Version ${v.version}`,
      v.state !== "active" && muted(`This version is ${v.state}. Its records can still be decoded.`),
      h("pre", { class: "definition", tabindex: "0" }, visible(indented(v.definition))),
      v.metadata !== "" && [h("h3", {}, "Metadata"), h("pre", {}, visible(indented(v.metadata)))]),
    v.references.length > 0 && section("References", table(["Name", "Subject", numeric("Version")], v.references.map(reference))),
  ];
}

/** @param {string} name */
export function subject(name) {
  const state = { page: 0, version: remembered("version") };
  const row = (current) => (v) => [subjectLink(name, v.version, `Version ${v.version}`), v.version === current ? "current" : v.state, v.id];
  const details = live(() => read("subject", { name, ...state }), (s) => [
    ownership(s.owner),
    h("section", {}, facts([["Type", s.shown.type], ["Id", s.shown.id], ["Versions", count(s.total)], ["Compatibility", s.compatibility], ["Mode", s.mode]])),
    definition(s.shown),
    section("Versions", table(["Version", "State", numeric("Id")], s.rows.map(row(s.version))), pager(state, s.total, details.refresh)),
  ], { everyMs: SCHEMAS_MS });
  return details;
}

/** The schema settings of a topic's keys and values. */
export function topicSchemas(schemas) {
  const row = (s) => [s.part, subjectLink(s.subject), s.validation, s.framing, s.message && code(s.message)];
  return schemas.length > 0 && section("Schemas", table(["Part", "Subject", "Validation", "Framing", "Message"], schemas.map(row)));
}
