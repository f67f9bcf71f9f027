// The login form, the current user and the logout button.

import { ask, field, h } from "./lib.js";

const person = document.getElementById("person");

/** The key under which a login through the identity provider is kept while the browser is away. */
const PENDING = "ringmain-login";
const redirect_uri = location.origin + location.pathname;

/** Sends the browser to the identity provider. */
async function authorize() {
  const { url, state, verifier } = await ask("/oidc", "POST", { redirect_uri });
  sessionStorage.setItem(PENDING, JSON.stringify({ state, verifier, hash: location.hash }));
  location.assign(url);
}

/** Completes the login if the browser has come back from the identity provider. Throws if it has failed. */
export async function resume() {
  const parameters = new URLSearchParams(location.search);
  if (!parameters.has("state")) return;
  const pending = JSON.parse(sessionStorage.getItem(PENDING));
  sessionStorage.removeItem(PENDING);
  history.replaceState(null, "", redirect_uri + (pending?.hash ?? ""));
  if (pending?.state !== parameters.get("state")) throw new Error("That login was not begun in this tab.");
  if (parameters.has("error")) throw new Error(`The provider has refused the login: ${parameters.get("error_description") ?? parameters.get("error")}`);
  await ask("/oidc", "POST", { redirect_uri, grant: { code: parameters.get("code"), verifier: pending.verifier } });
}

/** Shows the login form, with the reason why an earlier attempt has `failed`, and calls `enter` on success. */
export function login(content, enter, failed) {
  // The previous user's notices may name what the next one may not see.
  document.getElementById("notices").replaceChildren();
  const wrong = h("p", { class: "wrong", role: "alert" }, failed);
  const button = h("button", { class: "main", type: "submit" }, "Log in");
  const name = h("input", { name: "user", autocomplete: "username", autocapitalize: "none", spellcheck: "false", required: true });
  const password = h("input", { name: "password", type: "password", autocomplete: "current-password", required: true });
  const submit = async (event) => {
    event.preventDefault();
    button.disabled = true;
    wrong.textContent = "";
    try {
      await ask("/session", "POST", { user: name.value, password: password.value });
      enter();
    } catch (error) {
      wrong.textContent = error.message;
      password.select();
    }
    button.disabled = false;
  };
  const heading = h("h1", {}, "Log in");
  content.replaceChildren(h("form", { class: "card login", submit }, heading, field("Username", name), field("Password", password), wrong, button));
  name.focus();
  const click = () => authorize().catch((error) => (wrong.textContent = error.message));
  ask("/oidc").then(({ has_provider }) => {
    if (has_provider) button.after(h("button", { type: "button", click }, "Log in with single sign-on"));
  }).catch(() => {});
}

/** Shows the current user. Calls `left` after a logout, and `demand` when the login button is clicked. */
export async function greet(left, demand) {
  const { user, can_log_in, has_session } = await ask("/session").catch(() => ({}));
  const out = async () => {
    await ask("/session", "DELETE").catch(() => {});
    left();
  };
  // A user authenticated by certificate has no session, and can still log in as another user.
  const button = has_session ? h("button", { type: "button", click: out }, "Log out") : can_log_in && h("button", { type: "button", click: demand }, "Log in");
  person.replaceChildren(...[user && h("span", { class: "quiet" }, user), button].filter(Boolean));
}
