// Chooses the page from the path.

import { read, session } from "./api.js";
import { h, muted, problem } from "./dom.js";
import { group, groups } from "./groups.js";
import { overview } from "./overview.js";
import { queue, queues } from "./queues.js";
import { topic, topics } from "./topics.js";

const RETRY_MS = 2_000;

/** The title, the list and the detail page of each section. */
const SECTIONS = new Map([
  ["", ["Overview", overview]],
  ["topics", ["Topics", topics, topic]],
  ["groups", ["Consumer groups", groups, group]],
  ["queues", ["Queues", queues, queue]],
]);

const unknown = () => muted("There is no such page. Choose a section above.");

async function start() {
  const main = document.getElementById("main");
  try {
    Object.assign(session, await read("session"));
  } catch (error) {
    main.replaceChildren(problem(error.message), muted("This page keeps trying."));
    setTimeout(start, RETRY_MS);
    return;
  }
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
