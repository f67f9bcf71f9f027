// A topic's records: search, live tail, details, download and produce.

import { actions, ask, button, counted, dialog, field, h, may, notice, number, path, progress, query, select, time, update, utc, watch } from "./lib.js";
import { backward, forward } from "./search.js";

/** Records per page. The live tail drops older ones. */
const SHOWN = 200;
/** With more partitions, the user types a number instead of choosing from a list. */
const LISTED_PARTITIONS = 1000;

const isBinary = (content) => content !== null && typeof content === "object";

/** A key, value or name as one line of text. */
export function line(content) {
  if (content === null) return "null";
  return isBinary(content) ? `base64 ${content.base64}` : content;
}

/** Returns a record's key or value, decoded if that was possible. */
export const contentOf = (record, part) => record.decoded?.[part]?.json ?? record[part];

const origin = (decoded) => (decoded ? ` (${decoded.error ? `not decoded: ${decoded.error}` : `schema ${decoded.schema}`})` : "");

/** Pretty-prints content if it is JSON. Only whitespace changes, so number formats and duplicate keys are preserved. */
export function laidOut(content) {
  if (content === null || isBinary(content)) return line(content);
  try {
    if (typeof JSON.parse(content) !== "object") return content;
  } catch {
    return content;
  }
  let depth = 0;
  const begin = () => `\n${"  ".repeat(Math.min(depth, 40))}`;
  return content.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|[[{]\s*[\]}]|[[\]{},:]|\s+/g, (word) => {
    if (word.startsWith("\"")) return word;
    if (word === ":") return ": ";
    if (word === ",") return word + begin();
    if (word === "{" || word === "[") {
      depth += 1;
      return word + begin();
    }
    if (word === "}" || word === "]") {
      depth -= 1;
      return begin() + word;
    }
    // Empty brackets, or whitespace.
    return word.replace(/\s+/g, "");
  });
}

/** Opens the dialog that produces a record, filled in from the record `like` if there is one. */
export function produce(topic, like = undefined) {
  // A condition is only valid for the first append.
  like &&= { ...like, headers: like.headers.filter(({ name }) => !/^ringmain\.(expect|passed)\./.test(line(name))) };
  const text = (content) => (content === null || content === undefined || isBinary(content) ? "" : content);
  const isText = ({ name, value }) => !isBinary(name) && !isBinary(value);
  const lines = (like?.headers ?? []).filter(isText).map(({ name, value }) => `${name}=${value ?? ""}`);
  const inputs = {
    key: h("input", { name: "key", autocomplete: "off", value: text(like?.key) }),
    value: h("textarea", { name: "value", rows: 8 }, text(like?.value)),
    headers: h("textarea", { name: "headers", rows: 2 }, lines.join("\n")),
  };
  // A field cannot show null, bytes or every line break, so one that is not edited is taken from the original.
  const shown = Object.fromEntries(Object.entries(inputs).map(([name, input]) => [name, input.value]));
  const edited = (name, parse) => (like && inputs[name].value === shown[name] ? like[name] : parse(inputs[name].value));
  const parseHeaders = (typed) => typed.split("\n").filter((line) => line.includes("=")).map((line) => {
    const place = line.indexOf("=");
    return { name: line.slice(0, place), value: line.slice(place + 1) };
  }).concat((like?.headers ?? []).filter((header) => !isText(header)));
  dialog(`Produce to ${topic.name}`, [
    isBinary(like?.key) ? h("p", {}, "The binary key is copied from the original record.") : field("Key (optional)", inputs.key),
    isBinary(like?.value) ? h("p", {}, "The binary value is copied from the original record.") : field("Value", inputs.value),
    like?.value === null && h("p", {}, "The original is a tombstone, and so is its copy unless you enter a value."),
    field("Headers, one name=value per line", inputs.headers),
    topic.configs["schedule.target"] && field("Deliver at (RFC 3339, or a delay such as +2h)", h("input", { name: "deliver_at", autocomplete: "off", required: !like })),
    topic.values["append.conditions"] && field(`Only if ${topic.key_index ? "the key is at this offset (-1: absent)" : "the partition ends at this offset"}`,
      h("input", { name: "expect", type: "number", min: -1 })),
    field("Partition (optional)", h("input", { name: "partition", type: "number", min: 0, max: topic.partitions.length - 1 })),
  ], "Produce", async (form) => {
    const record = {
      key: edited("key", (typed) => typed || null),
      value: edited("value", (typed) => typed),
      headers: edited("headers", parseHeaders),
    };
    if (form.get("partition")) record.partition = Number(form.get("partition"));
    if (form.get("deliver_at")) record.deliver_at = form.get("deliver_at");
    if (form.get("expect")) record[topic.key_index ? "expect_key_offset" : "expect_offset"] = Number(form.get("expect"));
    const place = await ask(path`/v1/topics/${topic.name}/messages`, "POST", record);
    notice(`Produced to partition ${place.partition} at offset ${place.offset}.`);
    dispatchEvent(new Event("produced"));
  });
}

/** Returns a record's table section: a row that expands to its details. */
function recordRows(topic, record) {
  const toggle = ({ currentTarget }) => {
    const open = section.querySelector(".open");
    currentTarget.setAttribute("aria-expanded", String(!open));
    if (open) return open.remove();
    const headers = record.headers.map(({ name, value }) => `${line(name)}: ${line(value)}`).join("\n");
    const part = (title, text) => [h("h3", {}, title), h("pre", { tabindex: 0 }, text)];
    section.append(h("tr", { class: "open" }, h("td", { colspan: 5 },
      part(`Key${origin(record.decoded?.key)}`, laidOut(contentOf(record, "key"))), part(`Value${origin(record.decoded?.value)}`, laidOut(contentOf(record, "value"))), headers && part("Headers", headers),
      may("write", "topic") && h("p", {}, button("Produce a copy", () => produce(topic, record))))));
  };
  const section = h("tbody", {}, h("tr", {},
    h("td", {}, time(record.timestamp_ms)), h("td", { class: "number" }, record.partition), h("td", { class: "number" }, record.offset),
    h("td", { class: "mono" }, line(contentOf(record, "key")).slice(0, 200)),
    h("td", { class: "mono" }, h("button", { class: "plain mono", "aria-expanded": "false", click: toggle }, line(contentOf(record, "value")).slice(0, 300) || "(empty)"))));
  return section;
}

/** Builds the search form, which shows only the fields that apply. */
function searchForm(topic, search) {
  const count = topic.partitions.length;
  const fields = {
    by: field("Find by", select("by", [["text", "Text anywhere"], ["key_equals", "Key"], ["key", "Key contains"], ["value", "Value contains"], ["header", "Header"]])),
    term: h("label", { class: "grow" }, "Search for", h("input", { name: "term", type: "search", autocomplete: "off" })),
    scope: field("Look in", select("scope", [["key", "The key's partition"], ["all", "All partitions"]])),
    partition: field("Partition", count > LISTED_PARTITIONS
      ? h("input", { name: "partition", type: "number", min: 0, max: count - 1, placeholder: "All" })
      : select("partition", [["", "All"], ...topic.partitions.keys()])),
    from: field("Start offset", select("from", [["newest", "Newest"], ["start", "Oldest"], ["offset", "Custom"], ["time", "Timestamp"], ["live", "Live"]])),
    offset: field("Offset", h("input", { name: "offset", type: "number", min: 0, value: 0, required: true })),
    time: field("Timestamp (UTC)", h("input", { name: "time", type: "datetime-local", step: 1, required: true })),
    bound: field("Records to scan", select("bound", [1e4, 1e6, 1e8].map((bound) => [bound, number(bound)]))),
  };
  const adapt = () => {
    const { by, term, from } = form.elements;
    const isFiltered = term.value !== "";
    // A search runs forward.
    from.options[0].disabled = isFiltered;
    if (isFiltered && from.value === "newest") from.value = "start";
    term.placeholder = { key_equals: "The exact key", header: "name, or name=text" }[by.value] ?? "Case-sensitive";
    const scope = by.value === "key_equals";
    const applies = { scope, partition: !scope, offset: from.value === "offset", time: from.value === "time", bound: from.value !== "live" };
    for (const [name, isShown] of Object.entries(applies)) fields[name].hidden = form.elements[name].disabled = !isShown;
  };
  const submit = (event) => {
    event.preventDefault();
    search();
  };
  const form = h("form", { class: "row", role: "search", submit, input: adapt }, Object.values(fields), h("button", { class: "main", type: "submit" }, "Search"));
  form.elements.bound.value = 1e6;
  form.elements.from.addEventListener("change", ({ target }) => ["offset", "time"].includes(target.value) || search());
  adapt();
  return form;
}

export function records(body, pageSignal, topic, topicAddress) {
  const address = `${topicAddress}/messages`;
  const form = searchForm(topic, search);
  const [state, controls, notes] = [h("p", { role: "status" }), actions(), h("div")];
  const head = h("thead", {}, h("tr", {}, [["Timestamp (UTC)", "time"], ["Partition", "number"], ["Offset", "number offset"], ["Key", "key"], ["Value"]]
    .map(([title, name]) => h("th", { scope: "col", class: name }, title))));
  const list = h("table", { class: "records" }, head);
  let shown = [];
  let running = new AbortController();
  pageSignal.addEventListener("abort", () => running.abort());
  addEventListener("produced", () => form.elements.from.value === "newest" && search(), { signal: pageSignal });

  /** Cancels whatever is running, and returns the signal for what follows. */
  function restart() {
    running.abort();
    running = new AbortController();
    return running.signal;
  }

  const failure = (error) => h("span", { class: "bad" }, error.message);

  /** Starts a search as the form specifies. `known` is the topic's description, if it is current. */
  async function search(known = undefined) {
    const signal = restart();
    const { by, term, scope, partition, from, offset, time: since, bound } = Object.fromEntries(new FormData(form));
    shown = [];
    list.replaceChildren(head);
    [controls, notes].forEach((element) => element.replaceChildren());
    update(state, "Loading…");
    try {
      const all = (known ?? await ask(topicAddress, "GET", undefined, signal)).partitions;
      const isByKey = scope === "key" && term !== "" && all.length > 1;
      const only = isByKey ? String((await ask(address + query({ partition_of: term, offset: "end" }), "GET", undefined, signal)).next[0].partition) : partition;
      const wanted = only ? [all[Number(only)]] : all;
      const readable = wanted.filter(({ end_offset }) => end_offset !== null);
      const searchAll = () => {
        form.elements.scope.value = "all";
        search();
      };
      update(notes,
        isByKey && h("p", { class: "banner" }, `This key maps to partition ${only}. Its records may be elsewhere if the producer uses another partitioner, as librdkafka does, or if partitions were added. `,
          button("Search all partitions", searchAll, "link")),
        readable.length < wanted.length && h("p", { class: "banner warn" }, `Results are incomplete: ${counted(wanted.length - readable.length, "partition")} cannot be read now.`));
      const filter = { [by]: term };
      if (from === "live" && readable.length > 0) return tail(readable, readable.length === all.length, { ...filter, decode: true }, signal);
      const start = from === "time" ? { time_ms: utc(since) } : { offset: Number(offset ?? 0) };
      const isNewest = from === "newest";
      const cursor = isNewest ? backward(address, readable) : forward(address, readable, start, filter);
      await scan({ cursor, order: isNewest ? -1 : 1, isFiltered: term !== "", bound: isNewest ? SHOWN : Number(bound), scanned: 0 });
    } catch (error) {
      if (!signal.aborted) update(state, failure(error));
    }
  }

  /** Advances a search until it has another page of records, reaches its bound or its end, or is cancelled. */
  async function scan(job) {
    const signal = restart();
    const { cursor, order, isFiltered } = job;
    const [shownMax, scannedMax] = [shown.length + SHOWN, job.scanned + job.bound];
    const report = (outcome) => {
      const total = job.scanned + cursor.remaining();
      update(state, isFiltered
        ? [progress("Search progress", job.scanned, total), ` ${counted(shown.length, "record")} found, ${number(job.scanned)} of ${number(total)} scanned. `]
        : `${counted(shown.length, "record")}. `, outcome);
    };
    const pause = (outcome) => {
      report(outcome);
      controls.replaceChildren(...(cursor.remaining() > 0 ? [button(isFiltered ? "Continue" : "Load more", () => scan(job))] : []));
    };
    controls.replaceChildren(button("Cancel", () => {
      running.abort();
      pause("Cancelled.");
    }));
    try {
      while (cursor.remaining() > 0 && shown.length < shownMax && job.scanned < scannedMax) {
        report(isFiltered ? "Searching…" : "Loading…");
        const { messages, scanned } = await cursor.step(shownMax - shown.length, scannedMax - job.scanned, signal);
        job.scanned += scanned;
        if (messages.length === 0) continue;
        shown.push(...messages.map((record) => ({ record, rows: recordRows(topic, record) })));
        shown.sort(({ record: one }, { record: other }) => order * (one.timestamp_ms - other.timestamp_ms || one.offset - other.offset));
        list.append(...shown.map(({ rows }) => rows));
      }
      const limit = shown.length < shownMax ? "Stopped at the scan limit." : "Stopped at a full page.";
      pause(isFiltered && (cursor.remaining() === 0 ? "Search complete." : limit));
    } catch (error) {
      if (!signal.aborted) pause(failure(error));
    }
  }

  /** Shows every new record, including those that arrive while the page is hidden. */
  function tail(partitions, isWholeTopic, filter, signal) {
    const partition = isWholeTopic ? "" : partitions.map(({ partition }) => partition).join();
    const report = (problem) => update(state, problem || "Live. Waiting for records.");
    report();
    controls.replaceChildren(button("Stop", () => {
      running.abort();
      controls.replaceChildren();
      update(state, `${counted(shown.length, "record")}. Stopped.`);
    }));
    watch(address + query({ ...filter, partition }), signal, (record) => {
      const rows = recordRows(topic, record);
      rows.className = "fresh";
      head.after(rows);
      if (shown.unshift({ record, rows }) > SHOWN) shown.pop().rows.remove();
    }, report, partitions.map(({ partition, end_offset }) => `${partition}:${end_offset}`).join());
  }

  function save() {
    const text = shown.map(({ record }) => JSON.stringify({ ...record, decoded: undefined })).join("\n") + "\n";
    const link = h("a", { href: URL.createObjectURL(new Blob([text], { type: "application/x-ndjson" })), download: `${topic.name}.ndjson` });
    link.click();
    setTimeout(() => URL.revokeObjectURL(link.href), 1000);
  }

  body.append(form, notes, h("div", { class: "status" }, state, controls, button("Download", save)),
    h("div", { class: "scroll", tabindex: 0, role: "region", "aria-label": "Records" }, list));
  return search(topic);
}
