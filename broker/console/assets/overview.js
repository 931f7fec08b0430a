// The overview page.

import { read, session } from "./api.js";
import { code, h, live, muted, numeric, problem, section, show, table } from "./dom.js";
import { age, bytes, count, duration, some } from "./format.js";
import { stuckApplications } from "./progress.js";
import { traffic } from "./traffic.js";

/** The cluster's status costs a scan of all ledgers. */
const STATUS_MS = 10_000;
const STATES = { rw: "writable", ro: "read-only" };
/** The meter changes color at 85%, where the alert fires, and at 95%, where a bookie becomes read-only by default. */
const DISK_LEVELS = { optimum: 0, low: 84.5, high: 94.5 };

/** The broker's own list, which `tidemill cluster health` prints too. */
function health({ problems, warnings }) {
  const list = (findings, kind) => findings.length > 0 && h("ul", { class: kind },
    findings.map((f) => h("li", {}, h("strong", {}, `${f.reason}: `), f.message, " ", h("span", { class: "muted" }, "See ", code(f.runbook), "."))));
  const warned = warnings.length > 0 && h("p", { class: "health warning" }, `${problems.length > 0 ? "Also" : "Healthy, with"} ${some(warnings.length, "warning")}:`);
  if (problems.length + warnings.length === 0) {
    return h("p", { class: "health good" }, "Healthy: no part of the cluster keeps failing, every partition has an owner, and every ledger has all its replicas.");
  }
  return h("div", {},
    problems.length > 0 && h("p", { class: "health bad" }, "Needs attention:"), list(problems, "bad"),
    warned, list(warnings, "warning"));
}

/** A bookie's disk use, or the free space in the metadata if the bookie has not reported its `disk`. */
function diskUse(bookie, disk) {
  if (!disk) return h("div", { class: "disk muted" }, `${bytes(bookie.freeBytes)} free at last report`);
  const used = disk.totalBytes - disk.freeBytes;
  const percent = Math.floor((100 * used) / disk.totalBytes);
  const amount = `${bytes(used)} of ${bytes(disk.totalBytes)}`;
  const labels = { "aria-label": `Disk use of ${bookie.name}`, "aria-valuetext": `${percent}%, ${amount}` };
  return h("div", { class: "disk" },
    h("div", {}, h("meter", { max: 100, ...DISK_LEVELS, value: percent, ...labels }), `${percent}%`),
    h("span", { class: "muted" }, amount));
}

function members(cluster, disks) {
  const up = (ok, text) => h("span", { class: ok ? "good" : "bad" }, text);
  const { repair, offload } = cluster;
  const withRole = (role) => cluster.members.filter((m) => m.role === role).sort((a, b) => (a.name > b.name) - (a.name < b.name));
  return h("div", { class: "grid wide" },
    section("Brokers", table(["Name", "State", numeric("Partitions")],
      withRole("broker").map((b) => [b.name, up(b.live, b.live ? "up" : "down"), count(b.load)]))),
    section("Bookies", table(["Name", "State", numeric("Ledgers"), "Disk use"],
      withRole("bookie").map((b) => [b.name, up(b.live && b.state === "rw", b.live ? STATES[b.state] ?? b.state : "down"), count(b.load), diskUse(b, disks[b.id])]))),
    section("Metadata quorum", table(["Address", "Role"],
      cluster.quorum.map((m) => [m.address, up(m.reachable, m.reachable ? m.role : "unreachable")]))),
    section("Repairs", repair?.ledgers > 0
      ? h("p", {}, `${some(repair.ledgers, "ledger")} (${bytes(repair.bytes)}) to repair, ${count(repair.stuck)} stuck.`)
      : muted("Nothing needs repair.")),
    section("Offload", offload
      ? [h("p", {}, code(offload.url || "restored, read-only")), offload.error && problem(offload.error)]
      : muted("No bucket is configured. ", code("--offload"), " keeps old records in object storage.")));
}

function transactions(list) {
  if (list.total === 0) return muted(list.incomplete ? "Some coordinators did not respond." : "No transaction is open.");
  return table(["Transactional id", "State", numeric("Age"), numeric("Timeout"), numeric("Partitions")],
    list.rows.map((t) => [t.id, t.state, age(t.startedMs), duration(t.timeoutMs), count(t.partitions)]));
}

/** The overview of a user that may not describe the cluster. */
function ownAccess() {
  return [
    section("Your grants", session.grants.length > 0
      ? [session.grants.map((grant) => h("p", {}, code(grant))), muted("Topics, Groups and Queues list what these grants cover.")]
      : muted("You have no grants. Ask an administrator for access.")),
    section("Cluster", muted("Health, members, traffic and transactions need the grant ", code("describe:cluster"), ".")),
  ];
}

export function overview() {
  if (!session.cluster) return ownAccess();
  const summary = h("div", {});
  let disks = {};
  function load() {
    // The page does not wait for the bookies. If the request fails, it shows the free space in the metadata.
    read("disks").catch(() => ({})).then((reported) => {
      disks = reported;
      cluster.redraw();
    });
    return read("cluster");
  }
  const cluster = live(load, (data) => {
    if (!data.stuck) {
      show(summary, health(data.health));
      return muted("The members cannot be listed without the metadata quorum.");
    }
    const unknown = data.missing.map(({ name, reason }) => problem(`Broker ${name} does not report its stuck applications: ${reason}.`));
    show(summary, [health(data.health), unknown, stuckApplications(data.stuck)]);
    return members(data, disks);
  }, { everyMs: STATUS_MS, failed: () => summary.replaceChildren(h("p", { class: "health bad" }, "The cluster's health is unknown.")) });
  return [summary, traffic(), cluster, section("Open transactions", live(() => read("transactions"), transactions))];
}
