// The cluster's health, nodes and current traffic.

import { moveTable, nodeTable, unhealthyTable } from "./cluster.js";
import { ask, bytes, counted, empty, h, heading, micros, none, number, path, poll, rate, recordCount, table, tiles, update, watch } from "./lib.js";

/** Time span of a chart, in seconds. */
const SHOWN = 60;
/** Maximum rows of the tables that other pages show in full. */
const ROWS = 5;

/** A value with a sparkline of the last minute. */
function tile(name) {
  const value = h("span", {}, "–");
  const chart = document.createElementNS("http://www.w3.org/2000/svg", "svg");
  const line = document.createElementNS("http://www.w3.org/2000/svg", "path");
  chart.setAttribute("viewBox", `0 0 ${SHOWN - 1} 20`);
  chart.setAttribute("preserveAspectRatio", "none");
  chart.setAttribute("aria-hidden", "true");
  chart.append(line);
  const past = [];
  const show = (now, text) => {
    value.textContent = text;
    past.push(now ?? 0);
    if (past.length > SHOWN) past.shift();
    const most = Math.max(...past, 1e-9);
    const from = SHOWN - past.length;
    const points = past.map((value, place) => `${from + place} ${(19 - (18 * value) / most).toFixed(2)}`);
    line.setAttribute("d", `M${points.join("L")}`);
  };
  return { element: h("div", { class: "tile" }, h("dt", {}, name), h("dd", {}, value, chart)), show };
}

/** Describes a hot partition, its busiest keys and the remedies. */
function heat(busy) {
  const keys = (busy.keys ?? []).map((key) => [key.words, `${number(100 * key.share)} %`]);
  return h("section", {},
    h("h2", {}, "Hot: ", h("a", { href: path`#/topics/${busy.topic}` }, busy.topic), `, partition ${busy.partition}`),
    h("p", { class: "bad" }, busy.words),
    keys.length > 1 ? table(`Keys with most of the load in partition ${busy.partition} of ${busy.topic}`, ["Key", ">Load"], keys) : null,
    h("ul", {}, busy.remedies.map((remedy) => h("li", {}, remedy.words))));
}

/** Returns the tone and the text of the health banner. `problems` is undefined until the health check has responded. */
function verdict(status, problems) {
  const down = status.nodes.filter(({ state }) => state === "down").map(({ node }) => node);
  const faults = [
    status.controller === null && "no controller",
    down.length > 0 && (down.length === 1 ? `node ${down} is down` : `nodes ${down.join(", ")} are down`),
    status.leaderless > 0 && counted(status.leaderless, "leaderless partition"),
    status.under_replicated > 0 && counted(status.under_replicated, "under-replicated partition"),
  ].filter(Boolean).join(", ");
  if (status.controller === null || status.leaderless > 0) return ["bad", `Unhealthy: ${faults}`];
  if (faults) return ["warn", `Degraded: ${faults}`];
  if (!problems) return ["", "Checking health…"];
  if (problems.length > 0) return ["bad", `Unhealthy: ${problems[0]}`];
  if (status.unreported > 0) return ["warn", `All nodes are up, but the state of ${counted(status.unreported, "partition")} is unknown`];
  return ["good", "The cluster is healthy"];
}

function figures({ nodes, partitions, under_replicated, leaderless }) {
  const up = nodes.filter(({ state }) => state !== "down").length;
  return tiles([
    ["Nodes up", `${up} of ${nodes.length}`, up < nodes.length && "bad"], ["Partitions", number(partitions)],
    ["Under-replicated", number(under_replicated), under_replicated > 0 && "warn"], ["Leaderless", number(leaderless), leaderless > 0 && "bad"],
  ]);
}

function traffic(content, signal) {
  const charts = ["Records per second", "Produced per second", "Consumed per second", "Produce latency p50", "Produce latency p99"].map(tile);
  const [busiest, missing, failure] = [h("div"), h("div"), h("p", { class: "wrong", role: "status" })];
  content.append(h("h2", {}, "Traffic"), failure, missing, h("dl", { class: "tiles" }, charts.map(({ element }) => element)), busiest);
  watch("/v1/cluster/rates", signal, (rates) => {
    charts[0].show(rates.records_per_second, rate(rates.records_per_second));
    const { produced_bytes_per_second: produced, fetched_bytes_per_second: fetched, produce_p50_us: p50, produce_p99_us: p99, unheard_nodes: unheard } = rates.cluster;
    const atLeast = unheard.length > 0 ? "≥ " : "";
    charts[1].show(produced, atLeast + bytes(produced));
    charts[2].show(fetched, atLeast + bytes(fetched));
    charts[3].show(p50, micros(p50));
    charts[4].show(p99, micros(p99));
    update(missing, unheard.length > 0 && h("p", { class: "quiet" },
      `Bytes and latencies lack ${unheard.length === 1 ? "node" : "nodes"} ${unheard.join(", ")}, which did not report.`));
    const topics = [...rates.topics].sort((one, other) => other.records_per_second - one.records_per_second || other.records - one.records);
    if (rates.records_per_second === null) return update(busiest, empty("There are too many partitions to show rates per topic."));
    update(busiest, topics.length === 0 ? none("topics") : table("Busiest topics", ["Topic", ">Records/s", ">Records"], topics.slice(0, ROWS).map((topic) => [
      h("a", { href: path`#/topics/${topic.name}` }, topic.name), rate(topic.records_per_second), recordCount(topic),
    ])));
  }, (text) => { failure.textContent = text; });
}

export async function overview(content, signal) {
  const get = (name) => ask(`/v1/cluster/${name}`, "GET", undefined, signal);
  const [summary, findings, body, hot] = [h("summary"), h("ul"), h("div"), h("div")];
  const banner = h("details", {}, summary, findings);
  let status;
  let health;
  const show = () => {
    const problems = [...new Set([...(health?.problems ?? []), ...status.problems])];
    const [tone, text] = verdict(status, health && problems);
    const lines = [...problems, ...(health?.warnings ?? []), ...status.under_way];
    banner.className = `banner ${tone}`;
    update(summary, text, health?.warnings && ` (${counted(health.warnings.length, "warning")})`);
    update(findings, (lines.length > 0 ? lines : ["No node reports a problem."]).map((line) => h("li", {}, line)));
    update(body, figures(status), nodeTable(status), moveTable(status, ROWS), unhealthyTable(status, ROWS),
      Math.max(status.moves.length, status.unhealthy_partitions.length) > ROWS && h("p", {}, h("a", { href: "#/nodes" }, "Show all")));
  };
  content.append(heading("Overview"));
  await poll(signal, async () => {
    status = await get("status");
    show();
  });
  content.append(banner, body, hot);
  traffic(content, signal);
  // The health check waits for coordinators and the tier, so the rest of the page must not depend on it.
  await poll(signal, async () => {
    try {
      health = await get("health");
      update(hot, health.hot && (await get("hot")).partitions.filter((busy) => busy.hot).map(heat));
    } catch (error) {
      health = { problems: [`the health check failed: ${error.message}`] };
    }
    show();
  }, 5000);
}
