// Makes the fields optional that a message has gained since its first release, in the generated stubs in build/gen.
// ts-proto requires every scalar field, so a program's existing request literals would neither compile nor be encoded.
import { execFileSync } from "node:child_process";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";

// The releases of this library, newest first: 0.5.0 and 0.4.0.
const RELEASES = ["c398ddd7", "23204870"];
const STUBS = "build/gen/tidemill/v1";

const normalize = (name) => name.replaceAll("_", "").toLowerCase();

/** Returns the generated name and the fields of each message, including the nested ones. */
function fieldsOf(messages = [], prefix = "") {
  return messages.flatMap(({ name, field = [], nestedType }) => [
    [prefix + name, field.map((each) => normalize(each.name))],
    ...fieldsOf(nestedType, `${prefix}${name}_`),
  ]);
}

function makeOptional(source, message, field) {
  const replace = (pattern, replacement) => {
    if (!pattern.test(source)) throw new Error(`cannot make ${message}.${field} optional: nothing matches ${pattern}`);
    source = source.replace(pattern, replacement);
  };
  replace(new RegExp(`(^export interface ${message} \\{[^]*?^  ${field}):`, "m"), "$1?:");
  replace(new RegExp(`^  encode\\(\\s*message: ${message},[^]*?^  \\},`, "m"), (encoder) =>
    encoder.replace(new RegExp(`message\\.${field}\\b(?! of type)`, "g"), `($& ?? createBase${message}().${field})`),
  );
  return source;
}

const files = RELEASES.flatMap((commit) => {
  const args = ["build", `../../e2e/releases/${commit}/api.binpb`, "-o", "-#format=json"];
  const api = JSON.parse(execFileSync("buf", args, { maxBuffer: 64 << 20 }));
  return api.file.filter((file) => file.package === "tidemill.v1");
});
const released = new Map(files.flatMap((file) => fieldsOf(file.messageType)));
for (const name of readdirSync(STUBS)) {
  let source = readFileSync(`${STUBS}/${name}`, "utf8");
  for (const [, message, body] of source.matchAll(/^export interface (\w+) \{$([^]*?)^\}/gm)) {
    for (const [, field] of released.has(message) ? body.matchAll(/^ {2}(\w+):/gm) : []) {
      if (!released.get(message).includes(normalize(field))) source = makeOptional(source, message, field);
    }
  }
  writeFileSync(`${STUBS}/${name}`, source);
}
