// Consumer groups and queues: offsets, members and consumer lag.

import {
  ask, badge, button, confirmByName, counted, empty, field, h, heading, may, none, notice, number, path, select, table, tiles, time, update, utc, watch,
} from "./lib.js";
import { queueDetails } from "./queues.js";

/** Maximum number of groups whose lag is fetched, one request each. Clients can create any number of groups. */
const LOOKED_AT = 100;
/** Refresh interval. */
const EVERY_MS = 5000;
/** Maximum table rows; a hundred thousand would freeze the browser. */
const SHOWN = 1000;

const lagging = (lag) => (lag > 0 ? h("span", { class: "warn" }, number(lag)) : number(lag));

/** A lag with the records that were deleted unread, which it does not count. */
export const withLost = (lag, lost) => (lost > 0 ? h("span", { class: "wrong" }, lag, `, and ${number(lost)} lost`) : lag);

/** A group's lag, which is a lower bound while a partition is unavailable. */
const totalLag = (found) => withLost(found?.partial ? h("span", { class: "warn" }, `≥ ${number(found.lag)}`) : lagging(found?.lag), found?.lost);

const isQueue = (group) => group.protocol_type === "share";

/** Kafka's state "Empty" means that a group has no members, but reads as if a queue had no jobs. */
export const stateOf = (group) => (isQueue(group) && group.state === "Empty" ? "No workers connected" : group.state);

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
      isQueue(listed) ? "Queue" : "Consumer group", badge(stateOf(listed), /^stable$/i.test(listed.state) && "good"), number(listed.members),
      lags.has(listed.group) ? totalLag(lags.get(listed.group)) : "…",
    ]);
    const shown = rows.length < found.length ? `${rows.length} of ${found.length}` : `${found.length}`;
    update(list, known.length === 0
      ? none("consumer groups or queues")
      : table(`Groups: ${shown}`, ["Name", "Type", "State", ">Members", ">Lag"], rows));
  };
  const measure = async () => {
    for (const { group } of wanted().slice(0, LOOKED_AT)) {
      if (signal.aborted) return;
      // The group may have been deleted; the next list update removes it.
      const found = await ask(path`/v1/groups/${group}`, "GET", undefined, signal).catch(() => undefined);
      lags.set(group, found && { lag: found.lag, partial: found.partial, lost: found.lost });
    }
    if (!signal.aborted) show();
  };
  content.append(heading("Consumer groups"), silence, h("div", { class: "row" }, field("Filter by name", search)), list);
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

function resetOffsets(name) {
  const to = select("to", [["start", "Earliest"], ["end", "Latest"], ["time", "Timestamp"], ["offset", "Offset"]]);
  const inputs = {
    time: field("Timestamp (UTC)", h("input", { name: "time", type: "datetime-local", step: 1, required: true })),
    offset: field("Offset (-10 is ten records before the end)", h("input", { name: "offset", pattern: "-?[0-9]+", autocomplete: "off", required: true })),
  };
  const target = h("div", { class: "contents" });
  to.addEventListener("change", () => update(target, inputs[to.value]));
  confirmByName(`Reset offsets of ${name}`, name,
    "Stop the group's consumers first. Records between the old and new offsets are redelivered or skipped. A queue discards its pending dead letters.", "Reset offsets", async (form) => {
      const position = to.value === "time" ? { time_ms: utc(form.get("time")) } : { to: form.get("offset") ?? to.value };
      const moved = await ask(path`/v1/groups/${name}/seek`, "POST", { ...position, topic: form.get("topic") || null });
      notice(`Reset the offsets of ${counted(moved.partitions.length, "partition")}.`);
    }, [field("Topic", h("input", { name: "topic", autocomplete: "off", placeholder: "All topics of the group" })), field("Reset to", to), target]);
}

export async function group(content, signal, name) {
  const address = path`/v1/groups/${name}`;
  const silence = h("p", { class: "wrong", role: "status" });
  const body = h("div");
  const findings = h("div");
  const details = h("div");
  const remove = () => confirmByName(`Delete group ${name}?`, name,
    "Its committed offsets are deleted too, so returning consumers start as a new group. A queue discards its pending dead letters.", "Delete group", async () => {
      await ask(address, "DELETE");
      notice(`Deleted ${name}.`);
      location.hash = "#/groups";
    });

  const acknowledge = () => confirmByName(`Acknowledge the loss of ${name}?`, name,
    "The group goes on without the deleted records, and health and alerts no longer report them.", "Acknowledge loss", async () => {
      const { lost } = await ask(`${address}/acknowledge`, "POST", {});
      notice(`Acknowledged the loss of ${counted(lost, "record")}.`);
    });

  const explain = async () => {
    const described = await ask(`${address}/explanation`, "GET", undefined, signal);
    update(findings, described.findings.map(({ trouble, what, advice }) =>
      h("p", { class: trouble ? "banner warn" : "banner" }, what, advice && h("span", { class: "quiet" }, ` – ${advice}`))));
  };
  const show = (found) => {
    const partitions = [...found.partitions].sort((one, other) => (other.lag ?? 0) + other.lost - (one.lag ?? 0) - one.lost);
    const queue = isQueue(found);
    const members = queue ? "Workers" : "Members";
    const columns = queue
      ? [">Start offset", ">End offset", ">Lag", ">Locked", ">Delayed", ">Pending dead letters", "Oldest job (UTC)"]
      : [">Committed offset", ">End offset", ">Lag", "Oldest unread (UTC)"];
    const jobs = ({ locked, delayed, pending_dead_letters }) => [number(locked), number(delayed), lagging(pending_dead_letters)];
    update(body,
      tiles([["State", stateOf(found)], [members, number(found.members.length)], [queue ? "Unfinished jobs" : "Total lag", totalLag(found)]]),
      found.lost > 0 && may("read", "group") && h("p", {}, button("Acknowledge loss", acknowledge)),
      found.members.length
        ? table(members, ["Member ID", "Client ID", "Host", ">Partitions", ...(queue ? [] : [">Last heartbeat"])], found.members.map((member) => [
          member.instance ?? member.member, member.client, member.host, number(member.partitions.length),
          ...(queue ? [] : [`${Math.round(member.silent_ms / 1000)} s ago`]),
        ]))
        : empty(queue ? "The queue has no connected workers. HTTP workers are not listed." : "The group has no active consumers."),
      table(partitions.length > SHOWN ? `The ${SHOWN} of ${number(partitions.length)} partitions with the highest lag` : "Partitions, highest lag first",
        ["Topic", ">Partition", ...columns], partitions.slice(0, SHOWN).map((place) => [
          h("a", { href: path`#/topics/${place.topic}` }, place.topic), String(place.partition), String(place.committed_offset ?? "–"),
          String(place.end_offset ?? "?"), withLost(place.lag === null ? "?" : lagging(place.lag), place.lost),
          ...(place.queue ? jobs(place.queue) : []),
          place.waits_since_ms === null ? "–" : time(place.waits_since_ms),
        ])),
    );
  };
  content.append(heading(name, may("read", "group") && button("Reset offsets", () => resetOffsets(name)),
    may("delete", "group") && button("Delete group", remove, "danger")), silence, findings, body, details);
  const first = await ask(address, "GET", undefined, signal);
  show(first);
  await Promise.all([explain(), isQueue(first) && queueDetails(details, signal, name)]);
  const timer = setInterval(() => document.hidden || explain().catch(() => {}), EVERY_MS);
  signal.addEventListener("abort", () => clearInterval(timer));
  watch(address, signal, show, (words) => { silence.textContent = words; });
}
