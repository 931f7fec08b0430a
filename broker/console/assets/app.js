// Chooses the page from the path.

import { account, signInForm } from "./account.js";
import { hasToken, read, session, signOut, signOutReason } from "./api.js";
import { connections } from "./connections.js";
import { h, muted, problem } from "./dom.js";
import { exchange, exchanges } from "./exchanges.js";
import { group, groups } from "./groups.js";
import { mirror, mirrors } from "./mirrors.js";
import { overview } from "./overview.js";
import { queue, queues } from "./queues.js";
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
  ["connections", ["Connections", connections]],
  ["mirrors", ["Mirrors", mirrors, mirror]],
  ["users", ["Users", users]],
]);

const unknown = () => muted("There is no such page. Choose a section above.");

async function start() {
  const main = document.getElementById("main");
  try {
    Object.assign(session, await read("session"));
  } catch (error) {
    if (error.status === 401 || error.status === 403) {
      if (hasToken()) return signOut(`You were signed out: ${error.message}.`);
      document.title = "Sign in · Tidemill";
      document.querySelector("nav").replaceChildren();
      main.replaceChildren(h("h1", {}, "Sign in"), signInForm(error.status === 403 ? error.message : signOutReason()));
      return;
    }
    main.replaceChildren(problem(error.message), muted("This page keeps trying."));
    setTimeout(start, RETRY_MS);
    return;
  }
  if (session.cluster) document.querySelector("nav").append(h("a", { href: "/ui/mirrors" }, "Mirrors"));
  if (session.users) document.querySelector("nav").append(h("a", { href: "/ui/users" }, "Users"));
  if (session.user) document.querySelector("header").append(account());
  const [, , kind = "", encoded = ""] = location.pathname.split("/");
  const query = encoded ? `name=${encoded.replaceAll("+", "%2B").replaceAll("&", "%26")}` : location.search;
  const name = new URLSearchParams(query).get("name");
  const [title, list, detail = unknown] = SECTIONS.get(kind) ?? ["Not found", unknown];
  for (const anchor of document.querySelectorAll("nav a")) {
    if (anchor.pathname === `/ui/${kind}`) anchor.setAttribute("aria-current", "page");
  }
  document.title = `${name || title} · Tidemill`;
  main.replaceChildren(h("div", {}, h("h1", {}, name || title), name ? detail(name) : list()));
}

start();
