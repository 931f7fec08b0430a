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
      lines([u.credentialId && "generated token", u.passwordId && "password", ...u.identities]),
      lines([...u.grants, ...u.rabbitmqPermissions].map(code)),
      lines([
        u.quotas.bytesInPerSecond > 0 && `${bytes(u.quotas.bytesInPerSecond)}/s in`,
        u.quotas.bytesOutPerSecond > 0 && `${bytes(u.quotas.bytesOutPerSecond)}/s out`,
        u.quotas.requestsPerSecond > 0 && `${count(u.quotas.requestsPerSecond)} requests/s`,
        u.quotas.connections > 0 && some(u.quotas.connections, "connection"),
      ]),
      lines([u.claim && code(u.claim.owner)]),
    ],
    empty: ["There are no users yet. Create one with ", code("tidemill user create NAME --allow read:topic:orders"), "."],
  });
}
