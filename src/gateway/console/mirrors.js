// Mirrors of other clusters.

import { actions, ask, badge, button, bytes, confirmByName, counted, duration, empty, field, h, heading, may, notice, number, path, poll, update } from "./lib.js";
import { checkbox, nameCell, stackedTable } from "./listing.js";

const RETRY_MS = 1000;

/** What a partition had at its promotion is no longer a problem. */
const problemsOf = ({ problems, topics }) => problems.concat(topics.filter(({ state }) => state !== "promoted").flatMap(({ name, partitions }) =>
  partitions.filter(({ problem }) => problem).map(({ partition, stopped, problem }) => `${name}/${partition} ${stopped ? "has stopped" : "is failing"}: ${problem}`)));

const findings = (mirror) => [
  ...problemsOf(mirror).map((problem) => h("p", { class: "bad" }, `Problem: ${problem}`)),
  ...mirror.notes.map((note) => h("p", { class: "quiet" }, `Note: ${note}`)),
];

function status(mirror, buttons) {
  const state = problemsOf(mirror).length ? badge("Has problems", "bad") : mirror.promoted ? badge("Promoted") : badge("Mirroring", "good");
  const groups = counted(mirror.groups.length, "group") + (mirror.groups.length && mirror.groups_lag_ms !== null ? `, as of ${duration(mirror.groups_lag_ms)} ago` : "");
  const facts = [
    ["Source", mirror.source], ["Topics", mirror.pattern], ["Offsets", groups], ["ACLs and quotas", mirror.copies_access ? "copied" : "not copied"],
    ["Throttle", mirror.throttle ? `${bytes(mirror.throttle)}/s per node` : "none"],
  ];
  const rows = mirror.topics.map((topic) => [
    nameCell(h("a", { href: path`#/topics/${topic.name}` }, topic.name)), topic.state, number(topic.partitions.length),
    topic.copied_percent === null ? "–" : `${topic.copied_percent} %`, number(topic.lag_records), duration(topic.lag_ms),
  ]);
  return h("section", {},
    h("div", { class: "subheading" }, h("h2", {}, mirror.name, " ", state), actions(...buttons)),
    h("dl", { class: "facts" }, facts.map(([name, value]) => h("div", {}, h("dt", {}, name), h("dd", {}, value)))),
    findings(mirror),
    rows.length ? stackedTable(`Topics of ${mirror.name}`, ["Topic", "State", ">Partitions", ">Copied", ">Lag in records", ">Lag"], rows) : empty("It has no topics."));
}

/** The result of a promotion, with what each partition may lack. */
function report(promoted) {
  const { name, topics, forced } = promoted;
  const gaps = topics.flatMap((topic) => topic.partitions.map(({ partition, end_offset, lag_records }) =>
    [nameCell(`${topic.name}/${partition}`), number(end_offset), number(lag_records)]));
  return [
    h("p", { class: "good" }, `Promoted ${counted(topics.length, "topic")} of ${name}. Restart producers and consumers with the address of this cluster.`),
    ...findings(promoted),
    ...(forced || topics.some((topic) => topic.lag_records > 0) ? [
      h("p", {}, "Records that the source accepted after the mirror last reached it are missing too, and not counted."),
      stackedTable("Records that may be missing", ["Partition", ">From offset", ">Known missing"], gaps),
    ] : []),
  ];
}

export async function mirrors(content, signal) {
  const [result, list] = [h("div", { role: "status" }), h("div")];

  const promote = (name) => {
    const waiting = h("p", { role: "status" });
    const effect = "Copying stops for good, and the topics accept producers. This makes the topics of a Ringmain source read-only "
      + "and, unless forced, waits until everything is copied. Stop the producers of a Kafka source yourself.";
    confirmByName(`Promote mirror ${name}`, name, effect, "Promote", async (form) => {
      // Each request is one attempt. Closing the dialog ends the attempts, so the page shows the last outcome too.
      while (waiting.isConnected && !signal.aborted) {
        try {
          const promoted = await ask(path`/v1/mirrors/${name}/promote`, "POST", { topics: form.get("topics") || null, force: form.has("force") });
          return result.replaceChildren(...report(promoted));
        } catch (error) {
          result.replaceChildren(h("p", { class: "bad" }, `${name}: ${error.message}`));
          waiting.textContent = "";
          if (error.code !== "promotion_waits") throw error;
          waiting.textContent = `Retrying until you cancel: ${error.message}`;
        }
        await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
      }
    }, [
      field("Only these topics (regular expressions, separated by commas)", h("input", { name: "topics", autocomplete: "off" })),
      checkbox("force", "Force: the source is lost, and records that were not copied will be missing"), waiting,
    ]);
  };
  const remove = (name) => {
    const effect = "Its topics stay, and accept producers. Unlike a promotion, this does not wait for records that have not been copied. "
      + "Schedule topics that were not promoted stay read-only, and deliver nothing.";
    confirmByName(`Delete mirror ${name}`, name, effect, "Delete", async () => {
      await ask(path`/v1/mirrors/${name}`, "DELETE");
      notice(`Deleted mirror ${name}.`);
    });
  };
  const buttons = ({ name, promoted }) => [promoted ? null : button("Promote", () => promote(name)), button("Delete", () => remove(name), "danger")];

  content.append(heading("Mirrors"), result, list);
  await poll(signal, async () => {
    const { mirrors } = await ask("/v1/mirrors", "GET", undefined, signal);
    const sections = mirrors.map((mirror) => status(mirror, may("alter") ? buttons(mirror) : []));
    update(list, ...(sections.length ? sections : [empty("There are no mirrors. Create one with ringmain mirror create.")]));
  }, 2000);
}
