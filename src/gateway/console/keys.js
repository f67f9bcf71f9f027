// A topic's key index and schedules, and the latest record of a key.

import { ask, button, dialog, duration, empty, field, h, may, notice, number, path, poll, tiles, time, update } from "./lib.js";
import { contentOf, laidOut, line } from "./records.js";

function summary({ keys, incomplete_partitions, pending_schedules, late_ms, problems }) {
  const count = (value) => `${incomplete_partitions ? "≥ " : ""}${number(value)}`;
  const figures = pending_schedules === null
    ? [["Keys", count(keys)]]
    : [["Pending schedules", count(pending_schedules)], ["Oldest overdue by", late_ms ? duration(late_ms) : "–", problems.length ? "bad" : undefined]];
  return [tiles(figures), ...problems.map((problem) => h("p", { role: "alert" }, problem))];
}

export function keys(body, signal, topic, address) {
  const [state, result] = [h("div"), h("div", { "aria-live": "polite" })];
  const input = h("input", { name: "key", required: true, autocomplete: "off" });
  const action = topic.key_index.pending_schedules === null ? "Delete key" : "Cancel schedule";
  const show = async (key) => {
    let record;
    try {
      record = await ask(address + path`/keys/${key}?decode=true`, "GET", undefined, signal);
    } catch (error) {
      return result.replaceChildren(empty(error.code === "key_not_found" ? "This key has no record." : error.message));
    }
    const remove = () => dialog(`${action}?`, [h("p", {}, `This writes a tombstone for ${key}.`)], action, async () => {
      const expect_key_offset = topic.values["append.conditions"] && record.offset;
      await ask(`${address}/messages`, "POST", { key, value: null, expect_key_offset });
      notice("Tombstone written.");
      await show(key);
    }, true);
    const headers = record.headers.map(({ name, value }) => `${line(name)}: ${line(value)}`).join("\n");
    result.replaceChildren(h("div", {},
      h("p", {}, `Partition ${record.partition}, offset ${record.offset}, written at ${time(record.timestamp_ms)} UTC`),
      h("pre", { tabindex: 0 }, laidOut(contentOf(record, "value"))), headers && h("pre", { tabindex: 0 }, headers),
      may("write", "topic") && h("p", {}, button(action, remove, "danger"))));
  };
  const submit = (event) => {
    event.preventDefault();
    show(input.value);
  };
  const form = h("form", { class: "row", role: "search", submit }, field("Key", input), h("button", { class: "main", type: "submit" }, "Look up"));
  update(body, state, may("read", "topic") && form, result);
  return poll(signal, async () => {
    const { key_index } = state.hasChildNodes() ? await ask(address, "GET", undefined, signal) : topic;
    if (key_index) update(state, ...summary(key_index));
  });
}
