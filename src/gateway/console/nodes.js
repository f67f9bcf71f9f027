// The cluster's nodes, reassignments and unhealthy partitions, and the internals of the node that serves the console.

import { moveTable, nodeTable, unhealthyTable } from "./cluster.js";
import { ask, bytes, h, heading, micros, notice, number, poll, table, update } from "./lib.js";

/** Maximum table rows. */
const SHOWN = 1000;

const words = (name) => name.replace(/_total$/, "").replaceAll("_", " ");

const addressTable = ({ nodes }) => table("Addresses and capacity", ["Node", "Kafka address", "Internal address", ">Shards", ">Disk free"],
  nodes.map((node) => [node.node, node.kafka_address ?? "–", node.address ?? "–", number(node.shards), bytes(node.disk_free_bytes)]));

export async function nodes(content, signal) {
  const [body, local, summary] = [h("div"), h("div"), h("summary")];
  const loadInternals = async () => {
    // The responding node comes first.
    if (details.open) update(local, internals((await ask("/v1/cluster", "GET", undefined, signal)).nodes[0]));
  };
  const details = h("details", { toggle: () => loadInternals().catch((error) => signal.aborted || notice(error.message, true)) }, summary, local);
  content.append(heading("Nodes"), body);
  await poll(signal, async () => {
    const status = await ask("/v1/cluster/status", "GET", undefined, signal);
    update(body, h("p", { class: "quiet" }, `Cluster ${status.cluster_id}, as seen by node ${status.node}`),
      nodeTable(status), addressTable(status),
      status.under_way.map((text) => h("p", { class: "banner" }, text)), moveTable(status, SHOWN), unhealthyTable(status, SHOWN));
    summary.textContent = `Latency, memory and counters of node ${status.node}`;
    await loadInternals();
  });
  content.append(details);
}

function internals({ shards, stages }) {
  const columns = shards.map(({ shard }) => `>Shard ${shard}`);
  const owners = shards[0].memory.map(({ owner }, place) => [words(owner), ...shards.map(({ memory }) => {
    const { bytes: held, bytes_max: most } = memory[place];
    return most === null ? bytes(held) : `${bytes(held)} of ${bytes(most)}`;
  })]);
  const counters = Object.keys(shards[0].counters).map((name) => [words(name), ...shards.map(({ counters }) =>
    (name.includes("bytes") ? bytes : number)(counters[name]))]);
  return [
    table("Produce latency by stage, since the node started", ["Stage", ">Count", ">Median", ">99th percentile", ">99.9th percentile", ">Maximum"],
      (stages ?? []).map((stage) => [words(stage.stage), number(stage.count), ...[stage.p50_us, stage.p99_us, stage.p999_us, stage.max_us].map(micros)])),
    table("Memory usage and limit per shard", ["Owner", ...columns], owners),
    table("Counters per shard, since the node started", ["Name", ...columns], counters),
  ];
}
