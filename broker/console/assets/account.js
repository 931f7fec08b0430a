// Signing in and out.

import { hasToken, isEncrypted, session, signIn, signOut } from "./api.js";
import { code, field, h, muted, problem } from "./dom.js";

/** @param {string | null} reason Why the last token was refused. */
export function signInForm(reason) {
  if (!isEncrypted) {
    const url = `https://${location.host}${location.pathname}`;
    return h("section", { class: "sign-in" }, problem("This console needs a token, and does not send one over plain HTTP."),
      h("p", {}, "Open ", h("a", { href: url }, url), " instead."));
  }
  const status = h("div", {}, reason && problem(reason));
  // The input has no name, so no submission of the form can put it into a URL.
  const token = h("input", { type: "password", required: true, autocomplete: "off", autofocus: true });
  async function submit(event) {
    event.preventDefault();
    try {
      await signIn(token.value.trim());
    } catch (error) {
      status.replaceChildren(problem(error.message));
    }
  }
  return h("section", { class: "sign-in" },
    h("form", { submit }, field("Token", token), status, h("div", { class: "controls" }, h("button", { class: "primary" }, "Sign in"))),
    muted("An administrator creates a token with ", code("tidemill user create NAME --allow GRANT -o token"),
      ". A ServiceAccount or OIDC token of a user works too. With ", code("tidemill up --secure"), ", the administrator's token is in ",
      code("admin.token"), " in the data directory."),
    muted("Only this tab keeps the token."));
}

/** Who is signed in. A client certificate cannot be signed out. */
export function account() {
  return h("div", { class: "account" }, h("span", {}, "Signed in as ", h("strong", {}, session.user)),
    hasToken() && h("button", { click: () => signOut() }, "Sign out"));
}
