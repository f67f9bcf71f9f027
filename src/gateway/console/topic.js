// One topic: its records, partitions and settings.

import { ask, bytes, dialog, field, h, notice, number, path, settings, table } from "./lib.js";
import { records } from "./records.js";

export async function topic(content, signal, name, tab = "records") {
  const address = path`/v1/topics/${name}`;
  const found = await ask(address, "GET", undefined, signal);
  const total = found.partitions.reduce((sum, partition) => sum + (partition.end_offset ?? 0) - (partition.start_offset ?? 0), 0);
  const fact = (term, value) => h("div", {}, h("dt", {}, term), h("dd", {}, value));
  const tabs = { records: "Records", partitions: "Partitions", groups: "Groups", settings: "Settings" };
  const body = h("div");
  content.append(
    h("h1", {}, name),
    h("dl", { class: "facts" },
      fact("Records", number(total)), fact("Partitions", number(found.partitions.length)),
      fact("Replication factor", number(found.replication_factor)), fact("On this node's disk", bytes(found.bytes_on_disk)), fact("Durability", found.durability)),
    h("nav", { class: "tabs", "aria-label": "About this topic" }, Object.entries(tabs).map(([key, title]) =>
      h("a", { href: `${path`#/topics/${name}`}/${key}`, "aria-current": key === tab && "page" }, title))),
    body,
  );
  if (tab === "records") return records(body, signal, name, found);
  if (tab === "partitions") return partitions(body, address, found);
  if (tab === "groups") return groups(body, signal, name);
  return configs(body, address, name, found);
}

/** Maximum table rows; a hundred thousand would freeze the browser. */
const SHOWN = 1000;

function partitions(body, address, found) {
  // Partitions with problems come first.
  const fails = (partition) => partition.damaged || partition.leader === null || Boolean(partition.offsets_error);
  const shown = [...found.partitions].sort((one, other) => fails(other) - fails(one) || one.partition - other.partition).slice(0, SHOWN);
  const caption = shown.length < found.partitions.length ? `Partitions: ${number(shown.length)} of ${number(found.partitions.length)}` : "Partitions";
  const add = () => dialog("Add partitions", [
    h("p", {}, "Existing records are not moved. Keys may map to other partitions afterwards, so per-key order is not preserved across the change."),
    field("New number of partitions", h("input", { name: "partitions", type: "number", min: found.partitions.length + 1, max: 100000, value: found.partitions.length * 2, required: true })),
  ], "Add", async (form) => {
    await ask(`${address}/partitions`, "POST", { partitions: Number(form.get("partitions")) });
    notice("Added.");
    dispatchEvent(new HashChangeEvent("hashchange"));
  });
  body.append(
    h("div", { class: "row" }, h("button", { click: add }, "Add partitions")),
    table(caption, ["Partition", ">Leader", ">Shard", ">Leader epoch", ">First offset", ">Next offset", "State"],
      shown.map((partition) => [
        number(partition.partition), partition.leader === null ? "none" : String(partition.leader), String(partition.shard), String(partition.leader_epoch),
        partition.start_offset === null ? "?" : String(partition.start_offset), partition.end_offset === null ? "?" : String(partition.end_offset),
        partition.damaged ? h("span", { class: "bad" }, "damaged, read-only") : partition.offsets_error ?? "healthy",
      ])),
  );
}

/** Maximum number of groups to check, one request each. */
const GROUPS_LOOKED_AT = 100;

/** Lists the groups that consume the topic, with their lag. */
async function groups(body, signal, name) {
  const known = (await ask("/v1/groups", "GET", undefined, signal)).groups;
  const looked = known.slice(0, GROUPS_LOOKED_AT);
  const rows = [];
  for (const { group, state } of looked) {
    // The group may have been deleted.
    const told = await ask(path`/v1/groups/${group}`, "GET", undefined, signal).catch(() => ({ partitions: [] }));
    if (signal.aborted) return;
    const read = told.partitions.filter((partition) => partition.topic === name);
    const lag = read.reduce((sum, partition) => sum + (partition.lag ?? 0), 0);
    if (read.length) rows.push([h("a", { href: path`#/groups/${group}` }, group), state, number(read.length), number(lag)]);
  }
  const among = looked.length < known.length ? `, among the first ${GROUPS_LOOKED_AT} of ${number(known.length)}` : "";
  body.append(rows.length
    ? table(`Groups that read ${name}${among}`, ["Name", "State", ">Partitions", ">Lag"], rows)
    : h("p", { class: "quiet" }, `No group reads this topic${among}.`));
}

function configs(body, address, name, found) {
  const again = () => dispatchEvent(new HashChangeEvent("hashchange"));
  const change = () => dialog("Change settings", [
    field("Settings, one name=value per line; removed settings revert to their defaults",
      h("textarea", { name: "settings", rows: 8 }, Object.entries(found.configs).map(([key, value]) => `${key}=${value}`).join("\n"))),
  ], "Change", async (form) => {
    const wanted = settings(form.get("settings"));
    const unset = Object.keys(found.configs).filter((key) => !(key in wanted));
    const set = Object.fromEntries(Object.entries(wanted).filter(([key, value]) => found.configs[key] !== value));
    if (unset.length || Object.keys(set).length) await ask(address, "PATCH", { set, unset });
    notice("Changed.");
    again();
  });
  const remove = () => dialog(`Delete ${name}?`, [
    h("p", {}, "Its records are deleted with it, and cannot be restored."),
    field(`Type ${name} to confirm`, h("input", { name: "name", required: true, autocomplete: "off" })),
  ], "Delete the topic", async (form) => {
    if (form.get("name") !== name) throw new Error("That is not its name.");
    await ask(address, "DELETE");
    notice(`Deleted ${name}.`);
    location.hash = "#/topics";
  }, true);
  const rows = Object.entries({ ...found.values, ...found.configs }).map(([key, value]) => [
    key, value, key in found.configs ? "set for this topic" : "default", found.differences?.[key] ?? "",
  ]);
  body.append(
    h("div", { class: "row" }, h("button", { click: change }, "Change settings"), h("button", { class: "danger", click: remove }, "Delete the topic")),
    table("Effective settings", ["Name", "Value", "Source", "Difference from Kafka"], rows),
  );
}
