// The topic list, and topic creation.

import { ask, button, dialog, field, h, heading, may, none, notice, number, path, poll, rate, recordCount, settings, table, topicSize, update, watch } from "./lib.js";

export async function topics(content, signal) {
  const list = h("div");
  const search = h("input", { type: "search", input: () => show() });
  const internal = h("input", { type: "checkbox", change: () => load() });
  const hasRates = may("describe");
  let known = [];
  let rates = new Map();

  const show = () => {
    const wanted = search.value.toLowerCase();
    const found = known.filter((topic) => topic.name.toLowerCase().includes(wanted));
    const rows = found.slice(0, 500).map((topic) => [
      h("th", { scope: "row", class: "name" }, h("a", { href: path`#/topics/${topic.name}` }, topic.name)),
      number(topic.partitions), number(topic.replication_factor),
      topicSize(topic), ...(hasRates ? [recordCount(rates.get(topic.name)), rate(rates.get(topic.name)?.records_per_second)] : []),
    ]);
    const shown = rows.length < found.length ? `${rows.length} of ${found.length}` : `${found.length}`;
    update(list, known.length === 0
      ? none("topics")
      : table(`Topics: ${shown}`, ["Name", ">Partitions", ">Replicas", ">Size", ...(hasRates ? [">Records", ">Records/s"] : [])], rows));
  };
  const load = async () => {
    known = (await ask(`/v1/topics${internal.checked ? "?internal=true" : ""}`, "GET", undefined, signal)).topics;
    show();
  };
  const create = () => dialog("Create topic", [
    field("Name", h("input", { name: "name", required: true, maxlength: 249, pattern: "[a-zA-Z0-9._\\-]+", autocomplete: "off", title: "letters, digits, dots, underscores and hyphens" })),
    field("Partitions", h("input", { name: "partitions", type: "number", min: 1, max: 100000, value: 4, required: true })),
    field("Replication factor", h("input", { name: "replicas", type: "number", min: 1, placeholder: "Default: 3, or the number of nodes if smaller" })),
    field("Configuration, one name=value per line", h("textarea", { name: "settings", rows: 3, placeholder: "retention.ms=604800000" })),
  ], "Create", async (form) => {
    const name = form.get("name");
    await ask("/v1/topics", "POST", {
      name, partitions: Number(form.get("partitions")), replication_factor: Number(form.get("replicas")),
      configs: settings(form.get("settings")),
    });
    notice(`Created ${name}.`);
    location.hash = path`#/topics/${name}`;
  });
  content.append(
    heading("Topics", (may("create") || may("create", "topic")) && button("Create topic", create, "main")),
    h("div", { class: "row" }, field("Filter by name", search), h("label", { class: "inline" }, internal, "Show internal topics")),
    list,
  );
  await poll(signal, load, 5000);
  if (!hasRates) return;
  watch("/v1/cluster/rates", signal, (now) => {
    rates = new Map(now.topics.map((topic) => [topic.name, topic]));
    show();
  });
}
