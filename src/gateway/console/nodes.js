// Nodes and their shards: latency, memory and counters.

import { bytes, h, micros, number, table, watch } from "./lib.js";

const words = (name) => name.replace(/_total$/, "").replaceAll("_", " ");

export function nodes(content, signal) {
  const body = h("div", {}, h("p", { class: "quiet" }, "…"));
  const silence = h("p", { class: "wrong", role: "status" });
  content.append(h("h1", {}, "Nodes"), silence, body);
  watch("/v1/cluster", signal, (cluster) => {
    const scrolled = [...body.querySelectorAll(".scroll")].map((element) => element.scrollLeft);
    // Only the responding node reports its shards.
    const [here, others] = [true, false].map((told) => cluster.nodes.filter(({ shards }) => shards.length > 0 === told));
    body.replaceChildren(h("p", { class: "quiet" }, `Cluster ${cluster.cluster_id}`), ...here.flatMap(node), ...seen(others));
    body.querySelectorAll(".scroll").forEach((element, place) => { element.scrollLeft = scrolled[place] ?? 0; });
  }, (text) => { silence.textContent = text; });
}

/** The other nodes, as seen by the responding node. */
function seen(nodes) {
  if (nodes.length === 0) return [];
  const rows = nodes.map(({ node, address, version, reachable }) => [
    String(node), address, version || "–", reachable ? "connected" : h("span", { class: "bad" }, "cannot be reached"),
  ]);
  return [h("h2", {}, "Other nodes"), table("As seen by this node", ["Node", "Address", "Version", "State"], rows)];
}

function node({ node, version, shards, stages }) {
  const columns = shards.map(({ shard }) => `>Shard ${shard}`);
  const owners = shards[0].memory.map(({ owner }, place) => [words(owner), ...shards.map(({ memory }) => {
    const { bytes: held, bytes_max: most } = memory[place];
    return most === null ? bytes(held) : `${bytes(held)} of ${bytes(most)}`;
  })]);
  const counters = Object.keys(shards[0].counters).map((name) => [words(name), ...shards.map(({ counters }) =>
    (name.includes("bytes") ? bytes : number)(counters[name]))]);
  return [
    h("h2", {}, `Node ${node}, version ${version}`),
    table("Produce requests by stage, since the node started", ["Stage", ">Count", ">Median", ">99th percentile", ">99.9th percentile", ">Maximum"],
      (stages ?? []).map((stage) => [words(stage.stage), number(stage.count), ...[stage.p50_us, stage.p99_us, stage.p999_us, stage.max_us].map(micros)])),
    h("h2", {}, "Memory"), table("Usage and limit per shard", ["Owner", ...columns], owners),
    h("h2", {}, "Counters"), table("Current values and totals per shard, since the node started", ["Name", ...columns], counters),
  ];
}
