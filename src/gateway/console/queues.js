// The parts of a group's page that only a queue has: its dead letters and its settings.

import { ask, badge, button, counted, dialog, empty, field, h, may, notice, number, path, query, settings, table, time, update } from "./lib.js";
import { checkbox } from "./listing.js";
import { line } from "./records.js";

const DEAD_LETTER_TOPIC = "errors.deadletterqueue.topic.name";
/** Dead letters in the table. */
const SHOWN = 50;
/** The last records of the dead-letter topic that are examined for them. */
const EXAMINED = 500;

const header = (letter, name) => line(letter.headers.findLast((it) => it.name === `__dlq.errors.${name}`)?.value ?? "");

const textField = (label, name) => field(label, h("input", { name, autocomplete: "off" }));

function redrive(name) {
  const outcome = h("div", { role: "status" });
  const send = async (form, isDryRun) => {
    const filters = Object.fromEntries(["topic", "key", "value", "reason"].map((filter) => [filter, form.get(filter) || null]));
    const report = await ask(path`/v1/groups/${name}/redrive`, "POST", { ...filters, only_this_queue: !form.has("all_queues"), dry_run: isDryRun });
    const summary = `${isDryRun ? "Would send" : "Sent"} ${counted(report.sent, "dead letter")} back. Already sent: ${number(report.already_sent)}, `
      + `not matching: ${number(report.not_matching)}, skipped: ${number(report.skipped)}.`
      + (report.unchecked > 0 ? ` The broker may still refuse ${number(report.unchecked)} for their schema or size.` : "");
    update(outcome, h("p", {}, summary), report.skipped_letters.map((it) => h("p", { class: "quiet" }, `Offset ${it.offset} of ${it.topic}/${it.partition}: ${it.why}`)));
    return [summary, report.skipped > 0];
  };
  const count = ({ target }) => send(new FormData(target.form), true).catch((error) => update(outcome, h("p", { class: "wrong" }, error.message)));
  dialog(`Redrive the dead letters of ${name}`, [
    h("p", {}, "Each letter becomes a new record in its original topic, up to 10,000 at a time. Letters that an earlier redrive has sent are left out."),
    textField("Only from this topic", "topic"), textField("Key contains", "key"), textField("Value contains", "value"), textField("Reason contains", "reason"),
    checkbox("all_queues", "Other queues of these topics run them again too"),
    h("p", {}, button("Count letters", count)), outcome,
  ], "Send back", async (form) => notice(...await send(form, false)));
}

async function letters(name, topic, signal) {
  const address = path`/v1/topics/${topic}`;
  const { partitions } = await ask(address, "GET", undefined, signal);
  const offset = -Math.ceil(EXAMINED / partitions.length);
  const { messages } = await ask(`${address}/messages${query({ offset, limit: EXAMINED, wait_ms: 0 })}`, "GET", undefined, signal);
  const latest = messages.filter((it) => header(it, "group") === name).sort((one, other) => other.timestamp_ms - one.timestamp_ms).slice(0, SHOWN);
  return [latest.length === 0
    ? empty(`None of the last records of ${topic} is a letter of this queue.`)
    : table("Latest dead letters", ["Failed (UTC)", "Job", "Key", ">Deliveries", "Reason", "Worker's error"], latest.map((it) => [
      time(it.timestamp_ms), `${header(it, "topic")}/${header(it, "partition")} at ${header(it, "offset")}`, line(it.key).slice(0, 200),
      header(it, "delivery.count"), header(it, "message"), header(it, "worker.message").slice(0, 200),
    ]))];
}

/** Returns the latest letters in the default dead-letter topics of the queue's topics, as far as those exist and may be read. */
async function defaultLetters(name, signal) {
  const { partitions } = await ask(path`/v1/groups/${name}`, "GET", undefined, signal);
  const topics = [...new Set(partitions.map((it) => `${it.topic}.dead-letters`))];
  const absent = (error) => ([403, 404].includes(error.status) ? [] : Promise.reject(error));
  return (await Promise.all(topics.map((topic) => letters(name, topic, signal).catch(absent)))).flat();
}

/** Fills `body`. What the user may not see is replaced by the reason. */
export async function queueDetails(body, signal, name) {
  const address = path`/v1/groups/${name}/settings`;
  const refused = (error) => (signal.aborted ? undefined : empty(error.message));
  if (!may("describe-configs", "group")) return update(body, empty("Seeing the queue's settings and dead letters needs describe-configs on it."));
  const all = (await ask(address, "GET", undefined, signal)).settings.filter(({ key }) => !key.startsWith("consumer."));
  const own = Object.fromEntries(all.filter(({ value }) => value !== null).map(({ key, value }) => [key, value]));
  const topic = own[DEAD_LETTER_TOPIC];
  const reload = () => queueDetails(body, signal, name).catch((error) => notice(error.message, true));
  const change = () => dialog("Edit configuration", [
    field("Dead-letter topic, which is created if it is missing", h("input", { name: "topic", autocomplete: "off", value: topic })),
    field("Other settings, one name=value per line; removed settings revert to their defaults", h("textarea", { name: "settings", rows: 8 },
      Object.entries(own).filter(([key]) => key !== DEAD_LETTER_TOPIC).map(([key, value]) => `${key}=${value}`).join("\n"))),
  ], "Save", async (form) => {
    const wanted = { ...settings(form.get("settings")), ...(form.get("topic") && { [DEAD_LETTER_TOPIC]: form.get("topic") }) };
    const set = Object.fromEntries(Object.entries(wanted).filter(([key, value]) => own[key] !== value));
    await ask(address, "PATCH", { set, unset: Object.keys(own).filter((key) => !(key in wanted)), dead_letter_topic: set[DEAD_LETTER_TOPIC] });
    notice("Configuration saved.");
    reload();
  });
  update(body,
    h("h2", {}, "Dead letters"),
    topic
      ? h("p", {}, "Failed jobs go to ", h("a", { href: path`#/topics/${topic}` }, topic), ".")
      : h("p", {}, "Failed jobs go to TOPIC.dead-letters, which is created with the first of them."),
    h("div", { class: "row" }, may("write", "topic") && button("Redrive", () => redrive(name)), button("Refresh", reload)),
    await (topic ? letters(name, topic, signal) : defaultLetters(name, signal)).catch(refused),
    h("h2", {}, "Configuration"),
    may("alter-configs", "group") && h("div", { class: "row" }, button("Edit configuration", change)),
    table("Effective configuration", ["Name", "Value", "Source", "Meaning"], all.map((it) => [
      it.key, it.value ?? it.default ?? "–", it.value === null ? badge("Default") : badge("Custom", "good"), it.about,
    ])));
}
