// Consumer groups and queues: offsets, members and consumer lag.

import { ask, counted, dialog, field, h, notice, number, path, table, time, utc, watch } from "./lib.js";

/** Maximum number of groups whose lag is fetched, one request each. Clients can create any number of groups. */
const LOOKED_AT = 100;
/** Refresh interval. */
const EVERY_MS = 5000;
/** Maximum table rows; a hundred thousand would freeze the browser. */
const SHOWN = 1000;

const lagging = (lag) => (lag > 0 ? h("span", { class: "bad" }, number(lag)) : number(lag));

const isQueue = (group) => group.protocol_type === "share";

export async function groups(content, signal) {
  const list = h("div");
  const silence = h("p", { class: "wrong", role: "status" });
  const search = h("input", { type: "search", input: () => show() });
  const lags = new Map();
  let known = [];

  const wanted = () => known.filter(({ group }) => group.toLowerCase().includes(search.value.toLowerCase()));
  const show = () => {
    const found = wanted();
    const rows = found.slice(0, SHOWN).map((listed) => [
      h("th", { scope: "row", class: "name" }, h("a", { href: path`#/groups/${listed.group}` }, listed.group)),
      isQueue(listed) ? "Queue" : "Consumer group", listed.state, number(listed.members),
      lags.has(listed.group) ? lagging(lags.get(listed.group)) : "…",
    ]);
    const shown = rows.length < found.length ? `${rows.length} of ${found.length}` : `${found.length}`;
    list.replaceChildren(known.length === 0
      ? h("p", { class: "quiet" }, "There are no consumer groups or queues yet.")
      : table(`Groups: ${shown}`, ["Name", "Type", "State", ">Consumers", ">Lag"], rows));
  };
  const measure = async () => {
    for (const { group } of wanted().slice(0, LOOKED_AT)) {
      if (signal.aborted) return;
      // The group may have been deleted; the next list update removes it.
      const found = await ask(path`/v1/groups/${group}`, "GET", undefined, signal).catch(() => undefined);
      if (found) lags.set(group, found.lag);
    }
    if (!signal.aborted) show();
  };
  content.append(h("h1", {}, "Groups"), silence, h("div", { class: "row" }, field("Name contains", search)), list);
  known = (await ask("/v1/groups", "GET", undefined, signal)).groups;
  show();
  let timer;
  const again = async () => {
    if (!document.hidden) await measure();
    if (!signal.aborted) timer = setTimeout(again, EVERY_MS);
  };
  signal.addEventListener("abort", () => clearTimeout(timer));
  again();
  watch("/v1/groups", signal, (found) => {
    known = found.groups;
    show();
  }, (words) => { silence.textContent = words; });
}

export async function group(content, signal, name) {
  const address = path`/v1/groups/${name}`;
  const silence = h("p", { class: "wrong", role: "status" });
  const body = h("div");
  const findings = h("div");
  const seek = () => dialog(`Reset offsets of ${name}`, [
    h("p", {}, "Stop the group's consumers first. Records between the old and new offsets are redelivered or skipped."),
    field("Topic (empty for all of the group's topics)", h("input", { name: "topic", autocomplete: "off" })),
    field("Reset to: start, end, an offset, or -10 for ten records before the end", h("input", { name: "to", pattern: "start|end|-?[0-9]+", autocomplete: "off" })),
    field("Or to a time, UTC", h("input", { name: "time", type: "datetime-local", step: 1 })),
  ], "Reset offsets", async (form) => {
    const topic = form.get("topic") || null;
    const place = form.get("time") ? { time_ms: utc(form.get("time")) } : { to: form.get("to") };
    if (!form.get("time") === !form.get("to")) throw new Error("Enter either a position or a time.");
    const moved = await ask(`${address}/seek`, "POST", { ...place, topic });
    notice(`Reset the offsets of ${counted(moved.partitions.length, "partition")}.`);
  });
  const remove = () => dialog(`Delete ${name}?`, [
    h("p", {}, "Its committed offsets are deleted too, so returning consumers start as a new group."),
    field(`Type ${name} to confirm`, h("input", { name: "name", required: true, autocomplete: "off" })),
  ], "Delete the group", async (form) => {
    if (form.get("name") !== name) throw new Error("That is not its name.");
    await ask(address, "DELETE");
    notice(`Deleted ${name}.`);
    location.hash = "#/groups";
  }, true);

  const explain = async () => {
    const told = await ask(`${address}/explanation`, "GET", undefined, signal);
    findings.replaceChildren(...told.findings.map(({ trouble, what, advice }) =>
      h("p", { class: trouble && "bad" }, what, advice && h("span", { class: "quiet" }, ` – ${advice}`))));
  };
  const show = (found) => {
    const fact = (term, value) => h("div", {}, h("dt", {}, term), h("dd", {}, value));
    const partitions = [...found.partitions].sort((one, other) => (other.lag ?? 0) - (one.lag ?? 0));
    const scrolled = [...body.querySelectorAll(".scroll")].map((element) => element.scrollLeft);
    const queue = isQueue(found);
    const members = queue ? "Workers" : "Consumers";
    const columns = queue
      ? [">Start offset", ">End offset", ">Lag", ">Locked", ">Delayed", ">Pending dead letters", "Oldest job, UTC"]
      : [">Committed offset", ">End offset", ">Lag", "Oldest unread, UTC"];
    const jobs = ({ locked, delayed, pending_dead_letters }) => [number(locked), number(delayed), lagging(pending_dead_letters)];
    body.replaceChildren(
      h("dl", { class: "facts" }, fact("State", found.state), fact(members, number(found.members.length)),
        fact(queue ? "Unfinished jobs" : "Lag", lagging(found.lag))),
      found.members.length
        ? table(members, ["Member", "Client", "Host", ">Partitions", ...(queue ? [] : [">Since last contact"])], found.members.map((member) => [
          member.instance ?? member.member, member.client, member.host, number(member.partitions.length),
          ...(queue ? [] : [`${Math.round(member.silent_ms / 1000)} s`]),
        ]))
        : h("p", { class: "quiet" }, queue ? "The queue has no connected workers. HTTP workers are not listed." : "The group has no active consumers."),
      h("h2", {}, "Partitions"),
      table(partitions.length > SHOWN ? `The ${SHOWN} of ${number(partitions.length)} with the highest lag` : "Highest lag first",
        ["Topic", ">Partition", ...columns], partitions.slice(0, SHOWN).map((place) => [
          h("a", { href: path`#/topics/${place.topic}` }, place.topic), String(place.partition), String(place.committed_offset ?? "–"),
          String(place.end_offset ?? "?"), place.lag === null ? "?" : lagging(place.lag), ...(place.queue ? jobs(place.queue) : []),
          place.waits_since_ms === null ? "–" : time(place.waits_since_ms),
        ])),
    );
    body.querySelectorAll(".scroll").forEach((element, place) => { element.scrollLeft = scrolled[place] ?? 0; });
  };
  content.append(h("h1", {}, name), silence, findings,
    h("div", { class: "row" }, h("button", { click: seek }, "Reset offsets"), h("button", { class: "danger", click: remove }, "Delete the group")), body);
  show(await ask(address, "GET", undefined, signal));
  await explain();
  const timer = setInterval(() => document.hidden || explain().catch(() => {}), EVERY_MS);
  signal.addEventListener("abort", () => clearInterval(timer));
  watch(address, signal, show, (words) => { silence.textContent = words; });
}
