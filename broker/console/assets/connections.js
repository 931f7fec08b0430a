// The connections of the cluster, and the workers of a queue.

import { read, session } from "./api.js";
import { h, muted, numeric, searchableList } from "./dom.js";
import { duration, visible } from "./format.js";

const HEADS = [["User", "user", "text"], "Credential", "Client name", ["Protocol", "protocol", "text"], ["Address", "address", "text"], ["Broker", "broker", "text"], ["Open for", "age"]];

const seconds = (ms) => (ms < 1_000 ? "0 s" : duration(ms - (ms % 1_000)));

/** A person's name says more than the ID, which is then in the tooltip. */
const credential = (c) => h("bdi", { title: c.person ? visible(c.credential) : false }, visible(c.person || c.credential));

function cells(c, unnamed) {
  return [c.user || h("span", { class: "muted" }, unnamed), credential(c), h("bdi", {}, visible(c.name)),
    [c.protocol, c.tls && " with TLS"], c.address, c.broker, seconds(c.ageMs)];
}

export function connections() {
  return [
    !session.users && muted("These are the connections of your own user. Those of others need a grant on the cluster."),
    searchableList({
      noun: "connections",
      load: (state) => read("connections", state),
      heads: HEADS,
      row: (c) => cells(c, "not signed in"),
      empty: "No client is connected.",
    }),
  ];
}

/** @param {string} name */
export function workers(name) {
  return searchableList({
    title: "Workers",
    noun: "workers",
    load: (state) => read("workers", { name, ...state }),
    heads: [...HEADS, numeric("Last receive")],
    row: (c) => [...cells(c, "another user"), c.idleMs < 1_000 ? "now" : `${seconds(c.idleMs)} ago`],
    none: "No open connection receives from this queue.",
  });
}
