// Chooses the page from the path.

import { account, proxyRefusal, signInForm, userChoice } from "./account.js";
import { declaredName, hasToken, read, root, session, signOut, signOutReason } from "./api.js";
import { connections } from "./connections.js";
import { code, h, href, muted, problem, shownName } from "./dom.js";
import { exchange, exchanges } from "./exchanges.js";
import { group, groups } from "./groups.js";
import { mirror, mirrors } from "./mirrors.js";
import { overview } from "./overview.js";
import { policies } from "./policies.js";
import { queue, queues } from "./queues.js";
import { subject, subjects } from "./schemas.js";
import { tenant, tenants } from "./tenants.js";
import { topic, topics } from "./topics.js";
import { users } from "./users.js";

const RETRY_MS = 2_000;

/** The title, the list and the detail page of each section. */
const SECTIONS = new Map([
  ["", ["Overview", overview]],
  ["topics", ["Topics", topics, topic]],
  ["groups", ["Consumer groups", groups, group]],
  ["queues", ["Queues", queues, queue]],
  ["exchanges", ["Exchanges", exchanges, exchange]],
  ["policies", ["Policies", policies]],
  ["schemas", ["Schemas", subjects, subject]],
  ["connections", ["Connections", connections]],
  ["mirrors", ["Mirrors", mirrors, mirror]],
  ["tenants", ["Tenants", tenants, tenant]],
  ["users", ["Users", users]],
]);

const unknown = () => muted("There is no such page. Choose a section above.");

/** The page of a queue or an exchange, if `name` is its declared name or that of the queue's group. Otherwise null. */
async function properPage(kind, name) {
  if (!["queues", "exchanges", "groups"].includes(kind)) return null;
  // After an error, the page is shown under the given name, and reports the error of its own request.
  const { stored } = await read("resolve", { kind, name }).catch(() => ({}));
  if (kind === "groups") return stored === name ? href("queues", name) : null;
  return stored && stored !== name ? href(kind, stored) : null;
}

async function start() {
  const main = document.getElementById("main");
  try {
    Object.assign(session, await read("session"));
  } catch (error) {
    if (error.status === 401 || error.status === 403) {
      const hasChoice = Boolean(error.details?.users);
      if (hasToken() && !hasChoice) return signOut(`You were signed out: ${error.message}.`);
      const title = hasChoice ? "Choose a user" : error.hasToken ? "No access" : "Sign in";
      const refusal = () => (error.hasToken ? proxyRefusal(error.message) : signInForm(error.status === 403 ? error.message : signOutReason()));
      document.title = `${title} · Tidemill`;
      document.querySelector("nav").replaceChildren();
      main.replaceChildren(h("h1", {}, title), hasChoice ? userChoice(error.details) : refusal());
      return;
    }
    main.replaceChildren(problem(error.message), muted("This page keeps trying."));
    setTimeout(start, RETRY_MS);
    return;
  }
  if (session.cluster) document.querySelector("nav").append(h("a", { href: `${root}mirrors` }, "Mirrors"), h("a", { href: `${root}tenants` }, "Tenants"));
  if (session.users) document.querySelector("nav").append(h("a", { href: `${root}users` }, "Users"));
  if (session.user) document.querySelector("header").append(account());
  const [kind, encoded = ""] = location.pathname.slice(root.length).split("/");
  const query = encoded ? `name=${encoded.replaceAll("+", "%2B").replaceAll("&", "%26")}` : location.search;
  const name = new URLSearchParams(query).get("name");
  const other = name && await properPage(kind, name);
  if (other) return location.replace(other);
  const [title, list, detail = unknown] = SECTIONS.get(kind) ?? ["Not found", unknown];
  for (const anchor of document.querySelectorAll("nav a")) {
    if (anchor.pathname === root + kind) anchor.setAttribute("aria-current", "page");
  }
  const declared = declaredName(kind, name);
  document.title = `${declared?.name ?? (name || title)} · Tidemill`;
  main.replaceChildren(h("div", {}, h("h1", {}, name ? shownName(kind, name) : title),
    declared && muted("Grants and commands use its stored name, ", code(name), "."), name ? detail(name) : list()));
}

start();
