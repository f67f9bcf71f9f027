// The login form, the current user and the logout button.

import { ask, field, h } from "./lib.js";

const person = document.getElementById("person");

/** Shows the login form, and calls `enter` on success. */
export function login(content, enter) {
  const wrong = h("p", { class: "wrong", role: "alert" });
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
  content.replaceChildren(h("form", { class: "card login", submit }, heading, field("User", name), field("Password", password), wrong, button));
  name.focus();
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
