// The node's health and current traffic.

import { ask, bytes, counted, h, micros, number, rate, table, path, watch } from "./lib.js";

/** Time span of a chart, in seconds. */
const SHOWN = 60;

/** A value with a sparkline of the last minute. */
function tile(name) {
  const value = h("strong", {}, "–");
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
  return { element: h("li", { class: "tile" }, h("h2", {}, name), value, chart), show };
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

export async function overview(content, signal) {
  const state = h("p", {}, "…");
  const silence = h("p", { class: "wrong", role: "status" });
  const names = ["Records per second", "Written per second", "Produce latency, median", "Produce latency, 99th percentile"];
  const tiles = names.map(tile);
  const busiest = h("div");
  const hot = h("div");
  content.append(
    h("h1", {}, "Overview"), state, silence,
    h("ul", { class: "tiles" }, tiles.map(({ element }) => element)),
    hot, h("h2", {}, "Busiest topics"), busiest,
  );
  const look = async () => {
    const health = await ask("/v1/cluster/health", "GET", undefined, signal);
    state.className = health.healthy ? "good" : "bad";
    state.replaceChildren(health.healthy ? `Healthy: ${counted(health.shards, "shard")} ${health.shards === 1 ? "serves" : "serve"}.` : h("ul", {}, health.problems.map((problem) => h("li", {}, problem))));
    const found = health.hot ? (await ask("/v1/cluster/hot", "GET", undefined, signal)).partitions : [];
    hot.replaceChildren(...found.filter((busy) => busy.hot).map(heat));
  };
  await look();
  const timer = setInterval(() => document.hidden || look().catch(() => {}), 5000);
  signal.addEventListener("abort", () => clearInterval(timer));
  watch("/v1/cluster/rates", signal, (rates) => {
    tiles[0].show(rates.records_per_second, rate(rates.records_per_second));
    tiles[1].show(rates.bytes_per_second, bytes(rates.bytes_per_second));
    tiles[2].show(rates.produce_p50_us, micros(rates.produce_p50_us));
    tiles[3].show(rates.produce_p99_us, micros(rates.produce_p99_us));
    const topics = [...rates.topics].sort((one, other) => other.records_per_second - one.records_per_second || other.records - one.records);
    if (rates.records_per_second === null) return busiest.replaceChildren(h("p", { class: "quiet" }, "There are too many partitions to show rates per topic."));
    busiest.replaceChildren(topics.length === 0
      ? h("p", { class: "quiet" }, "There are no topics yet. ", h("a", { href: "#/topics" }, "Create one"), ".")
      : table("By records per second", ["Topic", ">Records per second", ">Records"], topics.slice(0, 8).map((topic) => [
        h("a", { href: path`#/topics/${topic.name}` }, topic.name), rate(topic.records_per_second), number(topic.records),
      ])));
  }, (words) => { silence.textContent = words; });
}
