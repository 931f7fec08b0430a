// Signing in and out.

import { chooseUser, hasChosenUser, hasToken, isEncrypted, session, signIn, signOut } from "./api.js";
import { code, field, h, muted, problem } from "./dom.js";
import { visible } from "./format.js";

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

/** Offers the users that a token's groups belong to. @param {{users: string, user_count: string}} details Of the refusal. */
export function userChoice({ users, user_count: count }) {
  const names = users.split(",");
  const other = h("input", { required: true, pattern: "[A-Za-z0-9._@\\-]+", maxlength: 253 });
  function submit(event) {
    event.preventDefault();
    chooseUser(other.value);
  }
  return h("section", { class: "sign-in" }, h("p", {}, "You act as one user at a time, with only that user's grants."),
    h("div", { class: "controls" }, names.map((name) => h("button", { click: () => chooseUser(name) }, name))),
    names.length < Number(count) && h("form", { submit }, field("Another user", other), h("div", { class: "controls" }, h("button", {}, "Continue"))),
    hasToken() && h("div", { class: "controls" }, h("button", { click: () => signOut() }, "Sign out")));
}

/** For a token that a proxy has added. Pasting another one would not help. @param {string} reason */
export const proxyRefusal = (reason) => h("section", { class: "sign-in" }, problem(reason),
  muted("The cluster has refused the token from your login. Show this message to an administrator."));

/** Who is signed in. A client certificate and a proxy's session cannot be signed out. */
export function account() {
  const user = h("strong", {}, session.user);
  return h("div", { class: "account" }, h("span", {}, "Signed in as ", session.person ? [h("bdi", {}, visible(session.person)), " (", user, ")"] : user),
    hasChosenUser() && h("button", { click: () => chooseUser() }, "Switch user"),
    hasToken() && h("button", { click: () => signOut() }, "Sign out"));
}
