// The console's router.

import { ask, h } from "./lib.js";
import { greet, login, resume } from "./login.js";
import { overview } from "./overview.js";
import { topics } from "./topics.js";
import { topic } from "./topic.js";
import { group, groups } from "./groups.js";
import { nodes } from "./nodes.js";

const PAGES = [
  [/^\/$/, "Overview", overview],
  [/^\/topics$/, "Topics", topics],
  [/^\/topics\/([^/]+)(?:\/(records|partitions|groups|settings))?$/, "Topics", topic],
  [/^\/groups$/, "Groups", groups],
  [/^\/groups\/([^/]+)$/, "Groups", group],
  [/^\/nodes$/, "Nodes", nodes],
];

const main = document.getElementById("main");
let shown = new AbortController();

async function show(first = false) {
  // Cancel the previous page's requests and streams.
  shown.abort();
  shown = new AbortController();
  const { signal } = shown;
  const address = location.hash.slice(1) || "/";
  const [found, name, page] = PAGES.map(([pattern, name, page]) => [pattern.exec(address), name, page]).find(([found]) => found) ?? [];
  for (const link of document.querySelectorAll("header nav a")) {
    if (link.textContent === name) link.setAttribute("aria-current", "page");
    else link.removeAttribute("aria-current");
  }
  const content = h("div");
  main.replaceChildren(content);
  try {
    if (!page) throw new Error("There is no such page.");
    const pieces = found.slice(1).map((piece) => piece && decodeURIComponent(piece));
    document.title = `${pieces[0] ?? name} · Ringmain`;
    await page(content, signal, ...pieces);
  } catch (error) {
    if (signal.aborted) return;
    content.replaceChildren(h("h1", {}, name ?? "Not found"), h("p", { class: "wrong", role: "alert" }, error.message));
  }
  // Move keyboard focus into the new page.
  if (!first && !signal.aborted) main.focus();
}

/** Renders the console for the current user, at startup and after a login or logout. */
function enter(first = false) {
  greet(() => enter(), demand);
  show(first);
  ask("/v1/cluster/health").then(({ node, version }) => {
    document.getElementById("node").textContent = `node ${node}, version ${version}`;
  }).catch(() => {});
}

/** Replaces the current page with the login form. */
function demand(_event, failed = undefined) {
  if (main.querySelector(".login")) return;
  shown.abort();
  document.title = "Log in · Ringmain";
  login(main, enter, failed);
}

addEventListener("hashchange", () => show());
addEventListener("login", demand);
resume().then(() => enter(true), (error) => demand(undefined, error.message));
