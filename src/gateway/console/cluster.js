// Views of nodes, replicas and reassignments that several pages share.

import { badge, bytes, duration, h, number, path, progress, table } from "./lib.js";

const STATES = { up: ["Up", "good"], down: ["Down", "bad"], drained: ["Drained", "warn"], leaving: ["Decommissioning", "warn"] };

const partitionsLink = (topic) => h("a", { href: path`#/topics/${topic}/partitions` }, topic);

/** A list of node ids. Those that are missing from `inSync` are marked. */
export const nodeIds = (nodes, inSync = nodes) => h("span", { class: "ids" }, nodes.length === 0 ? "–" : nodes.map((node) =>
  [h("span", inSync.includes(node) ? {} : { class: "bad", title: "Not in sync" }, node), " "]));

export const REPLICA_COLUMNS = ["Leader", "Replicas", "In-sync replicas"];

export const replicaCells = (leader, replicas, inSync) => [nodeIds(leader === null ? [] : [leader]), nodeIds(replicas, inSync), nodeIds(inSync)];

export function nodeTable(status) {
  return table("Nodes", ["Node", "Status", "Rack", "Version", ">Leaders", ">Replicas", ">Data", "Disk used"], status.nodes.map((node) => [
    h("span", { class: "nowrap" }, node.node, node.node === status.controller && [" ", badge("Controller")]),
    [badge(...STATES[node.state]), node.leaving && node.state !== "leaving" && [" ", badge(...STATES.leaving)]],
    node.rack ?? "–", node.version ?? "–", number(node.leaders), number(node.replicas), bytes(node.stored_bytes),
    node.disk_total_bytes
      ? h("span", { class: "nowrap" }, progress(`Disk of node ${node.node}`, node.disk_used_bytes, node.disk_used_bytes + node.disk_free_bytes),
        h("span", { class: "quiet" }, ` of ${bytes(node.disk_used_bytes + node.disk_free_bytes)}`))
      : "–",
  ]));
}

/** The table of at most `limit` reassignments in progress, if there are any. */
export function moveTable({ moves, moves_planned, throttle_bytes_per_second: throttle, gain_bytes_per_second: gain }, limit) {
  if (moves.length === 0) return null;
  const left = moves.reduce((sum, move) => sum + (move.bytes_left ?? NaN), 0);
  const caption = [
    `Reassignments: ${number(moves.length)} in progress`, moves.length > limit && `${number(limit)} shown`,
    moves_planned > 0 && `${number(moves_planned)} planned`, throttle && `throttled to ${bytes(throttle)}/s`,
    gain > 0 && left > gain && !moves_planned && `about ${duration((1000 * left) / gain)} left`,
  ];
  return table(caption.filter(Boolean).join(", "), ["Topic", ">Partition", "Progress", ">Remaining", "From nodes", "To nodes"], moves.slice(0, limit).map((move) => [
    partitionsLink(move.topic), move.partition,
    [move.bytes_left === null || move.bytes_total === null ? "Unknown" : progress("Copied", move.bytes_total - move.bytes_left, move.bytes_total),
      move.waits_for.map((node) => [" ", badge(`Waiting for node ${node}`, "warn")])],
    bytes(move.bytes_left), nodeIds(move.from), nodeIds(move.to),
  ]));
}

/** The table of at most `limit` leaderless and under-replicated partitions, if there are any. */
export function unhealthyTable(status, limit) {
  const rank = ({ leader, topic }) => 2 * (leader !== null) + topic.startsWith("__");
  const shown = [...status.unhealthy_partitions].sort((one, other) => rank(one) - rank(other)).slice(0, limit);
  const total = status.leaderless + status.under_replicated;
  return shown.length > 0 && table(`Unhealthy partitions: ${number(shown.length)}${shown.length < total ? ` of ${number(total)}` : ""}`,
    ["Topic", ">Partition", "Status", ...REPLICA_COLUMNS], shown.map(({ topic, partition, leader, replicas, in_sync }) => [
      partitionsLink(topic), partition, leader === null ? badge("Leaderless", "bad") : badge("Under-replicated", "warn"), ...replicaCells(leader, replicas, in_sync),
    ]));
}
