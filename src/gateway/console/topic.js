// One topic: its records, partitions and settings.

import { REPLICA_COLUMNS, replicaCells } from "./cluster.js";
import { stateOf, withLost } from "./groups.js";
import { keys } from "./keys.js";
import {
  ask, badge, button, confirmByName, dialog, empty, field, h, heading, may, none, notice, number, path, poll, settings, table, tiles, topicSize, update,
} from "./lib.js";
import { produce, records } from "./records.js";

const reload = () => dispatchEvent(new HashChangeEvent("hashchange"));

export async function topic(content, signal, name, wanted) {
  const address = path`/v1/topics/${name}`;
  const found = await ask(address, "GET", undefined, signal);
  const total = found.partitions.reduce((sum, partition) => sum + (partition.end_offset ?? 0) - (partition.start_offset ?? 0), 0);
  const isPartial = found.partitions.some((partition) => partition.end_offset === null);
  const tabs = [
    may("read", "topic") && ["records", "Records", records], found.key_index && ["keys", "Keys", keys], ["partitions", "Partitions", partitions],
    may("describe", "group") && ["groups", "Consumers", groups], may("describe-configs", "topic") && ["settings", "Configuration", configs],
  ].filter(Boolean);
  const [tab, , show] = tabs.find(([key]) => key === wanted) ?? tabs[0];
  const remove = () => confirmByName(`Delete topic ${name}?`, name,
    "Producers and consumers lose access at once. The topic can be restored from Deleted topics only while it is in the trash, if the cluster has one.",
    "Delete topic", async () => {
      await ask(address, "DELETE");
      notice(`Deleted ${name}.`);
      location.hash = "#/topics";
    });
  const body = h("div");
  content.append(
    heading(name, may("write", "topic") && button("Produce record", () => produce(found)), may("delete", "topic") && button("Delete topic", remove, "danger")),
    tiles([["Records", `${isPartial ? "≥ " : ""}${number(total)}`], ["Partitions", number(found.partitions.length)],
      ["Replication factor", number(found.replication_factor)], ["Size", topicSize(found)]]),
    h("nav", { class: "tabs", "aria-label": "About this topic" }, tabs.map(([key, title]) =>
      h("a", { href: path`#/topics/${name}/${key}`, "aria-current": key === tab && "page" }, title))),
    body,
  );
  return show(body, signal, found, address);
}

/** Maximum table rows; a hundred thousand would freeze the browser. */
const SHOWN = 1000;

/** Returns the label and tone of a partition's problem, if it has one. */
function fault({ damaged, leader, replicas, offsets_error }) {
  if (leader === null) return ["Leaderless", "bad"];
  if (damaged) return ["Damaged", "bad"];
  if (offsets_error) return ["Not responding", "bad"];
  return replicas?.some((replica) => !replica.in_sync) ? ["Under-replicated", "warn"] : undefined;
}

function partitionTable(all) {
  // Partitions with problems come first.
  const shown = [...all].sort((one, other) => !fault(one) - !fault(other)).slice(0, SHOWN);
  const ids = (replicas) => (replicas ?? []).map(({ node }) => node);
  return table(`Partitions: ${number(shown.length)}${shown.length < all.length ? ` of ${number(all.length)}` : ""}`,
    ["Partition", "Status", ...REPLICA_COLUMNS, ">Start offset", ">End offset", ">Leader epoch", ">Shard"], shown.map((partition) => [
      partition.partition, badge(...(fault(partition) ?? ["Healthy", "good"])),
      ...replicaCells(partition.leader, ids(partition.replicas), ids(partition.replicas?.filter((replica) => replica.in_sync))),
      partition.start_offset ?? "–", partition.end_offset ?? "–", partition.leader_epoch, partition.shard,
    ]));
}

function partitions(body, signal, found, address) {
  const add = () => dialog("Add partitions", [
    h("p", {}, "Existing records are not moved. Keys may map to other partitions afterwards, so per-key order is not preserved across the change."),
    field("New number of partitions", h("input", { name: "partitions", type: "number", min: found.partitions.length + 1, max: 100000, value: found.partitions.length * 2, required: true })),
  ], "Add", async (form) => {
    await ask(`${address}/partitions`, "POST", { partitions: Number(form.get("partitions")) });
    notice("Partitions added.");
    reload();
  });
  const list = h("div");
  update(body, may("alter", "topic") && !found.key_index && h("div", { class: "row" }, button("Add partitions", add)), list);
  return poll(signal, async () => {
    update(list, partitionTable((list.hasChildNodes() ? await ask(address, "GET", undefined, signal) : found).partitions));
  }, 5000);
}

/** Maximum number of groups to check, one request each. */
const GROUPS_LOOKED_AT = 100;

/** Lists the groups that consume the topic, with their lag. */
async function groups(body, signal, { name }) {
  const known = (await ask("/v1/groups", "GET", undefined, signal)).groups;
  const looked = known.slice(0, GROUPS_LOOKED_AT);
  const rows = [];
  for (const listed of looked) {
    const { group } = listed;
    // The group may have been deleted, or be hidden from this user.
    const described = await ask(path`/v1/groups/${group}`, "GET", undefined, signal)
      .catch((error) => [403, 404].includes(error.status) || signal.aborted ? { partitions: [] } : Promise.reject(error));
    if (signal.aborted) return;
    const read = described.partitions.filter((partition) => partition.topic === name);
    const lag = read.reduce((sum, partition) => sum + (partition.lag ?? 0), 0);
    const lost = read.reduce((sum, partition) => sum + partition.lost, 0);
    if (read.length) rows.push([h("a", { href: path`#/groups/${group}` }, group), stateOf(listed), number(read.length), withLost(number(lag), lost)]);
  }
  const among = looked.length < known.length ? `, among the first ${GROUPS_LOOKED_AT} of ${number(known.length)}` : "";
  body.append(rows.length
    ? table(`Consumer groups${among}`, ["Name", "State", ">Partitions", ">Lag"], rows)
    : among ? empty(`No group reads this topic${among}.`) : none("consumer groups of this topic"));
}

function configs(body, _signal, found, address) {
  const change = () => dialog("Edit configuration", [
    field("Settings, one name=value per line; removed settings revert to their defaults",
      h("textarea", { name: "settings", rows: 8 }, Object.entries(found.configs).map(([key, value]) => `${key}=${value}`).join("\n"))),
  ], "Save", async (form) => {
    const wanted = settings(form.get("settings"));
    const unset = Object.keys(found.configs).filter((key) => !(key in wanted));
    const set = Object.fromEntries(Object.entries(wanted).filter(([key, value]) => found.configs[key] !== value));
    if (unset.length || Object.keys(set).length) await ask(address, "PATCH", { set, unset });
    notice("Configuration saved.");
    reload();
  });
  const rows = Object.entries({ ...found.values, ...found.configs }).map(([key, value]) => [
    key, value, key in found.configs ? badge("Custom", "good") : badge("Default"), found.differences?.[key] ?? "",
  ]);
  update(body,
    may("alter-configs", "topic") && h("div", { class: "row" }, button("Edit configuration", change)),
    found.closed && h("p", { class: "wrong", role: "status" }, `This topic is closed: ${found.closed}`),
    found.retention_held_until && h("p", { role: "status" },
      `Retention spares old records until ${new Date(found.retention_held_until).toISOString()}, or until retention.ms is lowered.`),
    h("p", { class: "quiet" }, `Durability: ${found.durability}`),
    table("Effective configuration", ["Name", "Value", "Source", "Difference from Kafka"], rows),
  );
}
