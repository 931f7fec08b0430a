// The dialog that changes one setting of a topic or queue.

import { act, read } from "./api.js";
import { action, code, field, h, muted, problem } from "./dom.js";

/** Descriptions mark code with backticks. @param {string} text */
const marked = (text) => text.split("`").map((part, i) => (i % 2 === 1 ? code(part) : part));

/** @param {"topic" | "queue"} kind @param {string} name @param {() => void} changed */
function settingForm(kind, name, changed) {
  const [choice, suffix] = [h("select", { required: true }), h("input", {})];
  const [value, words] = [h("input", { list: "setting-words", autocomplete: "off" }), h("datalist", { id: "setting-words" })];
  const [about, suffixField, question] = [h("div", {}), h("div", {}), h("div", {})];
  let [rows, values, confirmed, submit] = [[], {}, "", null];
  const row = () => rows[choice.selectedIndex];
  const key = () => (row().prefix ? row().prefix + suffix.value : row().key);

  /** A confirmation holds only for the change that was shown. */
  function forget() {
    confirmed = "";
    question.replaceChildren();
    if (submit) submit.textContent = "Change";
  }
  function showValue() {
    value.value = values[key()] ?? "";
    forget();
  }
  function showRow() {
    about.replaceChildren(muted(marked(row().description)), muted(`An empty value resets it. Default: ${row().default}.`));
    words.replaceChildren(...row().words.map((word) => h("option", { value: word })));
    suffixField.replaceChildren(row().prefix ? field("Name", suffix) : "");
    showValue();
  }
  async function load() {
    ({ rows, values } = await read(`${kind}-settings`, { name }));
    choice.replaceChildren(...rows.map((setting) => h("option", {}, setting.key)));
    showRow();
  }
  async function run(button) {
    const asked = { key: key(), value: value.value };
    const result = await act(`alter-${kind}`, { name, ...asked, confirmed });
    if (result.changed) {
      changed();
      return `${asked.key} was ${asked.value.trim() ? "changed" : "reset"}.`;
    }
    if (asked.key !== key() || asked.value !== value.value) return;
    [confirmed, submit] = [result.consequence, button];
    question.replaceChildren(problem(`Warning: ${confirmed}. Nothing has changed yet.`));
    button.textContent = "Change anyway";
  }
  choice.addEventListener("change", showRow);
  suffix.addEventListener("input", showValue);
  value.addEventListener("input", forget);
  load().catch((error) => about.replaceChildren(problem(error.message)));
  return { body: [field("Setting", choice), about, suffixField, field("Value", value), words, question], confirm: "Change", run };
}

/** @param {"topic" | "queue"} kind @param {string} name @param {() => void} changed */
export function changeSetting(kind, name, changed) {
  return h("div", { class: "controls" }, action("Change a setting", () => settingForm(kind, name, changed)));
}
