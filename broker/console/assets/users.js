// The list of users.

import { read } from "./api.js";
import { code, h, searchableList } from "./dom.js";
import { bytes, count, some } from "./format.js";

/** Each refresh reads all users from the quorum. */
const USERS_MS = 10_000;

function lines(items) {
  const present = items.filter(Boolean);
  return present.length > 0 ? present.map((item) => h("div", {}, item)) : h("span", { class: "muted" }, "none");
}

export function users() {
  return searchableList({
    noun: "users",
    load: (state) => read("users", state),
    everyMs: USERS_MS,
    heads: ["Name", "Identities", "Grants", "Quotas per broker", "Owner"],
    row: (u) => [
      u.name,
      lines([u.hasToken && "generated token", u.hasPassword && "password", ...u.identities]),
      lines(u.grants.map(code)),
      lines([
        u.bytesIn > 0 && `${bytes(u.bytesIn)}/s in`,
        u.bytesOut > 0 && `${bytes(u.bytesOut)}/s out`,
        u.requests > 0 && `${count(u.requests)} requests/s`,
        u.connections > 0 && some(u.connections, "connection"),
      ]),
      lines([u.owner && code(u.owner)]),
    ],
    empty: ["There are no users yet. Create one with ", code("tidemill user create NAME --allow read:topic:orders"), "."],
  });
}
