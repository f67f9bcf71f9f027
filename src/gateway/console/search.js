// Cursors over a topic's records. Each `step` makes a bounded read, and leaves the cursor unchanged if it fails or is cancelled.

import { ask, query } from "./lib.js";

/** Partitions per request; this keeps its address short. */
const PARTITIONS = 200;
/** Records examined per request, and so between two updates of the progress. */
const SCAN = 50000;
/** Partitions on the first page of the newest records. */
const NEWEST_PARTITIONS = 1000;
/** Concurrent requests for older records. */
const REQUESTS = 50;

const sum = (values) => values.reduce((total, value) => total + value, 0);

/** Returns the partitions in groups that fit a request. */
const chunks = (partitions) => Array.from({ length: Math.ceil(partitions.length / PARTITIONS) },
  (_, index) => partitions.slice(index * PARTITIONS, (index + 1) * PARTITIONS));

/** Reads from the given positions. */
const read = (address, positions, parameters, signal) => ask(address + query({
  ...parameters, partition: positions.map(({ partition }) => partition).join(), after: positions.map(({ partition, offset }) => `${partition}:${offset}`).join(),
}), "GET", undefined, signal);

/**
 * Searches forward for records that match `filter`. `start` is `{ offset }` or `{ time_ms }`. A partition is finished at the end
 * offset that it has now, so the search ends even while producers write.
 */
export function forward(address, partitions, start, filter) {
  const ranges = new Map(partitions.map(({ partition, start_offset, end_offset }) =>
    [partition, { partition, offset: Math.max(start_offset, start.offset ?? 0), end: end_offset }]));
  const open = () => [...ranges.values()].filter(({ offset, end }) => offset < end);
  // Only the broker can resolve a time to offsets.
  const unresolved = "time_ms" in start ? chunks([...ranges.keys()]) : [];
  return {
    remaining: () => sum(open().map(({ offset, end }) => end - offset)),
    async step(limit, budget, signal) {
      const parameters = { ...filter, decode: true, limit, scan_limit: Math.min(SCAN, budget) };
      const page = await (unresolved.length > 0
        ? ask(address + query({ ...parameters, ...start, partition: unresolved[0].join() }), "GET", undefined, signal)
        : read(address, open().slice(0, PARTITIONS), parameters, signal));
      unresolved.shift();
      for (const { partition, offset, end_offset } of page.next) {
        const range = ranges.get(partition);
        Object.assign(range, { offset, end: Math.min(range.end, end_offset) });
      }
      return page;
    },
  };
}

/** Reads all records between the start and end offsets of these partitions. */
async function readAll(address, partitions, signal) {
  const cursor = forward(address, partitions, {}, {});
  const ends = new Map(partitions.map(({ partition, end_offset }) => [partition, end_offset]));
  const records = [];
  while (cursor.remaining() > 0) {
    const { messages } = await cursor.step(cursor.remaining(), SCAN, signal);
    records.push(...messages.filter(({ partition, offset }) => offset < ends.get(partition)));
  }
  return records;
}

/** Pages backward from the newest records, taking an equal share from each partition. */
export function backward(address, partitions) {
  const size = ({ start_offset, end_offset }) => end_offset - start_offset;
  let ranges = partitions.filter(size);
  let isFirst = true;
  return {
    remaining: () => sum(ranges.map(size)),
    async step(limit, _budget, signal) {
      const taken = ranges.slice(0, isFirst ? NEWEST_PARTITIONS : REQUESTS);
      const share = Math.ceil(limit / taken.length);
      const windows = taken.map((range) => ({ ...range, start_offset: Math.max(range.start_offset, range.end_offset - share) }));
      // A request has no end offsets, so only windows at the ends of their partitions can share one.
      const pages = await Promise.all((isFirst ? [windows] : windows.map((range) => [range])).map((group) => readAll(address, group, signal)));
      ranges = [...ranges.slice(taken.length), ...taken.map((range, index) => ({ ...range, end_offset: windows[index].start_offset }))].filter(size);
      isFirst = false;
      return { messages: pages.flat(), scanned: sum(windows.map(size)) };
    },
  };
}
