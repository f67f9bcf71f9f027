// The console's router and navigation.

import { empty, h, heading, loadPermissions, may, update } from "./lib.js";
import { greet, login, resume } from "./login.js";
import { acls } from "./acls.js";
import { backups } from "./backups.js";
import { deleted } from "./deleted.js";
import { group, groups } from "./groups.js";
import { mirrors } from "./mirrors.js";
import { nodes } from "./nodes.js";
import { overview } from "./overview.js";
import { quotas } from "./quotas.js";
import { schemas, subject } from "./schemas.js";
import { topic } from "./topic.js";
import { topics } from "./topics.js";
import { transactions } from "./transactions.js";
import { users } from "./users.js";

const seesCluster = () => may("describe");

/** The navigation. Each page has its address, title, function, and whether the user has any use for it. */
const SECTIONS = {
  Cluster: [
    ["/", "Overview", overview, seesCluster],
    ["/nodes", "Nodes", nodes, seesCluster],
  ],
  Data: [
    ["/topics", "Topics", topics, () => true],
    ["/schemas", "Schemas", schemas, () => true],
    ["/groups", "Consumer groups", groups, () => seesCluster() || may("describe", "group")],
    ["/transactions", "Transactions", transactions, () => seesCluster() || may("describe", "transactional_id")],
  ],
  Security: [
    ["/users", "Users", users, seesCluster],
    ["/acls", "ACLs", acls, seesCluster],
    ["/quotas", "Quotas", quotas, () => may("describe-configs")],
  ],
  Recovery: [
    ["/deleted", "Deleted topics", deleted, () => seesCluster() || may("delete", "topic")],
    ["/backups", "Backups", backups, seesCluster],
    ["/mirrors", "Mirrors", mirrors, seesCluster],
  ],
};

/** The pages about one resource: the address pattern, the kind of resource, the function, and the name in ACLs if that differs. */
const DETAILS = [
  [/^\/topics\/([^/]+)(?:\/(records|keys|partitions|groups|settings))?$/, "topic", topic],
  [/^\/groups\/([^/]+)$/, "group", group],
  [/^\/schemas\/([^/]+)(?:\/(\d+))?$/, "topic", subject, (name) => name.replace(/-(key|value)$/, "")],
];

const [main, navigation, menu] = ["main", "pages", "menu"].map((id) => document.getElementById(id));
let shown = new AbortController();

function showNavigation(address) {
  const link = ([target, title]) => h("a", { href: `#${target}`, "aria-current": `${address}/`.startsWith(`${target}/`) && "page" }, title);
  update(navigation, Object.entries(SECTIONS).map(([title, pages]) => {
    const links = pages.filter(([, , , isUsable]) => isUsable()).map(link);
    return links.length > 0 && h("div", {}, h("span", {}, title), links);
  }));
}

function entitle(title) {
  document.title = `${title} · Ringmain`;
}

async function route(content, signal) {
  const deny = (title, text) => content.append(heading(title), empty(text));
  await loadPermissions({}, signal);
  if (location.hash.length <= 2 && !seesCluster()) history.replaceState(null, "", "#/topics");
  const address = location.hash.slice(1) || "/";
  showNavigation(address);
  for (const [pattern, kind, page, resource = (name) => name] of DETAILS) {
    const [, encoded, tab] = pattern.exec(address) ?? [];
    if (!encoded) continue;
    const name = decodeURIComponent(encoded);
    entitle(name);
    await loadPermissions({ [kind]: resource(name) }, signal);
    return may("describe", kind) ? page(content, signal, name, tab) : deny(name, `You do not have permission to see a ${kind} with this name.`);
  }
  const [, title = "Not found", page, isUsable] = Object.values(SECTIONS).flat().find(([target]) => target === address) ?? [];
  entitle(title);
  if (!page) return deny(title, "There is no such page.");
  return isUsable() ? page(content, signal) : deny(title, "You do not have permission to see this page.");
}

/** Cancels the current page's requests and streams, and closes its dialog. */
function leave() {
  shown.abort();
  menu.setAttribute("aria-expanded", "false");
  document.querySelector("dialog")?.close();
}

async function show(first = false) {
  leave();
  shown = new AbortController();
  const { signal } = shown;
  const content = h("div", { "aria-busy": "true" });
  main.replaceChildren(content);
  try {
    await route(content, signal);
  } catch (error) {
    if (signal.aborted) return;
    content.replaceChildren(heading("This page could not be loaded"), h("p", { class: "banner bad", role: "alert" }, error.message));
  }
  content.removeAttribute("aria-busy");
  // Move keyboard focus into the new page.
  if (!first && !signal.aborted && !main.contains(document.activeElement)) main.focus({ preventScroll: true });
}

/** Renders the console for the current user, at startup and after a login or logout. */
function enter(first = false) {
  greet(() => {
    // The next user may have no access to this page.
    history.replaceState(null, "", "#/");
    enter();
  }, demand);
  show(first);
}

/** Replaces the current page with the login form. */
function demand(_event, failed = undefined) {
  if (main.querySelector(".login")) return;
  leave();
  entitle("Log in");
  navigation.replaceChildren();
  login(main, enter, failed);
}

menu.addEventListener("click", () => menu.setAttribute("aria-expanded", menu.getAttribute("aria-expanded") !== "true"));
document.querySelector(".skip").addEventListener("click", (event) => {
  // Following the link would change the fragment, which is the page's address.
  event.preventDefault();
  main.focus();
});
addEventListener("hashchange", () => show());
addEventListener("login", demand);
resume().then(() => enter(true), (error) => demand(undefined, error.message));
