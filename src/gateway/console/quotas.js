// Client quotas.

import { ask, button, bytes, confirmByName, dialog, empty, field, h, heading, may, notice, number, poll, select } from "./lib.js";
import { listing, nameCell } from "./listing.js";

const SUBJECTS = { user: "user", client_id: "client id", ip: "address" };
const LIMITS = {
  producer_byte_rate: "Bytes produced", consumer_byte_rate: "Bytes consumed", controller_mutation_rate: "Partitions created or deleted",
  connection_creation_rate: "New connections", request_percentage: "Request percentage",
};
const UNITS = { "": 1, b: 1, kb: 1e3, mb: 1e6, gb: 1e9, kib: 2 ** 10, mib: 2 ** 20, gib: 2 ** 30 };

const entityOf = ({ user, client_id, ip }) => ({ user, client_id, ip });

const describe = (quota) => Object.entries(SUBJECTS).filter(([key]) => quota[key])
  .map(([key, subject]) => (quota[key] === "*" ? `default ${subject}` : `${subject} ${quota[key]}`)).join(" with ");

const isSize = (key) => key.endsWith("byte_rate");

function parseSize(text) {
  const [, amount, unit] = /^\s*(\d+(?:\.\d+)?)\s*([a-z]*)\s*$/.exec(text.toLowerCase()) ?? [];
  const size = Math.round(amount * UNITS[unit]);
  if (!Number.isFinite(size)) throw new Error(`Expected a size such as 10 MiB, not ${text}.`);
  return size;
}

/** Formats a size without rounding, so that saving a form keeps it. */
function exactSize(size) {
  const unit = ["GiB", "MiB", "KiB", "B"].find((unit) => size % UNITS[unit.toLowerCase()] === 0);
  return `${size / UNITS[unit.toLowerCase()]} ${unit}`;
}

/** Sets the quotas of an address or a client. Without `quota`, it asks for the names. */
function set(isAddress, quota, done) {
  const keys = isAddress ? ["connection_creation_rate"] : ["producer_byte_rate", "consumer_byte_rate", "controller_mutation_rate"];
  const subjects = isAddress ? [["ip", "IP address"]] : [["user", "User"], ["client_id", "Client id"]];
  const names = subjects.map(([name, label]) => field(`${label} (* for the default)`, h("input", { name, autocomplete: "off", required: isAddress })));
  const limits = keys.map((name) => {
    const value = quota?.[name];
    const kind = isSize(name) ? { value: value && exactSize(value) } : { value, type: "number", min: 0, step: "any" };
    // Clearing a field would not remove its quota.
    return field(`${LIMITS[name]} per second${isSize(name) ? ", as in 10 MiB" : ""}`, h("input", { name, required: Boolean(value), ...kind }));
  });
  dialog(quota ? `Quotas of ${describe(quota)}` : "New quota", quota ? limits : [...names, ...limits], "Save", async (form) => {
    const given = Object.fromEntries([...form].filter(([, value]) => value !== ""));
    const entity = entityOf(quota ?? given);
    const rates = keys.filter((key) => key in given).map((key) => [key, isSize(key) ? parseSize(given[key]) : Number(given[key])]);
    if (!describe(entity)) throw new Error("Enter a user, a client id, or both.");
    if (rates.length === 0) throw new Error("Enter at least one limit.");
    await ask("/v1/quotas", "POST", { ...entity, ...Object.fromEntries(rates) });
    notice(`Set the quotas of ${describe(entity)}.`);
    done();
  });
}

function remove(quota, done) {
  const which = field("Limits to remove", select("key", [["all", "All"], ...Object.entries(LIMITS).filter(([key]) => quota[key])]));
  const effect = "Its clients then get the next quota that matches them, or no limit.";
  confirmByName(`Remove quotas of ${describe(quota)}`, quota.user ?? quota.client_id ?? quota.ip, effect, "Remove", async (form) => {
    await ask("/v1/quotas/remove", "POST", { ...entityOf(quota), keys: form.get("key") === "all" ? null : [form.get("key")] });
    notice(`Removed quotas of ${describe(quota)}.`);
    done();
  }, [which]);
}

export async function quotas(content, signal) {
  const mayChange = may("alter_configs");
  const list = listing({
    caption: "Quotas",
    none: empty("There are no quotas."),
    columns: ["Applies to", ">Produce", ">Consume", ">Partition changes", ">New connections"],
    fetch: async () => (await ask("/v1/quotas", "GET", undefined, signal)).quotas,
    text: describe,
    cells: (quota) => [
      nameCell([describe(quota), quota.request_percentage && h("div", { class: "quiet" }, `request percentage ${quota.request_percentage}, not enforced`)]),
      ...[quota.producer_byte_rate, quota.consumer_byte_rate].map((size) => h("span", { title: size && exactSize(size) }, bytes(size))),
      quota.controller_mutation_rate ?? "–", number(quota.connection_creation_rate),
    ],
    buttons: mayChange && ((quota) => [
      button("Edit", () => set(quota.ip !== null, quota, list.refresh)), button("Remove", () => remove(quota, list.refresh), "danger"),
    ]),
  });
  const buttons = [button("New address quota", () => set(true, null, list.refresh)), button("New client quota", () => set(false, null, list.refresh), "main")];
  content.append(
    heading("Quotas", ...(mayChange ? buttons : [])),
    h("p", { class: "quiet" }, "Limits are per second and per node. A default applies to each user, client id or address without a quota of its own."),
    list.element,
  );
  await poll(signal, list.load);
}
