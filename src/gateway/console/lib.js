// Shared helpers for elements, formatting, requests and streams. Text is always inserted as text, never as markup.

const present = (children) => children.flat(Infinity).filter((child) => child !== undefined && child !== null && child !== false);

/** Creates an element: `h("a", { href }, "text", child)`; function-valued properties become event listeners. */
export function h(name, properties = {}, ...children) {
  const element = document.createElement(name);
  for (const [key, value] of Object.entries(properties)) {
    if (value === undefined || value === null || value === false) continue;
    if (typeof value === "function") element.addEventListener(key, value);
    else element.setAttribute(key, value === true ? "" : value);
  }
  element.append(...present(children));
  return element;
}

export const number = (value) => (value === null || value === undefined ? "–" : Math.round(value).toLocaleString("en"));

/** Formats a count with its noun, pluralized with an s. */
export const counted = (count, name) => `${number(count)} ${name}${count === 1 ? "" : "s"}`;

export function rate(value) {
  if (value === null || value === undefined) return "–";
  return value >= 10 || value === 0 ? number(value) : value.toFixed(1);
}

export function bytes(value) {
  if (value === null || value === undefined) return "–";
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
  let unit = 0;
  while (value >= 1024 && unit < units.length - 1) [value, unit] = [value / 1024, unit + 1];
  return `${unit === 0 ? Math.round(value) : value.toFixed(1)} ${units[unit]}`;
}

export function micros(value) {
  if (value === null || value === undefined) return "–";
  return value >= 1000 ? `${(value / 1000).toFixed(value >= 10000 ? 0 : 1)} ms` : `${Math.round(value)} µs`;
}

export function duration(milliseconds) {
  if (milliseconds === null || milliseconds === undefined) return "–";
  const [unit, size] = [["d", 864e5], ["h", 36e5], ["min", 6e4]].find(([, size]) => milliseconds >= 2 * size) ?? ["s", 1000];
  return milliseconds > 0 && milliseconds < 1000 ? `${number(milliseconds)} ms` : `${number(milliseconds / size)} ${unit}`;
}

export function time(milliseconds) {
  if (milliseconds < 0) return "–";
  const date = new Date(milliseconds);
  // A timestamp in nanoseconds is out of range for Date.
  return Number.isNaN(date.getTime()) ? String(milliseconds) : date.toISOString().replace("T", " ").replace("Z", "");
}

/** Parses a datetime-local field as UTC, the time zone of the tables, into milliseconds. */
export const utc = (text) => new Date(`${text}Z`).getTime();

/** A template tag that URL-encodes the interpolated values. */
export const path = (strings, ...pieces) => strings.reduce((all, part, place) => all + encodeURIComponent(pieces[place - 1]) + part);

/** Builds a query string, omitting empty parameters. */
export function query(parameters) {
  const given = Object.entries(parameters).filter(([, value]) => value !== "" && value !== null && value !== undefined);
  return given.length ? `?${new URLSearchParams(given)}` : "";
}

/** Resolves an API path relative to the console, which a proxy may serve under a path prefix. */
const reached = (address) => new URL(`..${address}`, import.meta.url);

/** Sends a request. On failure, throws an Error with the broker's message. */
export async function ask(address, method = "GET", body = undefined, signal = undefined) {
  // Cross-site pages cannot send this header. The broker cannot rely on Host to detect them, as a proxy may rewrite it.
  const headers = { "ringmain-console": "1" };
  if (body !== undefined) headers["content-type"] = "application/json";
  const text = body === undefined ? undefined : JSON.stringify(body);
  let response;
  try {
    response = await fetch(reached(address), { method, headers, body: text, signal });
  } catch (error) {
    if (error.name === "AbortError") throw error;
    throw new Error("the broker is not responding");
  }
  const document = await response.json().catch(() => undefined);
  // A failed login attempt is reported in the login form itself.
  if (response.status === 401 && !(["/session", "/oidc"].includes(address) && method === "POST")) dispatchEvent(new Event("login"));
  if (!response.ok) throw Object.assign(new Error(document?.detail ?? document?.message ?? `the broker responded with ${response.status}`), { status: response.status, code: document?.code });
  if (document === undefined) throw new Error("the response was incomplete");
  return document;
}

/**
 * Follows an event stream while the page is visible and `signal` is not aborted. Browsers allow six connections per host across
 * all tabs, so a hidden tab holds none. If events have ids, the stream starts after `last` and resumes after the latest one.
 */
export function watch(address, signal, take, tell = () => {}, last = "") {
  let source;
  const open = () => {
    // Browsers send Last-Event-ID only when they reconnect, not for a new EventSource.
    const opened = new EventSource(reached(last ? `${address}${address.includes("?") ? "&" : "?"}after=${last}` : address));
    source = opened;
    source.onopen = () => tell("");
    source.onmessage = (event) => {
      last = event.lastEventId;
      tell("");
      take(JSON.parse(event.data));
    };
    source.onerror = () => {
      tell("The broker is not responding. Retrying.");
      if (opened.readyState !== EventSource.CLOSED) return;
      // Browsers do not reconnect after an error response, such as a proxy's while the broker starts.
      const again = () => setTimeout(() => source === opened && follow(), 3000);
      // They also hide the status, so fetch it separately and stop retrying on 400 or 403.
      ask(address, "GET", undefined, signal).then(again, (error) => [400, 403].includes(error.status) ? tell(error.message) : again());
    };
    source.addEventListener("problem", (event) => tell(JSON.parse(event.data).detail));
  };
  const follow = () => {
    source?.close();
    source = undefined;
    if (!document.hidden && !signal.aborted) open();
  };
  document.addEventListener("visibilitychange", follow, { signal });
  signal.addEventListener("abort", follow);
  follow();
}

/** Runs `load` now, and then at intervals while the page is visible. A failure of the first run throws; later ones show a banner. */
export async function poll(signal, load, milliseconds = 3000) {
  await load();
  const banner = h("p", { class: "banner warn", role: "status" });
  const again = async () => {
    if (signal.aborted) return;
    try {
      if (!document.hidden) await load();
      banner.remove();
    } catch (error) {
      if (signal.aborted) return;
      banner.textContent = `This page is out of date: ${error.message}. Retrying.`;
      if (!document.querySelector("main > .banner")) document.querySelector("main").prepend(banner);
    }
    setTimeout(again, milliseconds);
  };
  setTimeout(again, milliseconds);
}

/** Replaces an element's children if they differ, and keeps the focus and the tables' scroll positions. */
export function update(element, ...children) {
  const next = [...h("div", {}, children).childNodes];
  if (next.length === element.childNodes.length && next.every((node, index) => node.isEqualNode(element.childNodes[index]))) return;
  const controls = () => [...element.querySelectorAll("a, button, .scroll")];
  const focused = controls().indexOf(document.activeElement);
  const scrolled = [...element.querySelectorAll(".scroll")].map((table) => table.scrollLeft);
  element.replaceChildren(...next);
  element.querySelectorAll(".scroll").forEach((table, index) => { table.scrollLeft = scrolled[index] ?? 0; });
  controls()[focused]?.focus({ preventScroll: true });
}

let permissions = {};

/** Fetches the user's permissions. `resources` may name the topic or group that the page is about. */
export async function loadPermissions(resources, signal) {
  permissions = await ask(`/v1/permissions${query(resources)}`, "GET", undefined, signal);
}

/** Whether the user may perform an operation on the page's resource of that kind, or else on at least one. The broker enforces it. */
export const may = (operation, kind = "cluster") => permissions[kind].includes(operation.replace("_", "-"));

export const empty = (...text) => h("p", { class: "empty" }, text);

/** The empty state of a list from which ACLs may hide items. */
export const none = (things) => empty(permissions.restricted ? `There are no ${things} that you have permission to see.` : `There are no ${things}.`);

export const button = (text, click, kind = undefined) => h("button", { type: "button", class: kind, click }, text);

export const actions = (...buttons) => h("div", { class: "actions" }, buttons);

export const heading = (title, ...buttons) => h("div", { class: "heading" }, h("h1", {}, title), actions(buttons));

/** A topic's number of records, which is a lower bound while a partition is unavailable. */
export const recordCount = (topic) => topic?.partial ? `≥ ${number(topic.records)}` : number(topic?.records);

/** A topic's size in the whole cluster: a lower bound while some partitions have not reported theirs. */
export const topicSize = ({ cluster_size: size }) => `${size.unreported_partitions > 0 ? "≥ " : ""}${bytes(size.bytes)}`;

/** A status label; `tone` is "good", "warn" or "bad". */
export const badge = (text, tone = undefined) => h("span", { class: `badge ${tone || ""}` }, text);

/** A drop-down list; each option is a value or `[value, label]`. */
export const select = (name, options) => h("select", { name },
  options.map((option) => [option].flat()).map(([value, label]) => h("option", { value }, label ?? value)));

/** Headline figures, each `[label, value, tone]`. */
export const tiles = (figures) => h("dl", { class: "tiles" },
  figures.map(([label, value, tone]) => h("div", { class: "tile" }, h("dt", {}, label), h("dd", { class: tone }, value))));

/** A bar with its percentage. */
export function progress(label, done, total) {
  const value = total > 0 ? Math.floor(100 * Math.min(1, Math.max(0, done / total))) : 100;
  return h("span", { class: "progress" }, h("progress", { "aria-label": label, max: 100, value }), `${value}%`);
}

/** Shows a temporary notice, which screen readers also announce. */
export function notice(text, wrong = false) {
  const element = h("div", { class: wrong ? "notice wrong" : "notice" }, text);
  document.getElementById("notices").append(element);
  setTimeout(() => element.remove(), wrong ? 12000 : 5000);
}

/** The sort order of each table, keyed by its columns, because live pages keep recreating their tables. */
const sorted = new Map();

const UNITS = { KiB: 2 ** 10, MiB: 2 ** 20, GiB: 2 ** 30, TiB: 2 ** 40, PiB: 2 ** 50, ms: 1000, s: 1e6, min: 6e7, h: 36e8, d: 864e8 };

/** A cell's sort key: its number scaled by its unit, or else its text. */
function worth(row, place) {
  const text = row.children[place].textContent;
  const found = /^(-?[\d,]+(?:\.\d+)?)(?: ([A-Za-zµ]+)\b.*)?$/.exec(text);
  return found ? Number(found[1].replaceAll(",", "")) * (UNITS[found[2]] ?? 1) : text;
}

/** Numbers sort before text. */
function compare(one, other) {
  if (typeof one !== typeof other) return typeof one === "number" ? -1 : 1;
  return typeof one === "number" ? one - other : one.localeCompare(other, "en", { numeric: true });
}

/** A scrollable, sortable table. `columns` are the headings; a leading `>` aligns a column to the right. */
export function table(caption, columns, rows) {
  const name = columns.join();
  const right = columns.map((column) => column.startsWith(">"));
  const click = (place) => () => {
    const before = sorted.get(name);
    sorted.set(name, { place, down: before?.place === place ? !before.down : right[place] });
    sort();
  };
  const head = columns.map((column, place) => h("th", { scope: "col", class: right[place] && "number" },
    h("button", { type: "button", class: "sort", click: click(place) }, column.replace(">", ""))));
  const cell = (content, place) => {
    if (content instanceof HTMLTableCellElement) return content;
    return h(place === 0 ? "th" : "td", { scope: place === 0 && "row", class: right[place] && "number" }, content);
  };
  const body = rows.map((row) => (row instanceof HTMLTableRowElement ? row : h("tr", {}, row.map(cell))));
  const content = h("tbody", {}, body);
  const sort = () => {
    const by = sorted.get(name);
    if (!by) return;
    head.forEach((cell, place) => (place === by.place ? cell.setAttribute("aria-sort", by.down ? "descending" : "ascending") : cell.removeAttribute("aria-sort")));
    const valued = body.map((row) => [worth(row, by.place), row]);
    valued.sort(([one], [other]) => (by.down ? -1 : 1) * compare(one, other));
    content.append(...valued.map(([, row]) => row));
  };
  sort();
  return h("div", { class: "scroll", tabindex: 0, role: "region", "aria-label": caption },
    h("table", {}, h("caption", {}, caption), h("thead", {}, h("tr", {}, head)), content));
}

/** A field with its label. */
export const field = (label, input) => h("label", {}, label, input);

/** A form in a dialog; `act` receives the form data, and its errors are shown in the dialog. */
export function dialog(title, fields, action, act, danger = false) {
  const wrong = h("p", { class: "wrong", role: "alert" });
  const button = h("button", { class: danger ? "danger" : "main", type: "submit" }, action);
  const submit = async (event) => {
    event.preventDefault();
    button.disabled = true;
    wrong.textContent = "";
    try {
      await act(new FormData(event.target));
      element.close();
    } catch (error) {
      wrong.textContent = error.message;
    }
    button.disabled = false;
  };
  const cancel = h("button", { type: "button", click: () => element.close() }, "Cancel");
  const heading = h("h2", { id: "dialog-title" }, title);
  const form = h("form", { submit }, fields, wrong, h("div", { class: "row" }, cancel, button));
  const element = h("dialog", { "aria-labelledby": "dialog-title", close: () => element.remove() }, heading, form);
  document.body.append(element);
  element.showModal();
}

/** A dialog for a destructive action, which runs only after the user has typed `name`. */
export function confirmByName(title, name, explanation, action, act, fields = []) {
  const input = h("input", { name: "name", required: name !== "", autocomplete: "off", autocapitalize: "none", spellcheck: "false" });
  const label = h("span", {}, "Type ", h("code", {}, name), " to confirm");
  dialog(title, [h("p", {}, explanation), fields, field(label, input)], action, (form) => {
    // A text field cannot hold line breaks.
    if (input.value !== name.replace(/[\r\n]/g, "")) throw new Error("The name does not match.");
    return act(form);
  }, true);
}

/** `name=value` lines as an object. */
export function settings(text) {
  const lines = text.split("\n").map((line) => line.trim()).filter((line) => line);
  return Object.fromEntries(lines.map((line) => {
    const place = line.indexOf("=");
    if (place < 1) throw new Error(`expected name=value, not ${line}`);
    return [line.slice(0, place).trim(), line.slice(place + 1).trim()];
  }));
}
