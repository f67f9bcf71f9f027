// A topic's records: search, live tail, details, download and produce.

import { ask, counted, dialog, field, h, notice, number, path, query, time, utc, watch } from "./lib.js";

/** Records per page. The live tail drops older ones. */
const SHOWN = 200;
/** Maximum number of partitions that the broker reads for one request. */
const READ_AT_ONCE = 1000;

/** Maximum number of partitions to query for older records. With more, the user must select one. */
const ASKED_AT_ONCE = 50;

const isBinary = (content) => content !== null && typeof content === "object";

/** A key, value or name as one line of text. */
function line(content) {
  if (content === null) return "null";
  return isBinary(content) ? `base64 ${content.base64}` : content;
}

/** Pretty-prints content if it is JSON. Only whitespace changes, so number formats and duplicate keys are preserved. */
function laidOut(content) {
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

export function records(body, signal, name, topic) {
  const address = `${path`/v1/topics/${name}`}/messages`;
  const partition = topic.partitions.length > READ_AT_ONCE
    ? h("input", { type: "number", min: 0, max: topic.partitions.length - 1, value: 0, required: true })
    : h("select", {}, h("option", { value: "" }, "all"), topic.partitions.map(({ partition }) => h("option", { value: partition }, String(partition))));
  const from = h("select", { change: () => adapt() },
    h("option", { value: "newest" }, "the newest"), h("option", { value: "start" }, "the first"),
    h("option", { value: "offset" }, "an offset"), h("option", { value: "time" }, "a time"));
  const offset = h("input", { type: "number", min: 0, value: 0 });
  const since = h("input", { type: "datetime-local", step: 1 });
  const [key, value, header] = [1, 2, 3].map(() => h("input", { type: "search", autocomplete: "off" }));
  const live = h("input", { type: "checkbox", change: () => look() });
  const state = h("p", { class: "quiet", role: "status" });
  const rows = h("tbody");
  const more = h("button", { hidden: true, click: () => (from.value === "newest" ? loadOlder() : load(next)) }, "More records");
  const offsetField = field("Offset", offset);
  const sinceField = field("Time, UTC", since);
  let shown = [];
  let next = {};
  /** When showing the newest records: the lowest offset scanned in each partition. */
  let oldest = new Map();
  let follow = new AbortController();
  signal.addEventListener("abort", () => follow.abort());

  const adapt = () => {
    offsetField.hidden = from.value !== "offset";
    sinceField.hidden = from.value !== "time";
  };
  const filters = () => ({ partition: partition.value, key: key.value, value: value.value, header: header.value });

  function put(found, fresh) {
    for (const record of found) {
      shown.push(record);
      const row = h("tr", { class: fresh && "fresh" },
        h("td", {}, time(record.timestamp_ms)),
        h("td", {}, `${record.partition} / ${record.offset}`),
        h("td", { class: "mono" }, line(record.key).slice(0, 200)),
        h("td", { class: "mono" }, h("button", { class: "plain mono", "aria-expanded": "false", click: (event) => toggle(event.currentTarget, row, record) }, line(record.value).slice(0, 300) || "(empty)")));
      if (fresh) {
        rows.prepend(row);
        setTimeout(() => row.classList.remove("fresh"), 900);
      } else rows.append(row);
    }
    while (rows.children.length > SHOWN && fresh) rows.lastChild.remove();
    if (fresh) shown = shown.slice(-SHOWN);
  }

  function toggle(button, row, record) {
    const open = row.nextElementSibling?.classList.contains("open");
    button.setAttribute("aria-expanded", String(!open));
    if (open) return row.nextElementSibling.remove();
    const headers = record.headers.map(({ name, value }) => `${line(name)}: ${line(value)}`).join("\n");
    row.after(h("tr", { class: "open" }, h("td", { colspan: 4 },
      h("h3", {}, "Key"), h("pre", {}, laidOut(record.key)), h("h3", {}, "Value"), h("pre", {}, laidOut(record.value)),
      headers && [h("h3", {}, "Headers"), h("pre", {}, headers)],
      h("p", {}, h("button", { click: () => produce(record) }, "Produce a similar record")))));
  }

  /** Loads records from the given offset of each partition, or else as the form specifies. */
  async function load(places) {
    more.disabled = true;
    // A new search aborts this one.
    const asked = follow.signal;
    const newest = from.value === "newest";
    const found = [];
    try {
      if (places) {
        for (const [partition, offset] of Object.entries(places)) {
          const part = await ask(address + query({ ...filters(), partition, offset, limit: SHOWN }), "GET", undefined, asked);
          found.push(part);
        }
      } else {
        const partitions = partition.value === "" ? topic.partitions.length : 1;
        const each = Math.ceil(SHOWN / partitions);
        const place = { newest: { offset: -each }, start: { offset: "start" }, offset: { offset: offset.value }, time: { time_ms: since.value && utc(since.value) } }[from.value];
        // Finding the newest records requires the candidates of every partition.
        found.push(await ask(address + query({ ...filters(), ...place, limit: newest ? each * partitions : SHOWN }), "GET", undefined, asked));
      }
    } catch (error) {
      if (asked.aborted) return;
      state.textContent = error.message;
      more.disabled = false;
      return;
    }
    if (asked.aborted) return;
    const all = found.flatMap(({ messages }) => messages);
    all.sort((one, other) => (newest ? -1 : 1) * (one.timestamp_ms - other.timestamp_ms || one.offset - other.offset));
    put(all, false);
    next = Object.fromEntries(found.flatMap((part) => part.next).filter((place) => place.offset < place.end_offset).map((place) => [place.partition, place.offset]));
    const left = Object.keys(next).length > 0;
    more.hidden = !left || newest;
    if (newest) {
      const each = Math.ceil(SHOWN / found[0].next.length);
      oldest = new Map(found[0].next.map((place) => [place.partition, place.end_offset - each]));
      offerOlder();
    }
    more.disabled = false;
    const isFiltered = [key, value, header].some((input) => input.value);
    state.textContent = newest && isFiltered
      ? `${number(shown.length)} found among the newest; start at the first record to search all.`
      : `${counted(shown.length, "record")}${left && !newest ? ", and there are more" : ""}.`;
  }

  const first = (partition) => topic.partitions[partition]?.start_offset ?? 0;
  const older = () => [...oldest].filter(([partition, offset]) => offset > first(partition));

  function offerOlder() {
    more.hidden = older().length === 0 || older().length > ASKED_AT_ONCE;
  }

  /** Loads the previous page of records from each partition. */
  async function loadOlder() {
    more.disabled = true;
    const asked = follow.signal;
    const each = Math.ceil(SHOWN / oldest.size);
    try {
      const found = await Promise.all(older().map(async ([partition, end]) => {
        const offset = Math.max(first(partition), end - each);
        const part = await ask(address + query({ ...filters(), partition, offset, limit: end - offset }), "GET", undefined, asked);
        oldest.set(partition, offset);
        return part.messages.filter((record) => record.offset < end);
      }));
      put(found.flat().sort((one, other) => other.timestamp_ms - one.timestamp_ms || other.offset - one.offset), false);
      state.textContent = `${counted(shown.length, "record")}.`;
    } catch (error) {
      if (!asked.aborted) state.textContent = error.message;
    }
    more.disabled = false;
    offerOlder();
  }

  function look() {
    follow.abort();
    follow = new AbortController();
    rows.replaceChildren();
    shown = [];
    more.hidden = true;
    return live.checked ? goOn() : load();
  }

  /** Shows every new record, including those that arrive while the page is hidden. */
  async function goOn() {
    const asked = follow.signal;
    state.textContent = "";
    let end;
    try {
      end = await ask(address + query({ partition: partition.value, offset: "end" }), "GET", undefined, asked);
    } catch (error) {
      if (!asked.aborted) state.textContent = error.message;
      return;
    }
    state.textContent = "Waiting for records.";
    watch(address + query(filters()), asked, (record) => {
      put([record], true);
      state.textContent = "Following.";
    }, (words) => { if (words) state.textContent = words; }, end.next.map((place) => `${place.partition}:${place.offset}`).join());
  }

  function save() {
    const text = shown.map((record) => JSON.stringify(record)).join("\n") + "\n";
    const link = h("a", { href: URL.createObjectURL(new Blob([text], { type: "application/x-ndjson" })), download: `${name}.ndjson` });
    link.click();
    setTimeout(() => URL.revokeObjectURL(link.href), 1000);
  }

  function produce(like) {
    const text = (content) => (content === null || content === undefined || isBinary(content) ? "" : content);
    const headers = (like?.headers ?? []).filter(({ name, value }) => !isBinary(name) && !isBinary(value));
    const [binaryKey, binary] = [like?.key, like?.value].map((content) => (isBinary(content) ? content : undefined));
    dialog(`Produce to ${name}`, [
      binaryKey
        ? h("p", {}, "The binary key is copied from the original record.")
        : field("Key (optional)", h("input", { name: "key", autocomplete: "off", value: text(like?.key) })),
      binary
        ? h("p", {}, "The binary value is copied from the original record.")
        : field("Value", h("textarea", { name: "value", rows: 8 }, laidOut(text(like?.value)))),
      field("Headers, one name=value per line", h("textarea", { name: "headers", rows: 2 }, headers.map(({ name, value }) => `${name}=${value ?? ""}`).join("\n"))),
      field("Partition (optional)", h("input", { name: "partition", type: "number", min: 0, max: topic.partitions.length - 1 })),
    ], "Produce", async (form) => {
      const headers = form.get("headers").split("\n").filter((line) => line.includes("=")).map((line) => {
        const place = line.indexOf("=");
        return { name: line.slice(0, place), value: line.slice(place + 1) };
      });
      const record = { value: binary ?? form.get("value"), headers };
      if (binaryKey || form.get("key")) record.key = binaryKey ?? form.get("key");
      if (form.get("partition")) record.partition = Number(form.get("partition"));
      const place = await ask(address, "POST", record);
      notice(`Stored in partition ${place.partition} at offset ${place.offset}.`);
      if (!live.checked) look();
    });
  }

  const submit = (event) => {
    event.preventDefault();
    look();
  };
  body.append(
    h("form", { class: "row", submit }, field("Start at", from), offsetField, sinceField, field("Partition", partition),
      field("Key contains", key), field("Value contains", value), field("Header, or name=text", header),
      h("button", { class: "main", type: "submit" }, "Search"), h("label", { class: "inline" }, live, "Follow")),
    h("div", { class: "row" }, h("button", { click: () => produce() }, "Produce"), h("button", { click: save }, "Download these records")),
    state,
    h("div", { class: "scroll", tabindex: 0, role: "region", "aria-label": "Records" }, h("table", { class: "records" },
      h("thead", {}, h("tr", {}, [["Time, UTC", "time"], ["Partition / offset", "place"], ["Key", "key"], ["Value"]].map(([title, name]) => h("th", { scope: "col", class: name }, title)))), rows)),
    h("p", {}, more),
  );
  adapt();
  return load();
}
