// The console in headless Chromium, against a real cluster. With CONSOLE_SCREENSHOTS=1, screenshots go to the working directory.
// With CONSOLE_PICTURE set to an absolute path, it also runs traffic for a few minutes and saves a picture there.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { X509Certificate, createHash } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { createServer, request } from "node:http";
import { connect as connectHttp2 } from "node:http2";
import { createConnection } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as delay } from "node:timers/promises";
import { connect } from "node:tls";
import { after, before, test } from "node:test";

import { chromium } from "playwright-core";

const BINARY = process.env.TIDEMILL_BIN;
const LIMIT_MS = 120_000;
const HOSTILE = `<img src=x onerror="document.title='owned'">`;
const folder = mkdtempSync(join(tmpdir(), "tidemill-console-"));
const [processes, violations] = [[], []];
let browser, page, cluster;
// Declares a test that CONSOLE_MAIN_ONLY=1 leaves out. The others must not rely on what it creates.
const further = process.env.CONSOLE_MAIN_ONLY ? test.skip : test;

function start(...args) {
  const child = spawn(BINARY, args, { stdio: ["ignore", "ignore", "pipe"] });
  processes.push([child, once(child, "exit")]);
  return child;
}

async function up(name, ...flags) {
  const off = ["kafka", "sqs", "amqp", "schema-registry"].filter((front) => !flags.some((flag) => flag.startsWith(`--${front}=`))).map((front) => `--${front}=off`);
  const child = start("up", `--data-dir=${join(folder, name)}`, "--listen=127.0.0.1:0", "--http=127.0.0.1:0", ...off, ...flags);
  let server, kafka, amqp, management, registry;
  for await (const line of createInterface(child.stderr)) {
    server ??= line.match(/serves on (\S+)/)?.[1];
    kafka ??= line.match(/^Kafka bootstrap server: (\S+)/)?.[1];
    amqp ??= line.match(/^AMQP URL: amqp:\/\/(\S+)/)?.[1];
    management ??= line.match(/^RabbitMQ management API: (\S+)/)?.[1];
    registry ??= line.match(/^schema registry: (\S+)/)?.[1];
    const url = line.match(/^console: (\S+)/)?.[1];
    if (url) {
      child.stderr.resume();
      return { server, kafka, amqp, management, registry, url, child };
    }
  }
  throw new Error("tidemill up exited");
}

const cli = (args, input = "") => execFileSync(BINARY, [`--server=${cluster.server}`, "-q", ...args], { input, encoding: "utf8" });
const see = (text) => page.getByText(text).first().waitFor();
const click = (role, name, within = page) => within.getByRole(role, { name, exact: true }).first().click();
const confirm = (name) => click("button", name, page.getByRole("dialog"));
const meter = (bookie) => page.getByRole("meter", { name: `Disk use of ${bookie}` });
const bookieRow = (bookie) => page.getByRole("row").filter({ hasText: bookie });
const screenshot = (name, options) => process.env.CONSOLE_SCREENSHOTS && page.screenshot({ path: `${name}.png`, ...options });
const buttons = () => page.locator("main").getByRole("button").and(page.locator(":not(.sort)")).allTextContents();

async function launch(...flags) {
  const executablePath = execFileSync("sh", ["-c", "command -v chromium"], { encoding: "utf8" }).trim();
  browser = await chromium.launch({ executablePath, args: ["--disable-gpu", "--disable-quic", ...flags], timeout: LIMIT_MS });
  page = await browser.newPage({ viewport: { width: 1200, height: 760 }, timezoneId: "Asia/Tokyo" });
  page.setDefaultTimeout(LIMIT_MS);
  page.on("pageerror", (error) => violations.push(error.message));
  page.on("console", (message) => /Content Security|Trusted/.test(message.text()) && violations.push(message.text()));
  page.on("request", (request) => /^(blob:)?https?:\/\/127\.0\.0\.1:/.test(request.url()) || violations.push(request.url()));
}

before(async () => {
  cluster = await up("data", "--brokers=2", "--kafka=127.0.0.1:0", "--amqp=127.0.0.1:0", "--amqp-management=127.0.0.1:0", "--schema-registry=127.0.0.1:0");
  await launch();
});

after(async () => {
  await browser?.close();
  for (const [child, exited] of processes.reverse()) {
    child.kill();
    await exited;
  }
  rmSync(folder, { recursive: true });
});

test("empty pages and errors say what to do", async () => {
  await page.goto(cluster.url);
  await see(/^Healthy[:,]/);
  await click("link", "Topics");
  await see("tidemill topic create orders");
  await click("link", "Queues");
  await see("tidemill queue create jobs");
  await click("link", "Policies");
  await see("There are no policies yet.");
  await click("link", "Schemas");
  await see("There are no schemas yet.");
  await click("link", "Mirrors");
  await see("tidemill up --mirror-from");
  await page.goto(`${cluster.url}topics/missing`);
  await see("does not exist");
});

test("a page whose script did not arrive says what to do", async () => {
  await page.route("**/assets/topics.js", (route) => route.abort());
  await page.goto(`${cluster.url}topics`);
  await see("reload it");
  await page.unrouteAll({ behavior: "wait" });
  await page.reload();
  await page.getByRole("heading", { name: "Topics" }).waitFor();
  assert.equal(await page.getByText("reload it").count(), 0);
});

test("a backlog leads to a dead letter, its error, and a redrive", async () => {
  cli(["queue", "create", "jobs", "--max-deliveries=2", "--dead-letter=jobs-dead"]);
  cli(["queue", "send", "jobs", '{"image":"broken.png"}']);
  const script = 'grep -q broken && { echo "cannot decode <b>broken.png</b>" >&2; exit 1; }; true';
  cli(["queue", "work", "jobs", "--until-empty", "--", "sh", "-c", script]);
  await page.goto(`${cluster.url}queues`);
  const row = page.getByRole("row").filter({ has: page.getByRole("link", { name: "jobs", exact: true }) });
  await row.waitFor();
  // The trend covers only the last few samples, so the backlog has to grow until the page has shown it.
  let growing = false;
  for (let round = 0; round < 24 && !growing; round++) {
    cli(["queue", "send", "jobs"], "a.png\n".repeat(4));
    growing = await row.getByText("growing").waitFor({ timeout: 5_000 }).then(() => true, () => false);
  }
  assert.ok(growing, "the backlog is not shown as growing");
  await click("link", "jobs");
  await click("link", "jobs-dead");
  await page.getByText("Dead-lettered").waitFor();
  await page.locator("summary", { hasText: "broken.png" }).click();
  await see("cannot decode <b>broken.png</b>");
  await screenshot("dead-letter");
  await click("button", "Redrive all");
  await confirm("Redrive all");
  await see("1 message moved back.");
  await see("The queue is empty.");
  assert.match(cli(["queue", "receive", "jobs", "--max=100", "-o", "value"]), /broken\.png/);
});

test("dead letters are paged through, and selected ones are redriven or deleted", async () => {
  const lines = (text) => text.trim().split("\n");
  const peek = (queue, form) => lines(cli(["queue", "peek", queue, "--all", "-o", form]));
  cli(["queue", "create", "mail", "--lease=1h", "--dead-letter=mail-dead"]);
  cli(["queue", "send", "mail"], Array.from({ length: 53 }, (_, i) => `letter-${i}\n`).join(""));
  for (let left = 53; left > 0;) {
    const receipts = cli(["queue", "receive", "mail", "--max=53", "--wait=60s", "-o", "receipt"]).match(/\w+/g);
    cli(["queue", "reject", "mail", ...receipts, "--error=no such address"]);
    left -= receipts.length;
  }
  await page.goto(`${cluster.url}queues/mail-dead`);
  await click("button", "Next");
  await see("letter-52");
  const [positions, bodies] = [peek("mail-dead", "position"), peek("mail-dead", "value")];
  const box = (index) => page.getByRole("checkbox", { name: `Select message ${positions[index]}`, exact: true });
  assert.equal(await page.getByRole("checkbox").count(), 3);
  await page.locator("summary", { hasText: bodies[50] }).click();
  await click("button", "Whole record");
  await page.reload();
  await page.getByRole("dialog").getByText(bodies[50]).first().waitFor();
  await confirm("Close");
  await see("Page 2");
  await page.locator("details[open]", { hasText: bodies[50] }).waitFor();
  await box(50).check();
  await click("button", "Redrive selected");
  await confirm("Redrive");
  await see("1 message moved.");
  await box(50).waitFor({ state: "detached" });
  await click("button", "Select page");
  await see("2 messages selected");
  await screenshot("selection");
  await click("button", "Delete selected");
  await confirm("Delete");
  await see("2 messages deleted.");
  await click("button", "Previous");
  await box(0).waitFor();
  assert.deepEqual([peek("mail", "value"), peek("mail-dead", "value")], [[bodies[50]], bodies.slice(0, 50)]);
  assert.match(cli(["queue", "delete-messages", "mail-dead", positions[0]]), /1 message deleted/);
  assert.match(cli(["queue", "redrive", "mail-dead", `--message=${positions[1]}`]), /1 message moved/);
  assert.throws(() => cli(["queue", "delete-messages", "mail-dead", positions[0]]), /it is not in the queue/);
});

const isInView = (locator) => locator.evaluate((element) => {
  const { top, bottom } = element.getBoundingClientRect();
  return top >= 0 && bottom <= innerHeight && scrollY > 0;
});

test("a redrive names the queue that is full or gone, and each result is in view", async () => {
  const failure = (text) => page.getByRole("dialog").getByRole("alert").filter({ hasText: text });
  cli(["queue", "alter", "mail", "--max-length=2"]);
  await page.goto(`${cluster.url}queues/mail-dead`);
  await click("button", "Redrive all");
  await confirm("Redrive all");
  const full = failure('0 messages moved back. Still here: 48 messages. Queue "mail" is full: its length limit is 2.');
  assert.ok(await isInView(full));
  await screenshot("redrive-refused");
  cli(["queue", "delete", "mail", "--yes"]);
  await confirm("Redrive all");
  await failure('Queue "mail" does not exist.').waitFor();
  await confirm("Cancel");
  await page.getByRole("checkbox").first().check();
  await click("button", "Redrive selected");
  await confirm("Redrive");
  await failure(/^0 messages moved.*Queue "mail" does not exist/).waitFor();
  await confirm("Cancel");
  await page.getByRole("checkbox").first().check();
  await click("button", "Delete selected");
  await confirm("Delete");
  assert.ok(await isInView(page.getByText("1 message deleted.")));
  await screenshot("result");
});

test("a deleted object shows its error once, and offers no action until it exists again", async () => {
  async function seeOnlyError() {
    await page.locator("main h2").first().waitFor({ state: "detached" });
    await page.getByRole("alert").first().waitFor();
    assert.match(await page.locator("main").innerText(), /^brief\n+[^\n]*\(UNKNOWN_\w+\)\. Choose a section above to see what exists\.$/);
    assert.deepEqual(await buttons(), []);
  }
  cli(["queue", "create", "brief", "--partitions=1"]);
  await page.goto(`${cluster.url}queues/brief`);
  await click("button", "Purge");
  cli(["queue", "delete", "brief", "--yes"]);
  await seeOnlyError();
  await page.getByRole("dialog").waitFor({ state: "detached" });
  for (const kind of ["groups", "exchanges", "topics"]) {
    await page.goto(`${cluster.url}${kind}/brief`);
    await seeOnlyError();
  }
  cli(["topic", "create", "brief", "--partitions=1"]);
  await page.getByRole("button", { name: "Send a test record" }).waitFor();
  await see("Showing 0 records");
});

test("an open record survives a reload, and the link of a deleted one says so", async () => {
  const whole = (offset) => page.getByRole("dialog", { name: `Record 0/${offset}` }).getByText(`entry-${offset}.`).first().waitFor();
  const expanded = (offset) => page.locator("details[open]", { hasText: `entry-${offset}.` }).waitFor();
  const produce = (first) => cli(["produce", "brief"], Array.from({ length: 100 }, (_, i) => `entry-${first + i}.\n`).join(""));
  produce(0);
  await page.goto(`${cluster.url}topics/brief?partition=0&from=40&open=true`);
  await whole(40);
  await page.reload();
  await whole(40);
  await confirm("Close");
  await page.waitForURL((url) => !url.searchParams.has("open"));

  await page.goto(`${cluster.url}topics/brief`);
  await page.locator("summary", { hasText: "entry-99." }).click();
  await click("button", "Whole record");
  // These push the record off the newest page.
  produce(100);
  await page.reload();
  await whole(99);
  await confirm("Close");
  await expanded(99);
  await screenshot("reopened");
  const newest = page.locator("summary > code").first();
  await click("button", "Older");
  await page.waitForURL(/older=/);
  const before = await newest.textContent();
  await page.reload();
  assert.equal(await newest.textContent(), before);

  cli(["topic", "truncate", "brief", "--partition=0", "--before=50", "--yes"]);
  await page.goto(`${cluster.url}topics/brief?partition=0&from=10&open=true`);
  await page.getByRole("dialog").getByText("Record 0/10 no longer exists. The partition now starts at offset 50.").waitFor();
  await screenshot("truncated");
});

test("a group's lagging partition is on its first page, and a table's page survives a reload", async () => {
  cli(["topic", "create", "spread", "--partitions=64"]);
  cli(["group", "reset", "spread-reader", "--topic=spread", "--to=earliest", "--execute"]);
  cli(["produce", "spread", "--partition=60"], "late\n".repeat(3));
  await page.goto(`${cluster.url}groups/spread-reader`);
  await page.locator("tbody tr").first().filter({ hasText: /^spread60033/ }).waitFor();
  await click("button", "Next");
  await page.reload();
  await see("51 to 64 of 64");
  await page.goto(`${cluster.url}topics/spread?page=9`);
  await page.waitForURL(/page=2$/);
  await page.getByRole("cell", { name: "63", exact: true }).waitFor();
  await page.goto("about:blank");
  cli(["topic", "delete", "spread", "--yes"]);
});

test("a paused queue says so, and delivers nothing until it is resumed", async () => {
  const receive = (...flags) => cli(["queue", "receive", "held", "-o", "value", ...flags]);
  const manifest = (lease) => `{apiVersion: tidemill.dev/v1alpha1, kind: ConsumerGroup, metadata: {name: held},
    spec: {clusterRef: {name: demo}, mode: Queue, topics: [held], delivery: {leaseDuration: ${lease}}}}`;
  cli(["topic", "create", "held", "--partitions=1"]);
  cli(["apply", "-f", "-"], manifest("1m"));
  await page.goto(`${cluster.url}queues/held`);
  await click("button", "Pause");
  await confirm("Pause");
  await see("Paused: this queue accepts messages and delivers none.");
  cli(["apply", "-f", "-"], manifest("2m"));
  cli(["queue", "send", "held", "later"]);
  assert.equal(receive(), "");
  assert.match(cli(["queue", "list"]), /^held .* paused$/m);
  assert.match(cli(["queue", "describe", "held"]), /^paused: yes/m);
  await click("link", "Queues");
  await page.getByRole("row").filter({ hasText: "held" }).getByText("paused").waitFor();
  await click("link", "held");
  await click("button", "Resume");
  await confirm("Resume");
  await see("The queue was resumed.");
  assert.equal(receive("--wait=60s"), "later\n");
});

test("a setting is changed, after a warning if the change deletes", async () => {
  const dialog = page.getByRole("dialog");
  async function change(key, value) {
    await click("button", "Change a setting");
    await dialog.getByRole("combobox", { name: "Setting" }).selectOption(key);
    await dialog.getByLabel("Value", { exact: true }).fill(value);
    await confirm("Change");
  }
  const retention = () => JSON.parse(cli(["topic", "describe", "tuned", "-o", "json"])).config["retention.ms"];
  cli(["topic", "create", "tuned"]);
  await page.goto(`${cluster.url}topics/tuned`);
  await change("retention.ms", "90d");
  await see("retention.ms was changed.");
  await change("retention.ms", "");
  await see("permanently deletes the records that are older than 7d");
  assert.equal(retention(), "7776000000");
  // Another value is not covered by that warning.
  await dialog.getByLabel("Value", { exact: true }).fill("soon");
  await confirm("Change");
  await see("invalid retention.ms");
  await dialog.getByLabel("Value", { exact: true }).fill("");
  await confirm("Change");
  await confirm("Change anyway");
  await see("retention.ms was reset.");
  assert.equal(retention(), "604800000");
  cli(["topic", "delete", "tuned"]);

  cli(["queue", "create", "tuned-jobs", "--overflow=drop-head"]);
  await page.goto(`${cluster.url}queues/tuned-jobs`);
  await change("queue.max.length", "5");
  await see("removes the oldest messages when more than 5 are waiting");
  await confirm("Change anyway");
  await see("queue.max.length was changed.");
  await see("5 messages");
  cli(["queue", "delete", "tuned-jobs"]);
});

test("records are browsed, filtered and followed, and stay text", async () => {
  cli(["topic", "create", "orders", "--partitions=2"]);
  cli(["produce", "orders", "--key-separator=|"], `alice|{"id":9007199254740993,"items":[]}\n${HOSTILE}|${HOSTILE}\n`);
  cli(["produce", "orders", "--whole-file"], Buffer.from([0, 255, 16]));
  await page.goto(`${cluster.url}topics`);
  await page.getByLabel("Search topics").fill("ORD");
  await page.getByRole("link", { name: "jobs", exact: true }).waitFor({ state: "detached" });
  await click("link", "orders");
  await see("00 ff 10");
  await see("604800000 (7 d)");
  await page.getByRole("cell", { name: /^[1-9][\d.,]* (B|KiB)$/ }).first().waitFor();
  await see(HOSTILE);
  assert.equal(await page.locator("main img").count(), 0);
  await page.locator("summary", { hasText: "alice" }).click();
  assert.match(await page.locator("details[open] pre").textContent(), /^\{\n {2}"id": 9007199254740993,/);
  await screenshot("topic");

  await page.getByLabel("Key equals").fill("alice");
  await page.keyboard.press("Enter");
  await see("Showing 1 record from 2 partitions, newest first. The search is complete: 3 records scanned.");
  await click("button", "Follow");
  await click("button", "Send a test record");
  await page.getByLabel("Key (optional)").fill("alice");
  await page.getByLabel("Value").fill("from the console");
  await confirm("Send");
  cli(["produce", "orders", "--key=alice"], "from the command line\n");
  await see("from the console");
  await see("from the command line");
});

test("an exchange shows where a routing key would go", async () => {
  cli(["exchange", "create", "images", "--type=topic"]);
  cli(["exchange", "bind", "images", "--queue=jobs", "--key=*.png"]);
  await page.goto(`${cluster.url}exchanges`);
  await click("link", "images");
  await see("*.png");
  await page.getByLabel("Routing key").fill("cat.jpg");
  await page.keyboard.press("Enter");
  await see("would reach no queue or topic");
  await page.getByLabel("Routing key").fill("cat.png");
  await page.keyboard.press("Enter");
  await see("would reach 1 destination.");
  await page.reload();
  await see("would reach 1 destination.");
  await screenshot("exchange");
  await click("link", "jobs");
  await see("Length limit");
});

test("offsets are reset after a preview, with the keyboard alone", async () => {
  cli(["consume", "orders", "--group=team/billing", "--until-end"]);
  await page.goto(`${cluster.url}groups`);
  await page.getByRole("link", { name: "team/billing" }).press("Enter");
  await page.getByRole("button", { name: "Reset offsets" }).press("Enter");
  await page.keyboard.type("earliest\n");
  await see("Nothing has changed yet.");
  assert.match(cli(["group", "describe", "team/billing"]), /lag: 0/);
  await page.getByLabel("To offset or time").press("Enter");
  await see("were reset.");
  assert.match(cli(["group", "describe", "team/billing"]), /lag: 5/);
  await page.getByRole("button", { name: "Reset offsets" }).and(page.locator(":focus")).waitFor();
  await screenshot("group");
});

test("a reset says what it skips, and can be limited to a rewind", async () => {
  cli(["topic", "create", "chargebacks", "--partitions=1"]);
  cli(["produce", "chargebacks"], "a\nb\nc\n");
  cli(["group", "reset", "refunding", "--topic=chargebacks", "--to=1", "--execute"]);
  await page.goto(`${cluster.url}groups/refunding`);
  await click("button", "Reset offsets");
  await page.getByLabel("To offset or time").fill("latest");
  await confirm("Preview");
  await see("This skips 2 records that the group has not processed.");
  await screenshot("skips");
  await page.getByLabel("Only rewind").check();
  await confirm("Preview");
  await confirm("Reset");
  await see("were reset.");
  assert.match(cli(["group", "describe", "refunding"]), /lag: 2/);

  // A time skips only on request.
  await click("button", "Reset offsets");
  await page.getByLabel("To offset or time").fill("2100-01-01T00:00:00Z");
  await confirm("Preview");
  await see("Nothing has changed yet.");
  assert.equal(await page.getByText("This skips").count(), 0);
  await page.getByLabel("Allow skipping").check();
  await confirm("Preview");
  await see("This skips 2 records that the group has not processed.");
  await confirm("Cancel");
});

/** Gives up the first record of a topic as a library does. The CLI has no command for that. */
async function publishDeadLetter(group, topic, deadLetterTopic) {
  const field = (number, bytes) => Buffer.concat([Buffer.from([number << 3 | 2, bytes.length]), Buffer.from(bytes)]);
  const message = Buffer.concat([field(1, group), field(2, field(1, topic)), field(3, deadLetterTopic), field(6, "no such account")]);
  const session = connectHttp2(`http://${cluster.server.replace("http://", "")}`);
  const call = session.request({ ":method": "POST", ":path": "/tidemill.v1.Messages/PublishDeadLetter", "content-type": "application/grpc", te: "trailers" });
  call.end(Buffer.concat([Buffer.from([0, 0, 0, 0, message.length]), message])).resume();
  const [trailers] = await once(call, "trailers", { signal: AbortSignal.timeout(LIMIT_MS) }).finally(() => session.close());
  assert.equal(trailers["grpc-status"], "0");
}

test("a group leads to its dead letters, and gets them back", async () => {
  for (const topic of ["transfers", "transfers-dead"]) cli(["topic", "create", topic, "--partitions=1"]);
  cli(["produce", "transfers"], "transfer-7\n");
  const consume = () => cli(["consume", "transfers", "--group=ledger", "--until-end"]);
  consume();
  await publishDeadLetter("ledger", "transfers", "transfers-dead");
  await page.goto(`${cluster.url}groups/ledger`);
  await click("button", "Create a queue");
  await confirm("Create");
  await page.getByRole("button", { name: "Redrive to group ledger" }).waitFor();
  await screenshot("group-dead-letters");
  await page.getByRole("link", { name: "transfers-dead" }).last().click();
  await page.locator("summary", { hasText: "transfer-7" }).click();
  await see("Dead letter from group ledger");
  await see("no such account");
  await click("button", "Redrive to group ledger");
  await confirm("Redrive");
  await see("1 dead letter moved to group ledger.");
  assert.equal(consume(), "transfer-7\n");
});

further("one partition is shifted by a count, and an ambiguous position is refused", async () => {
  const committed = () => JSON.parse(cli(["group", "export", "stuck"])).offsets.map(({ offset }) => offset);
  cli(["topic", "create", "payments", "--partitions=2"]);
  for (const partition of [0, 1]) cli(["produce", "payments", `--partition=${partition}`], "paid\n".repeat(10));
  cli(["group", "reset", "stuck", "--topic=payments", "--to=5", "--execute"]);
  await page.goto(`${cluster.url}groups/stuck`);
  await click("button", "Reset offsets");
  for (const [text, advice] of [["+1", "without a sign"], ["-30M", "m for minutes"]]) {
    await page.getByLabel("To offset or time").fill(text);
    await confirm("Preview");
    await see(advice);
  }
  await confirm("Cancel");
  const shift = page.locator('[data-key="shift payments/1"]');
  for (const [count, offset] of [["+1", 6], ["100", 10], ["-100", 0]]) {
    const before = committed();
    await shift.click();
    await page.getByLabel("Shift payments/1 by").fill(count);
    await confirm("Preview");
    await see("Nothing has changed yet.");
    assert.deepEqual(committed(), before);
    await screenshot("shift");
    await confirm("Shift");
    await see(`The group continues at offset ${offset} of payments/1.`);
    assert.deepEqual(committed(), [5, offset]);
    await shift.and(page.locator(":focus")).waitFor();
  }
});

further("a refresh leaves the keyboard's focus where it is", async () => {
  const seeFocus = (locator) => locator.and(page.locator(":focus")).waitFor();
  cli(["topic", "create", "focused", "--partitions=3"]);
  cli(["group", "reset", "focused", "--topic=focused", "--to=earliest", "--execute"]);
  await page.goto(`${cluster.url}groups/focused`);
  // All three rows have the same link.
  const middle = page.getByRole("link", { name: "focused", exact: true }).nth(1);
  await middle.press("Shift");
  cli(["produce", "focused", "--partition=0"], "x\n".repeat(77));
  await page.getByRole("cell", { name: "77", exact: true }).first().waitFor();
  await seeFocus(middle);

  cli(["queue", "create", "focused-jobs", "--partitions=1"]);
  cli(["queue", "send", "focused-jobs", "first job"]);
  await page.goto(`${cluster.url}queues/focused-jobs`);
  await page.getByRole("button", { name: "Pause" }).press("Shift");
  cli(["queue", "pause", "focused-jobs"]);
  await seeFocus(page.getByRole("button", { name: "Resume" }));

  // If the control disappears, the focus stays in its list.
  await page.locator("summary").press("Shift");
  cli(["queue", "purge", "focused-jobs", "--yes"]);
  await see("The queue is empty.");
  assert.match(await page.evaluate(() => document.activeElement.textContent), /^The queue is empty/);
});

further("a search starts at the oldest record, in any partition", async () => {
  cli(["topic", "create", "wide", "--partitions=20"]);
  cli(["produce", "wide", "--partition=19"], `needle\u202e\n${"hay\n".repeat(100)}`);
  await page.goto(`${cluster.url}topics/wide`);
  await see("from 20 partitions");
  await page.getByLabel("Contains text").fill("needle");
  await page.keyboard.press("Enter");
  await see("Showing 1 record from 20 partitions, newest first. The search is complete: 101 records scanned.");
  await see("needle\\u202e");
});

further("pages go back from the newest record of any partition, and forward again", async () => {
  const anHourAgo = Date.now() - 3_600_000;
  const line = (partition, n) => `${JSON.stringify({ partition, value: `old-${n}.`, timestamp: anHourAgo + n * 1_000 })}\n`;
  cli(["topic", "create", "paged", "--partitions=20"]);
  cli(["produce", "paged", "--json"], Array.from({ length: 100 }, (_, n) => line(n % 20, n)).join(""));
  cli(["produce", "paged", "--partition=18"], "newest\n");
  const values = () => page.locator("summary > code").allTextContents();
  const down = (from, length) => Array.from({ length }, (_, i) => `old-${from - i}.`);
  await page.goto(`${cluster.url}topics/paged`);
  await page.locator("summary > code").first().waitFor();
  // A slow broker ends a page early, so the test goes by the records and not by the size of a page.
  async function walk(button, end) {
    const pages = [await values()];
    while (!pages.at(-1).includes(end)) {
      await click("button", button);
      await page.getByText(pages.at(-1)[0], { exact: true }).first().waitFor({ state: "detached" });
      pages.push(await values());
    }
    return pages;
  }
  assert.deepEqual((await walk("Older", "old-0.")).flat(), ["newest", ...down(99, 100)]);
  await see("There are no older ones.");
  assert.deepEqual((await walk("Newer", "newest")).toReversed().flat(), ["newest", ...down(99, 100)]);
  await page.getByRole("button", { name: "Newer" }).and(page.locator(":focus")).waitFor();
});

further("a search shows its progress, stops, and continues to its end", async () => {
  cli(["topic", "create", "haystack", "--partitions=1"]);
  cli(["produce", "haystack"], "straw\n".repeat(200));
  await page.goto(`${cluster.url}topics/haystack`);
  await see("Showing");
  // A search can be stopped before its first response.
  let stopped;
  const held = new Promise((resolve) => { stopped = resolve; });
  await page.route("**/api/records", (route) => held.then(() => route.abort()));
  await page.getByLabel("Contains text").fill("needle");
  await Promise.all([page.waitForRequest("**/api/records"), page.keyboard.press("Enter")]);
  await see("Searching: 0%");
  await click("button", "Stop");
  await see("The search is stopped at 0%");
  stopped();
  await page.unrouteAll({ behavior: "wait" });

  let release;
  const released = new Promise((resolve) => { release = resolve; });
  await page.route("**/api/records", async (route) => {
    if (new URLSearchParams(route.request().postData()).get("cursor")) await released;
    await route.continue();
  });
  await page.getByLabel("Contains text").fill("straw");
  await page.keyboard.press("Enter");
  await page.getByText(/Searching: [1-9]\d?%/).waitFor();
  await page.getByRole("progressbar", { name: "Search progress" }).waitFor();
  await click("button", "Stop");
  await see("The search is stopped");
  // The search ends where the topic ended when it began.
  cli(["produce", "haystack"], "late straw\n");
  release();
  await page.unrouteAll({ behavior: "wait" });
  await click("button", "Continue");
  await see("Showing 200 records from 1 partition, newest first. The search is complete: 200 records scanned.");
  await click("button", "Newer");
  await see("late straw");

  // A page that notices the deletion starts again with the new topic.
  await page.route("**/api/topic?*", (route) => route.abort());
  await see("The broker does not respond.");
  cli(["topic", "delete", "haystack", "--yes"]);
  cli(["topic", "create", "haystack", "--partitions=1"]);
  await click("button", "Follow");
  await see("was deleted and created again");
  await page.unrouteAll({ behavior: "wait" });
});

further("open and aborted transactions are left out of pages, searches and whole records", async () => {
  const produce = (id, input) => cli(["produce", "ledger", `--transactional-id=${id}`], input);
  const readable = (text, count, ...flags) => cli(["consume", "ledger", `--contains=${text}`, `--max=${count}`, ...flags]);
  const values = () => page.locator("summary > code").allTextContents();
  cli(["topic", "create", "ledger", "--partitions=1"]);
  produce("first", "kept-1\nkept-2\n");
  readable("kept", 2);
  const flags = [`--server=${cluster.server}`, "produce", "ledger", "--transactional-id=second", "--transaction-timeout=15m"];
  const open = spawn(BINARY, flags, { stdio: ["pipe", "ignore", "ignore"] });
  processes.push([open, once(open, "exit")]);
  await new Promise((resolve) => { open.stdin.write("undone\n".repeat(200), resolve); });
  readable("undone", 200, "--isolation=read_uncommitted");
  await page.goto(`${cluster.url}topics/ledger`);
  await see("A transaction is open.");
  await see("There are no older ones.");
  assert.deepEqual(await values(), ["kept-2", "kept-1"]);

  // A new producer with the same id aborts the open transaction.
  open.kill("SIGKILL");
  produce("second", "kept-3\n");
  readable("kept", 3);
  await page.reload();
  await see("There are no older ones.");
  assert.deepEqual(await values(), ["kept-3", "kept-2", "kept-1"]);
  await page.getByLabel("Contains text").fill("undone");
  await page.keyboard.press("Enter");
  await see("Showing 0 records from 1 partition, newest first. The search is complete: 3 records scanned.");
  assert.match(await (await fetch(`${cluster.url}api/record?name=ledger&partition=0&offset=100`)).text(), /no committed record/);
});

further("what is cut says so, and the whole record is shown and downloaded", async () => {
  const value = Buffer.concat([Buffer.from("<html><script>"), Buffer.alloc(100_000, 255), Buffer.from("END-OF-VALUE")]);
  const headers = Array.from({ length: 40 }, (_, i) => ({ key: `h${i}`, value: `${"x".repeat(600)}END-OF-${i}` }));
  cli(["topic", "create", "big", "--partitions=1"]);
  cli(["produce", "big", "--json"], JSON.stringify({ key: `${"k".repeat(600)}END-OF-KEY`, value: { base64: value.toString("base64") }, headers }));
  await page.goto(`${cluster.url}topics/big`);
  await page.locator("summary").click();
  await see("(only the start of 610 B)");
  await see("Only the first 32 of 40 headers are shown.");
  assert.match(await page.locator("details pre").textContent(), /^00000000 {2}3c 68 74 6d [\da-f ]+ {2}<html><script>\.\.\n/);
  await click("button", "Whole record");
  await see("END-OF-KEY");
  const part = page.getByRole("group", { name: "Value", exact: true });
  await click("button", "Last", part);
  await part.getByText("END-OF-VALUE").first().waitFor();
  await screenshot("record");
  await page.getByRole("button", { name: "Last" }).last().click();
  await see("END-OF-39");
  const [download] = await Promise.all([page.waitForEvent("download"), click("button", "Download", part)]);
  assert.equal(download.suggestedFilename(), "big-0-0-value.bin");
  assert.ok(readFileSync(await download.path()).equals(value));
  const saved = execFileSync(BINARY, [`--server=${cluster.server}`, "-q", "consume", "big", "-p0", "--from=0", "-n1", "-o", "raw"]);
  assert.ok(saved.equals(value));
  const response = await fetch(`${cluster.url}api/record?name=big&partition=0&offset=0`);
  assert.deepEqual(["content-type", "x-content-type-options"].map((name) => response.headers.get(name)), ["application/octet-stream", "nosniff"]);
  await response.arrayBuffer();
});

further("a group is shown and reset whichever broker coordinates it", async () => {
  const onePerBroker = new Map();
  for (const name of ["..", ..."abcdefghijklmnopqrstuvwxyz"]) {
    cli(["group", "reset", name, "--topic=orders", "--to=earliest", "--execute"]);
    const { coordinator } = JSON.parse(cli(["group", "list", "-o", "json"])).find((group) => group.name === name);
    if (!onePerBroker.has(coordinator)) onePerBroker.set(coordinator, name);
    if (onePerBroker.size === 2) break;
  }
  assert.equal(onePerBroker.size, 2);
  for (const name of onePerBroker.values()) {
    await page.goto(`${cluster.url}groups`);
    await click("link", name);
    await click("button", "Reset offsets");
    await page.keyboard.type("latest\n");
    await confirm("Reset");
    await see("The offsets of 2 partitions were reset.");
    assert.match(cli(["group", "describe", name]), /lag: 0/);
  }
});

const firstName = () => page.locator("tbody tr").first().getByRole("link");

further("lists are sorted by size, rate and lag over all pages, and a topic names its readers", async () => {
  const manifest = (name) => `{apiVersion: tidemill.dev/v1alpha1, kind: Topic, metadata: {name: ${name}}, spec: {clusterRef: {name: demo}, partitions: 1}}`;
  cli(["apply", "-f", "-"], Array.from({ length: 50 }, (_, i) => manifest(`sorted-${i}`)).join("\n---\n"));
  cli(["topic", "create", "sorted-z", "--partitions=1"]);
  cli(["group", "reset", "sorted-slow", "--topic=sorted-z", "--to=earliest", "--execute"]);
  cli(["produce", "sorted-z"], `${"x".repeat(100)}\n`.repeat(700));
  cli(["group", "reset", "sorted-fast", "--topic=sorted-z", "--to=690", "--execute"]);
  cli(["queue", "create", "sorted-queue", "--topic=sorted-z"]);

  await page.goto(`${cluster.url}topics`);
  await page.getByLabel("Search topics").fill("sorted-");
  await see("1 to 50 of 51");
  assert.equal(await page.getByRole("link", { name: "sorted-z" }).count(), 0);
  await click("button", "Size");
  await firstName().filter({ hasText: "sorted-z" }).waitFor();
  assert.equal(await page.getByRole("columnheader", { name: "Size" }).getAttribute("aria-sort"), "descending");
  await screenshot("topics");
  await page.getByRole("button", { name: "Size" }).press("Enter");
  await page.getByRole("link", { name: "sorted-z" }).waitFor({ state: "detached" });
  await click("button", "Largest lag");
  await page.locator("tbody tr").first().filter({ hasText: "sorted-z" }).getByRole("cell", { name: "700", exact: true }).waitFor();

  await page.goto(`${cluster.url}groups`);
  await page.getByLabel("Search groups").fill("sorted-");
  await firstName().filter({ hasText: "sorted-fast" }).waitFor();
  await click("button", "Lag");
  await firstName().filter({ hasText: "sorted-slow" }).waitFor();
  await page.getByRole("cell", { name: "700", exact: true }).waitFor();

  await page.goto(`${cluster.url}topics/sorted-z`);
  await page.getByRole("row").filter({ hasText: "sorted-fast" }).getByRole("cell", { name: "10", exact: true }).waitFor();
  await page.getByRole("link", { name: "sorted-queue" }).waitFor();
  assert.equal(await page.getByRole("link", { name: "team/billing" }).count(), 0);
  assert.equal(cli(["queue", "list", "--topic=sorted-z", "-o", "name"]), "sorted-queue\n");
  assert.equal(cli(["topic", "list", "--search=sorted-", "--sort=name", "--reverse", "--max=1", "-o", "name"]), "sorted-z\n");
});

further("a worker is shown on its queue and among the connections until it stops", async () => {
  cli(["queue", "create", "watched"]);
  await page.goto(`${cluster.url}queues/watched`);
  await see("No open connection receives from this queue.");
  const worker = start(`--server=${cluster.server}`, "queue", "work", "watched", "--", "true");
  worker.stderr.resume();
  const address = await page.getByRole("cell", { name: /^127\.0\.0\.1:\d+$/ }).first().textContent();
  await click("link", "Connections");
  await page.getByLabel("Search connections").fill(address);
  await page.getByRole("row").filter({ hasText: address }).filter({ hasText: "system:anonymous" }).getByText("grpc").first().waitFor();
  await screenshot("connections");
  worker.kill("SIGKILL");
  await page.goto(`${cluster.url}queues/watched`);
  await see("No open connection receives from this queue.");
});

further("a job that keeps failing is shown with its error as text and the commands for it, and the cluster stays healthy", async () => {
  cli(["queue", "create", "poisoned"]);
  cli(["queue", "send", "poisoned", "job"]);
  for (let failures = 0; failures < 10; failures++) {
    const receipt = cli(["queue", "receive", "poisoned", "--wait=60s", "-o", "receipt"]).trim();
    cli(["queue", "release", "poisoned", receipt, "--delay=0s", `--error=${HOSTILE}`]);
  }
  await page.goto(`${cluster.url}queues?search=poisoned`);
  await rowWith("poisoned").getByText("stuck").waitFor();
  await page.goto(cluster.url);
  await see("Stuck applications");
  await see(/^Healthy[:,]/);
  await click("link", "poisoned");
  await rowWith("poisoned/0").filter({ has: page.getByRole("cell", { name: "10", exact: true }) }).getByText(HOSTILE).waitFor();
  assert.equal(await page.locator("main td img").count(), 0);
  await page.getByRole("img", { name: /^Backlog: stuck/ }).waitFor();
  await screenshot("stuck-queue");
  const giveUp = await page.getByText(/^tidemill queue dead-letter poisoned /).textContent();
  await click("link", "offset 0");
  await page.getByRole("dialog", { name: "Record 0/0" }).getByText("job").first().waitFor();

  const run = (command, ...flags) => cli([...command.split(" ").slice(1), ...flags]);
  run(giveUp);
  await page.goto(`${cluster.url}queues/poisoned`);
  const kept = page.getByText("This queue keeps 1 dead letter that had no destination.");
  await kept.waitFor();
  const commands = await page.locator("code", { hasText: "--dead-letters" }).allTextContents();
  assert.deepEqual(commands, ["peek", "redrive", "purge"].map((verb) => `tidemill queue ${verb} poisoned --dead-letters`));
  assert.equal(run(commands[0], "-o", "value"), "job\n");
  run(commands[2], "--yes");
  await kept.waitFor({ state: "detached" });
  cli(["queue", "delete", "poisoned", "--yes"]);
});

further("the overview shows warnings with their runbooks, and problems even without the quorum", async () => {
  const finding = (reason) => ({ reason, message: HOSTILE, runbook: "docs/ops/full-disks.md" });
  await page.route("**/api/cluster?", async (route) => {
    const json = await (await route.fetch()).json();
    await route.fulfill({ json: { ...json, health: { problems: [], warnings: [finding("DiskFilling")] } } });
  });
  await page.goto(cluster.url);
  await see("Healthy, with 1 warning:");
  await see(`DiskFilling: ${HOSTILE} See docs/ops/full-disks.md.`);
  await page.unrouteAll({ behavior: "wait" });
  await page.route("**/api/cluster?", (route) => route.fulfill({ json: { health: { problems: [finding("QuorumUnavailable")], warnings: [] } } }));
  await page.goto(cluster.url);
  await see("Needs attention:");
  await see("QuorumUnavailable:");
  await page.unrouteAll({ behavior: "wait" });
});

further("a failing record is one click from its group, and its topic shows groups and settings first", async () => {
  cli(["topic", "create", "readings", "--partitions=2"]);
  cli(["produce", "readings", "--partition=1"], "21.5\nnot a number\n22.0\n");
  cli(["group", "reset", "thermostat", "--topic=readings", "--partition=1", "--to=1", "--execute"]);
  // Only a library reports a handler's failures.
  const failures = { count: 12, lastError: "cannot parse", lastMs: Date.now() };
  for (const [isFailing, name] of [[true, "offset 1"], [false, "1"]]) {
    await page.route("**/api/group?*", async (route) => {
      const json = await (await route.fetch()).json();
      const rows = json.rows.filter((p) => p.partition === 1).map((p) => ({ ...p, client: "app", stalledMs: 60_000, failures: isFailing ? failures : null }));
      await route.fulfill({ json: { ...json, rows, stuck: true, failing: isFailing ? rows : [] } });
    });
    await page.goto(`${cluster.url}groups/thermostat`);
    await page.getByRole("link", { name, exact: true }).waitFor();
    await page.getByRole("img", { name: /^Lag in records: stuck/ }).waitFor();
    if (isFailing) await screenshot("failing-group");
    await click("link", name);
    await page.getByRole("dialog", { name: "Record 1/1" }).getByText("not a number").first().waitFor();
    await page.unrouteAll({ behavior: "wait" });
  }
  await confirm("Close");
  await see("Showing 2 records");
  await page.getByRole("heading", { name: "Configuration" }).waitFor();
  assert.deepEqual(await page.locator("main h2").allTextContents(), ["Consumer groups", "Queues", "Configuration", "Partitions", "Records"]);
  await screenshot("topic", { fullPage: true });
  await click("button", "Go to the records");
  assert.equal(await page.evaluate(() => document.activeElement.name), "partition");
});

further("a group names the command that gives up its failing record, also if that record only causes crashes", async () => {
  const name = "<b>meters</b>";
  cli(["topic", "create", "meters", "--partitions=1"]);
  cli(["group", "reset", name, "--topic=meters", "--to=earliest", "--execute"]);
  const command = `tidemill group dead-letter '${name}' --topic meters --partition 0 --offset 7`;
  for (const [topics, isCrash, to] of [[["a"], false, ""], [[], true, " --to TOPIC"], [["a", "b"], false, " --to TOPIC"]]) {
    // Only a library reports a failing record.
    await page.route("**/api/group?*", async (route) => {
      const json = await (await route.fetch()).json();
      const failing = { offset: 7, sinceMs: Date.now(), crashedMs: isCrash ? Date.now() : null };
      const rows = json.rows.map((p) => ({ ...p, failing }));
      await route.fulfill({ json: { ...json, rows, failing: isCrash ? [] : rows, deadLetters: topics.map((topic) => ({ topic, written: 0 })) } });
    });
    await page.goto(`${cluster.url}groups?name=${encodeURIComponent(name)}`);
    await see("Give it up now");
    assert.deepEqual(await page.locator("code", { hasText: "group dead-letter" }).allTextContents(), [command + to]);
    assert.equal(await page.getByText("has crashed its consumer").count(), isCrash ? 1 : 0);
    await page.unrouteAll({ behavior: "wait" });
  }
  cli(["group", "delete", name, "--yes"]);
  cli(["topic", "delete", "meters", "--yes"]);
});

const rowWith = (text) => page.getByRole("row").filter({ hasText: text });
const heading = (name) => page.getByRole("heading", { level: 1, name, exact: true }).waitFor();

further("queues and exchanges are shown and found by their declared names, and a queue shows its bindings", async () => {
  const durable = (vhost, name) => ({ vhost, name, durable: true, arguments: {} });
  const definitions = {
    queues: [durable("/", "Orders:Paid"), durable("/", "заказы"), durable("/", HOSTILE), durable("shop", "refunds")],
    exchanges: [{ ...durable("/", "Shop:Events"), type: "topic" }, { ...durable("shop", "returns"), type: "fanout" }],
    bindings: [{ vhost: "/", source: "Shop:Events", destination: "Orders:Paid", destination_type: "queue", routing_key: "order.paid", arguments: {} }],
  };
  const imported = await fetch(`${cluster.management}definitions`, { method: "POST", body: JSON.stringify(definitions) });
  assert.ok(imported.ok, await imported.text());
  for (const [search, name] of [["ЗАКАЗ", "заказы"], ["<img", HOSTILE], ["refunds", "refunds in shop"], ["orders:paid", "Orders:Paid"]]) {
    await page.goto(`${cluster.url}queues?${new URLSearchParams({ search })}`);
    await click("link", name);
    await heading(name);
    assert.equal(await page.locator("main img").count(), 0);
  }
  await rowWith("order.paid").getByRole("link", { name: "Shop:Events" }).waitFor();
  await screenshot("declared");
  await click("link", "Shop:Events");
  await heading("Shop:Events");
  await rowWith("order.paid").getByRole("link", { name: "Orders:Paid" }).waitFor();
  await page.goto(`${cluster.url}exchanges?search=shop:ev`);
  await page.getByRole("link", { name: "Shop:Events" }).waitFor();
  await page.goto(`${cluster.url}topics?search=orders:paid`);
  await rowWith("Orders_Paid").waitFor();
  await page.goto(`${cluster.url}queues/Orders:Paid`);
  await page.waitForURL(/\/queues\/Orders_Paid\.\w{16}$/);

  assert.match(cli(["queue", "list"]), /^shop--refunds .* refunds \(virtual host shop\)$/m);
  assert.match(cli(["exchange", "list"]), /^Shop_Events\.\w+ .* Shop:Events$/m);
  assert.match(cli(["queue", "describe", "заказы"]), /^declared as: заказы$/m);
  assert.equal(JSON.parse(cli(["exchange", "describe", "Shop:Events", "-o", "json"])).declaredName, "Shop:Events");
  cli(["queue", "send", "заказы", "first order"]);
  assert.match(cli(["queue", "peek", "заказы"]), /first order/);
  assert.throws(() => cli(["queue", "describe", "Orders:Unpaid"]), /Orders:Unpaid/);
  assert.match(cli(["queue", "list", "--search=ЗАКАЗ"]), / заказы$/m);
  assert.match(cli(["topic", "list", "--search=refunds"]), /^shop--refunds .* refunds \(virtual host shop\)$/m);
  assert.match(cli(["exchange", "list", "--search=shop:ev"]), /^NAME.*\nShop_Events\.\w+ .* Shop:Events\n$/);
  assert.throws(() => cli(["queue", "describe", "refunds"]), /add --vhost shop/);
  assert.throws(() => cli(["exchange", "describe", "returns"]), /add --vhost shop/);
  assert.throws(() => cli(["queue", "delete", "refunds"]), /UNKNOWN_QUEUE/);
  assert.throws(() => cli(["queue", "create", "other", "--vhost=shop"]), /begin the name with shop--/);
  cli(["exchange", "bind", "returns", "--queue=refunds", "--vhost=shop"]);
  cli(["exchange", "--vhost=shop", "publish", "returns", "first refund"]);
  assert.match(cli(["queue", "peek", "refunds", "--vhost=shop"]), /first refund/);
  assert.equal(cli(["queue", "list", "--vhost=shop", "-o", "name"]), "shop--refunds\n");
});

further("a queue has the same state as a group and as a topic", async () => {
  for (const [state, command] of [
    ["empty", ["create", "resting"]],
    ["waiting", ["send", "resting", "job"]],
    ["active", ["receive", "resting", "--lease=1h", "--wait=60s"]],
    ["paused", ["pause", "resting"]],
  ]) {
    cli(["queue", ...command]);
    assert.equal(JSON.parse(cli(["queue", "list", "-o", "json"])).find((queue) => queue.name === "resting").state, state);
    await page.goto(`${cluster.url}groups/resting`);
    await page.waitForURL(`${cluster.url}queues/resting`);
    await page.getByText(state, { exact: true }).waitFor();
    // Loading a page is slow, and this state is the one that depends on the most figures.
    for (const path of state === "active" ? ["queues?search=resting", "topics?search=resting", "topics/resting"] : []) {
      await page.goto(cluster.url + path);
      await rowWith("resting").getByText(state).waitFor();
    }
    assert.equal(JSON.parse(cli(["queue", "list", "--search=resting", "-o", "json"]))[0].state, state);
  }
});

async function registry(method, subject, suffix, body) {
  const url = `${cluster.registry}/subjects/${encodeURIComponent(subject)}${suffix}`;
  const [response] = await once(request(url, { method, agent: false }).end(JSON.stringify(body)), "response");
  const result = JSON.parse(Buffer.concat(await response.toArray()));
  assert.equal(response.statusCode, 200, result.message);
  return result;
}

const register = (subject, schemaType, schema, references) => registry("POST", subject, "/versions", { schemaType, schema, references });
const binary = (...parts) => ({ base64: Buffer.concat(parts.map((part) => Buffer.from(part))).toString("base64") });
const framed = (id, ...parts) => binary([0, 0, 0, id >> 8, id & 255], ...parts);
const write = (topic, ...records) => cli(["produce", topic, "--json"], records.map((record) => JSON.stringify(record)).join("\n"));
const schemaManifest = (name, field) => `{apiVersion: tidemill.dev/v1alpha1, kind: Schema, metadata: {name: ${name}},
  spec: {clusterRef: {name: demo}, type: Protobuf, definition: 'syntax = "proto3"; message Item { int32 ${field} = 1; }'}}`;

test("records with a schema are decoded, also after their subject is deleted and created again", async () => {
  const money = "shop/money.proto";
  await register(money, "PROTOBUF", 'syntax = "proto3";\nmessage Money { int32 cents = 1; }');
  const definition = `syntax = "proto3";\nimport "${money}";\n\n// ${HOSTILE}\nmessage Sale {\n  Money total = 1;\n  string note = 2;\n}`;
  const sale = await register("sales-value", "PROTOBUF", definition, [{ name: money, subject: money, version: 1 }]);
  const [long, json] = [await register("sales-key", "AVRO", '"long"'), await register(HOSTILE, "JSON", "{}")];
  cli(["topic", "create", "sales", "--partitions=1"]);
  cli(["queue", "create", "sales-work", "--topic=sales", "--from=earliest"]);
  write("sales",
    { key: framed(long.id, [254], Buffer.alloc(8, 255), [1]), value: framed(sale.id, [0, 10, 2, 8, 42, 18, HOSTILE.length], HOSTILE) },
    { value: binary([10, 2, 8, 43]), headers: { __value_schema_id: binary([1], Buffer.from(sale.guid.replaceAll("-", ""), "hex"), [0]) } },
    { value: framed(sale.id, [0, 10, 9]) },
    { value: framed(60_000, "unknown") },
    { key: binary([0, 0, 0, 0, 0, 0, 0, 7]), value: "plain" },
    { key: framed(long.id, [2]), value: null },
    ...[50_000, 200_000].map((size) => ({ value: framed(json.id, `["${"x".repeat(size)}",18446744073709551615]`) })));
  const open = (offset) => page.locator(`summary[data-key="sales/0/${offset}"]`).click();
  async function check(path) {
    await page.goto(cluster.url + path);
    await see('{"total":{"cents":43}');
    await open(7);
    await click("button", "Whole record");
    const whole = page.getByRole("group", { name: "Decoded value" });
    await click("button", "Last", whole);
    await whole.getByText("18446744073709551615").waitFor();
    await screenshot("decoded-whole");
    await confirm("Close");
    for (const offset of [7, 2, 0]) await open(offset);
    await see(/Value not decoded: .*total/);
    await see('"cents": 42');
    await page.locator("pre", { hasText: "9223372036854775807" }).waitFor();
    await page.locator('summary[data-key="raw sales/0/0"]').click();
    await see("0a 02 08 2a");
    assert.equal(await page.locator("main img").count(), 0);
  }
  await check("topics/sales");
  await screenshot("decoded", { fullPage: true });
  const { rows } = await (await fetch(`${cluster.url}api/records?name=sales&from=earliest`)).json();
  assert.match(rows[3].value.undecodable, /60000/);
  assert.deepEqual([rows[4].key.undecodable, rows[4].value, rows[5].value], [undefined, { text: "plain", size: 5, cut: false }, null]);
  assert.deepEqual([rows[6].value.decoded.text.length, rows[6].value.decoded.cut], [16 << 10, true]);

  for (const suffix of ["", "?permanent=true"]) await registry("DELETE", "sales-value", suffix);
  await click("link", "sales-value");
  await see("This version is permanently deleted.");
  await register("sales-value", "AVRO", '"string"');
  await check("queues/sales-work");
  await click("link", "sales-value");
  await see("Version 2");
  await see(HOSTILE);
  await screenshot("subject");
  await click("link", money);
  await see("int32 cents = 1;");
});

further("a topic's schema decodes plain messages and their dead letters, and leads to its subject", async () => {
  cli(["apply", "-f", "-"], schemaManifest("stock", "units"));
  cli(["apply", "-f", "-"], `{apiVersion: tidemill.dev/v1alpha1, kind: Topic, metadata: {name: stock},
    spec: {clusterRef: {name: demo}, partitions: 1, schema: {value: {subject: stock, framing: None, validation: Payload}}}}`);
  cli(["queue", "create", "restock", "--topic=stock", "--from=earliest", "--dead-letter=restock-dead"]);
  write("stock", { value: binary([8, 5]) });
  cli(["queue", "reject", "restock", cli(["queue", "receive", "restock", "--wait=60s", "-o", "receipt"]).trim()]);
  for (const path of ["queues/restock-dead", "topics/stock"]) {
    await page.goto(cluster.url + path);
    await see('{"units":5}');
  }
  await click("link", "stock", page.getByRole("row").filter({ hasText: "Payload" }));
  await see("BackwardTransitive");
  await see("read-only here");
});

further("Protobuf fields that are 0 or false are shown on request", async () => {
  const version = (fields) => register("gauges-value", "PROTOBUF", `syntax = "proto3"; message Gauge { int32 level = 1; ${fields} }`);
  await version("");
  const { id } = await version("bool open = 2; optional int32 limit = 3;");
  const shown = '{"level":0,"open":false}';
  cli(["topic", "create", "gauges", "--partitions=1"]);
  cli(["topic", "create", "plain-gauges", "--partitions=1", "--config=schema.value.subject=gauges-value,schema.value.framing=None"]);
  cli(["queue", "create", "gauge-work", "--topic=gauges", "--from=earliest"]);
  write("gauges", { value: framed(id, [0]) });
  write("plain-gauges", { value: binary([8, 0]) });
  for (const topic of ["gauges", "plain-gauges"]) {
    const consume = (...flags) => cli(["consume", topic, "--decode", "--max=1", ...flags]).trim();
    assert.deepEqual([consume(), consume("--show-defaults")], ["{}", shown]);
  }
  for (const path of ["topics/gauges", "topics/plain-gauges", "queues/gauge-work"]) {
    await page.goto(cluster.url + path);
    await page.locator("summary", { hasText: "{}" }).waitFor();
    await click("button", "Show defaults");
    await see(shown);
    await page.reload();
    await page.locator("summary", { hasText: shown }).click();
    await screenshot("defaults");
    await click("button", "Whole record");
    await page.getByRole("group", { name: "Decoded value" }).getByText('"open": false').waitFor();
  }
});

further("two versions of a schema are compared", async () => {
  const name = "shop/parcel";
  const version = (...lines) => register(name, "PROTOBUF", ['syntax = "proto3";', "message Parcel {", ...lines, "}"].join("\n"));
  const fields = Array.from({ length: 20 }, (_, i) => `  int32 size_${i} = ${i + 10};`);
  await version("  string id = 1;", ...fields, "  int32 grams = 2;");
  await version("  string id = 1;", "  bool fragile = 3;", ...fields, "  int32 grams = 2;");
  await version("  string id = 1;", "  bool fragile = 3;", ...fields, `  int64 grams = 2; // ${HOSTILE}`);
  const changes = async (title) => {
    await page.getByRole("heading", { name: title }).waitFor();
    return page.locator(".diff :is(del, ins)").allTextContents();
  };
  await page.goto(`${cluster.url}schemas?name=${name}`);
  await click("link", "Compare with version 3", rowWith("Version 1"));
  assert.deepEqual(await changes("Changes from version 1 to 3"), ["+   bool fragile = 3;\n", "-   int32 grams = 2;\n", `+   int64 grams = 2; // ${HOSTILE}\n`]);
  await see("14 unchanged lines");
  assert.equal(await page.locator("main img").count(), 0);
  await screenshot("comparison");
  await click("link", "Version 1");
  await click("link", "Compare with version 1", rowWith("Version 2"));
  assert.deepEqual(await changes("Changes from version 1 to 2"), ["+   bool fragile = 3;\n"]);
  await page.goto(`${cluster.url}schemas?name=${name}&compare=9`);
  await see("has no version 9");
});

further("policies are listed, and a queue leads to its policy", async () => {
  cli(["queue", "create", "capped", "--partitions=1"]);
  cli(["policy", "set", HOSTILE, "^capped$", "max-length=10", "message-ttl=60000", "--apply-to=queues", "--priority=-3"]);
  cli(["policy", "set", "ceiling", "<b>", "max-length=500", "--operator", "--vhost=warehouse"]);
  await page.goto(`${cluster.url}policies`);
  assert.match(await rowWith("ceiling").innerText(), /warehouse\s+operator\s+<b>\s+all\s+0\s+max-length=500/);
  await screenshot("policies");
  await page.goto(`${cluster.url}queues/capped`);
  await click("link", HOSTILE);
  await heading("Policies");
  assert.match(await rowWith(HOSTILE).innerText(), /regular\s+\^capped\$\s+queues\s+-3\s+max-length=10\s+message-ttl=60000/);
  assert.deepEqual([await rowWith("ceiling").count(), await page.locator("main img").count()], [0, 0]);
  await page.getByLabel("Search policies").fill("wareh");
  await rowWith("ceiling").waitFor();
});

further("schemas are paged through and searched, and deleted ones are marked", async () => {
  await Promise.all(Array.from({ length: 55 }, (_, i) => register(`many/${100 + i}`, "AVRO", '"int"')));
  await registry("DELETE", "many/154", "");
  await page.goto(`${cluster.url}schemas?search=many`);
  await see("1 to 50 of 55");
  await click("button", "Next");
  await see("many/154 (deleted)");
  await screenshot("subjects");
  await click("link", "many/154");
  await see("This version is deleted.");
  await page.goto(`${cluster.url}schemas?name=many/154&version=9`);
  await see("has no version 9");
});

further("the console works under a proxy's sub-path", async (t) => {
  const [prefix, outside] = ["/tools/tidemill", []];
  const proxy = createServer((incoming, response) => {
    if (!incoming.url.startsWith(`${prefix}/`)) {
      outside.push(incoming.url);
      return response.writeHead(404).end();
    }
    const options = { method: incoming.method, headers: incoming.headers, path: incoming.url.slice(prefix.length), agent: false };
    const forwarded = request(cluster.url, options, (reply) => reply.pipe(response.writeHead(reply.statusCode, reply.headers)));
    incoming.pipe(forwarded.on("error", (error) => response.destroy(error)));
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  t.after(() => proxy.close().closeAllConnections());
  const url = `http://127.0.0.1:${proxy.address().port}${prefix}/ui`;
  cli(["topic", "create", "proxied", "--partitions=1"]);
  cli(["group", "reset", "proxied/reader", "--topic=proxied", "--to=earliest", "--execute"]);
  await page.goto(url);
  await page.getByRole("link", { name: "Overview" }).and(page.locator("[aria-current]")).waitFor();
  await click("link", "Groups");
  await click("link", "proxied/reader");
  await click("link", "proxied");
  await page.waitForURL(`${url}/topics/proxied`);
  await click("button", "Send a test record");
  await confirm("Send");
  await see("The record is stored in partition 0 at offset 0.");
  await register("proxied/schema", "AVRO", '"boolean"');
  await click("link", "Schemas");
  await page.getByLabel("Search subjects").fill("proxied");
  await click("link", "proxied/schema");
  await click("link", "Version 1");
  await page.waitForURL(`${url}/schemas?name=proxied%2Fschema&version=1`);
  await see('"boolean"');
  await click("link", "Tenants");
  await heading("Tenants");
  assert.deepEqual(outside, []);
});

further("connections show Kafka's client id and AMQP's connection name", async (t) => {
  const number = (size, n) => Buffer.from(n.toString(16).padStart(2 * size, "0"), "hex");
  const sized = (size, ...parts) => {
    const data = Buffer.concat(parts.map((part) => Buffer.from(part)));
    return Buffer.concat([number(size, data.length), data]);
  };
  async function open(address, greeting) {
    const socket = createConnection(Number(address.split(":")[1]), "127.0.0.1");
    t.after(() => socket.destroy());
    socket.write(greeting);
    await once(socket, "data");
    return socket;
  }
  // ApiVersions, version 0.
  await open(cluster.kafka, sized(4, number(2, 18), number(2, 0), number(4, 1), sized(2, HOSTILE)));
  // The protocol header, and then connection.start-ok, tune-ok and open.
  const method = (id, ...fields) => Buffer.concat([Buffer.from([1, 0, 0]), sized(4, number(2, 10), number(2, id), ...fields), Buffer.from([0xce])]);
  const amqp = await open(cluster.amqp, "AMQP\0\0\x09\x01");
  const properties = sized(4, sized(1, "connection_name"), "S", sized(4, "billing-worker"));
  amqp.write(method(11, properties, sized(1, "PLAIN"), sized(4, "\0guest\0guest"), sized(1, "en_US")));
  await once(amqp, "data");
  amqp.write(Buffer.concat([method(31, number(2, 1), number(4, 4096), number(2, 0)), method(40, sized(1, "/"), number(2, 0))]));
  await once(amqp, "data");
  await page.goto(`${cluster.url}connections`);
  await page.getByLabel("Search connections").fill("onerror");
  await rowWith(HOSTILE).getByText("kafka").waitFor();
  assert.equal(await page.locator("main img").count(), 0);
  await page.getByLabel("Search connections").fill("billing-w");
  await rowWith("billing-worker").getByText("amqp").waitFor();
  assert.match(cli(["stats", "connections", "--search=billing-w"]), / amqp .* billing-worker +- +-$/m);
  assert.equal(JSON.parse(cli(["stats", "connections", "--search=onerror", "-o", "json"]))[0].name, HOSTILE);
});

further("tenants show what they use of their limits", async () => {
  await page.goto(`${cluster.url}tenants`);
  await see("There are no tenants yet.");
  cli(["tenant", "set", "acme", "--names=acme-*", "--max-partitions=2", "--max-stored-bytes=1GiB"]);
  cli(["topic", "create", "acme-orders", "--partitions=2"]);
  await page.reload();
  for (const text of ["2 of 2 (full)", "0, no limit", "of 1 GiB", "acme-*"]) await rowWith("acme").filter({ hasText: text }).waitFor();
  await screenshot("tenants");

  cli(["produce", "acme-orders"], "one\ntwo\nthree\n");
  await click("link", "acme");
  await heading("acme");
  await see(/ B in 3 records/);
  await rowWith("acme-orders").waitFor();
  for (const text of ["2 of 2 (full)", "0, no limit", "of 1 GiB", "acme-*"]) await page.locator("dd", { hasText: text }).first().waitFor();
  assert.doesNotMatch(await page.locator("main").innerText(), /≥|missing/);
  await screenshot("tenant");
  await page.route("**/api/tenant?*", async (route) => {
    const json = await (await route.fetch()).json();
    await route.fulfill({ json: { ...json, missing: [{ name: "broker-9", reason: "it hangs" }] } });
  });
  await page.reload();
  await see("The figures of broker broker-9 are missing");
  await see(/≥ .* B in 3 records/);
  await page.unrouteAll({ behavior: "wait" });
});

further("the trends and the charts of backlog and lag show the time before the page was opened", async () => {
  cli(["queue", "create", "earlier", "--partitions=1"]);
  cli(["queue", "send", "earlier"], "job\n".repeat(7));
  cli(["group", "reset", "earlier-reader", "--topic=earlier", "--to=earliest", "--execute"]);
  for (const name of ["earlier", "earlier-reader"]) {
    const samples = async () => (await (await fetch(`${cluster.url}api/backlog?name=${name}`)).json()).values.filter((value) => value === 7);
    const deadline = AbortSignal.timeout(LIMIT_MS);
    while ((await samples()).length < 3) await delay(500, null, { signal: deadline });
  }
  // The first response of a new page must give the trend, because it gets no second one.
  for (const [path, operation] of [["queues?search=earlier", "queues"], ["groups?search=earlier", "groups"], ["groups/earlier-reader", "group"]]) {
    let responses = 0;
    await page.goto("about:blank");
    await page.route(`**/api/${operation}?*`, (route) => (responses++ === 0 ? route.continue() : route.abort()));
    await page.goto(cluster.url + path);
    await rowWith("earlier").getByText(/steady|growing/).waitFor();
    await page.unrouteAll({ behavior: "wait" });
  }
  // No worker reads the queue, so it is no more stuck on its page than in the list.
  await page.goto(`${cluster.url}queues/earlier`);
  await page.getByRole("img", { name: /^Backlog: (steady|↑ growing) 7/ }).waitFor();
  cli(["queue", "purge", "earlier", "--yes"]);
  cli(["group", "reset", "earlier-reader", "--topic=earlier", "--to=latest", "--execute"]);
  for (const [kind, name] of [["queues", "earlier"], ["groups", "earlier-reader"]]) {
    await page.goto(`${cluster.url}${kind}/${name}`);
    await see("peak 7");
    await see("times in Asia/Tokyo");
    assert.deepEqual(await page.locator(".axis.values span").allTextContents(), ["8", "4", "0"]);
    assert.match((await page.locator(".axis.times span").allTextContents()).join(), /^(\d\d:\d\d:\d\d,?){3}$/);
    await screenshot(name);
  }
});

further("sorting and searches are in the URL", async () => {
  cli(["topic", "create", "linked-a", "--partitions=2"]);
  cli(["topic", "create", "linked-b", "--partitions=1"]);
  cli(["produce", "linked-b"], "needle\nhay\n");
  await page.goto(`${cluster.url}topics?sort=unknown&page=-1`);
  await page.getByLabel("Search topics").fill("linked-");
  await click("button", "Partitions");
  await click("button", "Partitions");
  await page.waitForURL((url) => url.searchParams.get("reverse") === "true");
  await page.reload();
  await firstName().filter({ hasText: "linked-b" }).waitFor();
  assert.equal(await page.getByLabel("Search topics").inputValue(), "linked-");
  assert.equal(await page.getByRole("columnheader", { name: "Partitions" }).getAttribute("aria-sort"), "ascending");
  await click("link", "linked-b");
  await page.getByLabel("Contains text").fill("needle");
  await page.keyboard.press("Enter");
  await page.waitForURL(/text=needle/);
  await page.reload();
  await see("Showing 1 record from 1 partition, newest first. The search is complete: 2 records scanned.");
});

further("numbers are aligned right, and a long name leaves all columns in view", async () => {
  const name = `long${"W".repeat(200)}`;
  cli(["queue", "create", name, "--partitions=1"]);
  for (const [kind, column] of [["topics", 1], ["queues", 3]]) {
    await page.goto(`${cluster.url}${kind}?search=longW`);
    await page.getByRole("link", { name }).waitFor();
    const layout = await page.evaluate((column) => {
      const table = document.querySelector("table");
      return [...[...table.rows].map((row) => getComputedStyle(row.cells[column]).textAlign), table.offsetWidth <= table.parentElement.offsetWidth];
    }, column);
    await screenshot(`long-${kind}`);
    assert.deepEqual(layout, ["right", "right", true], kind);
  }
});

further("a tombstone does not look like the text null", async () => {
  cli(["topic", "create", "erased", "--partitions=1"]);
  cli(["produce", "erased", "--json"], '{"key":"a","value":"null"}\n{"key":"b","value":null}\n');
  await page.goto(`${cluster.url}topics/erased`);
  await see("Showing 2 records");
  assert.deepEqual(await page.locator("summary > code").allTextContents(), ["null"]);
  assert.deepEqual(await page.locator("summary > em").allTextContents(), ["no value (tombstone)"]);
  await screenshot("tombstone");
});

further("a broker whose figures are missing is named", async () => {
  await page.route("**/api/topics?*", async (route) => {
    const json = await (await route.fetch()).json();
    await route.fulfill({ json: { ...json, missing: [{ name: "broker-9", reason: "it is busy" }], rows: [{ ...json.rows[0], partitions: 2, measuredPartitions: 1, storedBytes: 2_048 }] } });
  });
  await page.goto(`${cluster.url}topics`);
  await see("The figures of broker broker-9 are missing: it is busy.");
  await see("at least 2 KiB");
  await page.unrouteAll({ behavior: "wait" });
});

further("the overview shows disk use, and does not wait for it", async () => {
  let release;
  const released = new Promise((resolve) => { release = resolve; });
  const { members } = await (await fetch(`${cluster.url}api/cluster`)).json();
  const { id } = members.find((member) => member.name === "bookie-0");
  await page.route("**/api/disks?", async (route) => {
    await released;
    await route.fulfill({ json: { [id]: { totalBytes: 200 * 2 ** 30, freeBytes: 50 * 2 ** 30 } } });
  });
  await page.goto(cluster.url);
  await bookieRow("bookie-0").getByText("free at last report").waitFor();
  release();
  assert.equal(await meter("bookie-0").getAttribute("value"), "75");
  assert.equal(await meter("bookie-0").getAttribute("aria-valuetext"), "75%, 150 GiB of 200 GiB");
  await page.unrouteAll({ behavior: "wait" });
});

further("the table of bookies fits a window of 1,280 pixels", async () => {
  await page.route("**/api/cluster?", async (route) => {
    const json = await (await route.fetch()).json();
    const members = json.members.filter((member) => member.role === "bookie").map((bookie, i) => ({ ...bookie, name: `production-eu-bookie-${i}`, state: "ro", load: 123_456 }));
    await route.fulfill({ json: { ...json, members } });
  });
  await page.setViewportSize({ width: 1280, height: 760 });
  await page.goto(cluster.url);
  await meter("production-eu-bookie-0").waitFor();
  await screenshot("bookies");
  assert.ok(await page.locator(".scroll:has(meter)").evaluate((box) => box.scrollWidth <= box.clientWidth));
  await page.unrouteAll({ behavior: "wait" });
});

/** Adds traffic in steps, so that the charts have a shape. */
async function takePicture(path) {
  const loads = [];
  for (const rate of [1_000, 2_000, 1_500]) {
    loads.push(start(`--server=${cluster.server}`, "admin", "bench", "e2e", `--rate=${rate}`, "--duration=100s"));
    loads.at(-1).stderr.resume();
    await page.waitForTimeout(60_000);
  }
  await page.mouse.move(0, 0);
  await page.screenshot({ path });
  for (const load of loads) load.kill("SIGKILL");
}

further("the overview shows the traffic from before it was opened, also in a narrow, dark window", async () => {
  await page.goto(cluster.url);
  const load = start(`--server=${cluster.server}`, "admin", "bench", "produce", "--rate=500", "--duration=5m");
  load.stderr.resume();
  await page.getByRole("img", { name: /^Records per second: in [1-9]/ }).waitFor();
  await page.getByRole("img", { name: /^Write latency: p50 \d/ }).waitFor();
  await click("link", "Topics");
  await click("button", "Records/s");
  await page.locator("tbody tr:first-child td:nth-child(5)", { hasText: /^[1-9]/ }).waitFor();
  // The first response of a new page must fill the charts, because it gets no second one.
  let responses = 0;
  await page.route("**/api/traffic?*", (route) => (responses++ === 0 ? route.continue() : route.abort()));
  await page.goto(cluster.url);
  await page.locator("svg title", { hasText: /^\d\d:\d\d:\d\d: in [1-9]/ }).first().waitFor({ state: "attached" });
  await page.unrouteAll({ behavior: "wait" });
  const shorter = page.waitForResponse(/traffic\?spanMs=600000$/);
  await click("button", "10 minutes");
  const { stepMs, points, missing } = await (await shorter).json();
  assert.equal(stepMs, 5_000);
  assert.equal(points.at(-1).brokers + missing.length, 2);
  assert.ok(JSON.parse(cli(["stats", "traffic", "-o", "json"])).some((point) => point.recordsInPerSecond > 0));
  await meter("bookie-0").waitFor();
  await screenshot("overview");
  if (process.env.CONSOLE_PICTURE) await takePicture(process.env.CONSOLE_PICTURE);
  await page.emulateMedia({ colorScheme: "dark" });
  await page.setViewportSize({ width: 380, height: 760 });
  assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth));
  await screenshot("narrow");
  load.kill("SIGKILL");
  cluster.child.kill();
  await see("The broker does not respond.");
  await see("The cluster's health is unknown.");
});

test("actions are off unless enabled, and what a manifest owns says so", async () => {
  cluster = await up("processes", "--processes", "--bookies=2", "--set=broker.console=read-only");
  cli(["apply", "-f", "-"], "{apiVersion: tidemill.dev/v1alpha1, kind: Topic, metadata: {name: owned}, spec: {clusterRef: {name: demo}, partitions: 1}}");
  await page.goto(`${cluster.url}topics/owned`);
  await see("read-only here");
  await see("Actions are off.");
  await see("Showing 0 records");
  cli(["apply", "-f", "-"], "{apiVersion: tidemill.dev/v1alpha1, kind: ConsumerGroup, metadata: {name: owned}, spec: {clusterRef: {name: demo}, mode: Queue}}");
  await page.goto(`${cluster.url}queues/owned`);
  await see("read-only here");
  const send = () => fetch("/ui/api/publish", { method: "POST", headers: { "tidemill-console": "1" }, body: "name=owned" }).then((r) => r.text());
  assert.match(await page.evaluate(send), /actions are off/);
});

further("a frozen bookie shows its last reported free space, and the others their disk use", async () => {
  const pid = Number(readFileSync(join(folder, "processes", "pids", "bookie-1.pid"), "utf8"));
  process.kill(pid, "SIGSTOP");
  try {
    await page.goto(cluster.url);
    await bookieRow("bookie-0").getByText(/^[\d.,]+ \w*B of [\d.,]+ \w+B$/).waitFor();
    await bookieRow("bookie-1").getByText(/^[\d.,]+ \w*B free at last report$/).waitFor();
    assert.equal(await page.getByRole("alert").count(), 0);
  } finally {
    process.kill(pid, "SIGCONT");
  }
  await page.reload();
  await meter("bookie-1").waitFor();
});

further("a mirror shows its topics, its lag, and a source that is gone", async () => {
  const small = ["--bookies=1", "--set=broker.internal-partitions=2"];
  const source = await up("source", ...small, "--kafka=127.0.0.1:0");
  cluster = source;
  cli(["topic", "create", "orders", "--partitions=1"]);
  cli(["produce", "orders"], "first\n");
  cli(["consume", "orders", "--group=billing", "--until-end"]);
  cluster = await up("standby", ...small, `--mirror-from=${source.kafka}`);
  await page.goto(`${cluster.url}mirrors`);
  await click("link", "default");
  await page.getByRole("row").filter({ hasText: "billing" }).filter({ hasText: "Copied" }).waitFor();
  await click("link", "orders");
  await see("It refuses writes until it is promoted.");
  cli(["consume", "orders", "--max=1"]);
  cli(["mirror", "alter", "default", "--max-lag=1s"]);
  source.child.kill();
  await page.goto(`${cluster.url}mirrors/default`);
  await see("SourceUnreachable");
  await see("above the limit");
  await screenshot("mirror");
  cli(["mirror", "promote", "default", "--force"]);
  await page.getByRole("row").filter({ hasText: "Promoted" }).filter({ hasText: "Forced" }).waitFor();
});

/** A browser that trusts only the key of the server at `url`, after Node has verified its certificate. */
async function trusting(url, ca) {
  const socket = connect({ host: "127.0.0.1", port: Number(new URL(url).port), ca });
  await once(socket, "secureConnect");
  const key = new X509Certificate(socket.getPeerCertificate().raw).publicKey.export({ type: "spki", format: "der" });
  socket.destroy();
  return launch(`--ignore-certificate-errors-spki-list=${createHash("sha256").update(key).digest("base64")}`);
}

test("a secure console shows each user what its grants allow", async () => {
  const { server, url, child } = await up("secure", "--secure", "--bookies=1", "--set=broker.internal-partitions=2");
  const [caFile, admin] = [join(folder, "secure/tls/ca.crt"), readFileSync(join(folder, "secure/admin.token"), "utf8").trim()];
  const env = { ...process.env, TIDEMILL_CA_FILE: caFile, TIDEMILL_TOKEN: admin };
  const manage = (...args) => execFileSync(BINARY, [`--server=${server}`, ...args], { env, encoding: "utf8", stdio: "pipe" }).trim();
  for (const name of ["orders", "salaries"]) manage("topic", "create", name, "--partitions=1");
  manage("queue", "create", "payroll");
  const feed = (input, ...args) => execFileSync(BINARY, [`--server=${server}`, ...args], { env, input, stdio: "pipe" });
  for (const name of ["orders", "salaries"]) feed(schemaManifest(`${name}-value`, `${name}_field`), "apply", "-f", "-");
  for (const id of [1, 2]) feed(JSON.stringify({ value: framed(id, [0, 8, 7]) }), "produce", "orders", "--json");
  const token = manage("user", "create", "reader", "--allow=read:topic:orders", "-o", "token");
  const slow = manage("user", "create", "slow", "--allow=read:queue:jobs-*", "--quota-bytes-out=1", "-o", "token");
  await browser.close();
  await trusting(url, readFileSync(caFile));
  const status = (path, bearer) => page.evaluate(([path, bearer]) =>
    fetch(`/ui/api/${path}`, { headers: bearer ? { authorization: `Bearer ${bearer}` } : {} }).then((r) => r.status), [path, bearer]);
  async function signIn(text) {
    await page.getByLabel("Token").fill(text);
    await click("button", "Sign in");
  }

  await page.goto(url);
  await signIn("tm_wrong");
  await see("not valid");
  await screenshot("sign-in");
  await signIn(token);
  await see("Signed in as reader");
  await see("describe:cluster");
  await screenshot("limited");
  await click("link", "Topics");
  await page.getByRole("link", { name: "orders" }).waitFor();
  assert.doesNotMatch(await page.locator("body").innerText(), /salaries|Users|Tenants/);
  await click("link", "orders");
  await see("End offset");
  await see(/orders_?field/i);
  await page.locator("summary", { hasText: "not decoded" }).click();
  await see(/Value not decoded: .*read:subject/);
  assert.doesNotMatch(await page.locator("body").textContent(), /salaries/);
  await click("link", "Schemas");
  await see("orders-value");
  assert.doesNotMatch(await page.locator("body").textContent(), /salaries/);
  await click("link", "orders-value");
  await see("int32 orders_field");
  await page.goto(`${url}topics/orders`);
  await see("End offset");
  await see("Showing 2 records");
  assert.deepEqual(await buttons(), ["Go to the records", "Browse", "Newer", "Older", "Follow", "Show defaults"]);
  const publish = (bearer) => fetch("/ui/api/publish", { method: "POST", headers: { "tidemill-console": "1", authorization: `Bearer ${bearer}` }, body: "name=orders" }).then((r) => r.text());
  assert.match(await page.evaluate(publish, token), /lacks the grant write:topic:orders/);
  manage("policy", "set", "payroll-limit", "^payroll$", "max-length=10");
  await click("link", "Policies");
  await see("There are no policies that your grants let you see.");
  await click("link", "Connections");
  await page.getByRole("cell", { name: "reader", exact: true }).first().waitFor();
  assert.deepEqual(new Set(await page.locator("tbody td:first-child").allTextContents()), new Set(["reader"]));
  for (const path of ["cluster", "disks", "traffic", "users", "tenants", "tenant?name=t", "backlog?name=q", "bindings?name=q", "mirrors", "mirror?name=m", "workers?name=q", "groups?topic=salaries", "queues?topic=salaries", "topic?name=salaries", "records?name=salaries", "record?name=salaries&partition=0&offset=0", "group?name=g", "queue?name=q", "messages?name=q", "message?name=q&from=1-0-0", "exchange?name=x", "route?name=x", "subject?name=salaries-value", "record?name=orders&partition=0&offset=1&decode=value"]) {
    assert.deepEqual([await status(path), await status(path, token)], [401, 403], path);
  }
  const resolved = (bearer) => page.evaluate((bearer) =>
    fetch("/ui/api/resolve?kind=queues&name=payroll", { headers: { authorization: `Bearer ${bearer}` } }).then((r) => r.json()), bearer);
  assert.deepEqual([(await resolved(token)).stored, (await resolved(admin)).stored], [null, "payroll"]);
  let log = "";
  child.stderr.on("data", (chunk) => { log += chunk; });
  assert.equal(await status("records?name=orders&text=needle", token), 200);
  const isAudited = () => log.split("\n").some((line) => ["allowed", "reader", "records", "topic:orders"].every((word) => line.includes(word)));
  while (!isAudited()) await once(child.stderr, "data", { signal: AbortSignal.timeout(LIMIT_MS) });
  assert.deepEqual([await status("session", slow), await status("session", slow)], [200, 429]);

  feed("job\n", "queue", "send", "payroll");
  manage("group", "reset", "audit", "--topic=orders", "--to=earliest", "--execute");
  async function offered(path, ...texts) {
    await page.goto(url + path);
    for (const text of texts) await see(text);
    return buttons();
  }
  manage("user", "alter", "reader", "--allow=read:queue:payroll", "--allow=describe:group:audit", "--allow=describe:topic:salaries");
  assert.deepEqual(await offered("topics/salaries", "End offset", "lacks the grant read:topic:salaries"), []);
  assert.deepEqual(await offered("groups/audit", "End offset"), []);
  assert.deepEqual(await offered("queues/payroll", "Length limit", /^job$/), []);
  manage("user", "alter", "reader", "--allow=manage:queue:payroll", "--allow=read:group:audit");
  await page.getByRole("checkbox").waitFor();
  assert.deepEqual(await buttons(), ["Pause", "Change a setting", "Purge", "Select page", "Select none", "Redrive selected", "Delete selected"]);
  assert.deepEqual(await offered("groups/audit", "End offset"), ["Reset offsets", "Shift"]);

  manage("user", "delete", "reader", "--yes");
  await see("You were signed out");
  await signIn(admin);
  await click("link", "Users");
  await see("read:topic:jobs-*");
  await screenshot("users");

  const team = manage("user", "create", "team", "--allow=all:queue:team-*", "--allow=all:exchange:team-*", "-o", "token");
  for (const line of ["queue create team-jobs --dead-letter=team-dead", "exchange create team-rest", "exchange create team-in --alternate=team-rest", "exchange bind team-in --queue=team-jobs"]) {
    execFileSync(BINARY, [`--server=${server}`, ...line.split(" ")], { env: { ...env, TIDEMILL_TOKEN: team }, stdio: "pipe" });
  }
  manage("user", "alter", "team", "--deny=read:exchange:team-in", "--deny=read,write:topic:team-jobs");
  // The binding, and the dead-lettering or the alternate.
  for (const [list, name] of [["Queues", "team-jobs"], ["Exchanges", "team-in"]]) {
    await click("link", list);
    await click("link", name);
    await page.getByText('(stopped: its owner "team" lacks the grant ').nth(1).waitFor();
  }
  manage("user", "delete", "team", "--yes");
  await click("button", "Sign out");
  await page.getByLabel("Token").waitFor();
  assert.equal(await page.evaluate("sessionStorage.length + localStorage.length"), 0);
});

test("no page broke the content security policy or loaded anything from elsewhere", () => {
  assert.deepEqual(violations, []);
});
