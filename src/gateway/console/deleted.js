// The topics in the trash.

import { ask, button, confirmByName, dialog, field, h, heading, may, none, notice, number, path, poll, time } from "./lib.js";
import { listing, nameCell } from "./listing.js";

export async function deleted(content, signal) {
  const [mayUndelete, mayPurge] = [may("alter"), may("delete", "topic")];
  const undelete = ({ id, name }) => dialog(`Undelete ${name}`, [
    field("Name", h("input", { name: "name", value: name, required: true, autocomplete: "off" })),
    h("p", { class: "quiet" }, "Under another name, other ACLs apply, and groups' offsets do not follow."),
  ], "Undelete", async (form) => {
    const topic = await ask(path`/v1/deleted-topics/${id}/undelete`, "POST", { name: form.get("name") });
    notice(`Undeleted ${topic.name}.`);
    list.refresh();
  });
  const purge = ({ id, name, deleted_at }) => {
    const effect = `This removes the records of the topic that was deleted at ${time(deleted_at)} UTC. It cannot be undeleted afterwards.`;
    confirmByName(`Purge ${name}`, name, effect, "Purge", async () => {
      await ask(path`/v1/deleted-topics/${id}`, "DELETE");
      notice(`Purged ${name}.`);
      list.refresh();
    });
  };
  const list = listing({
    caption: "Deleted topics",
    none: none("deleted topics"),
    columns: ["Name", "Deleted (UTC)", ">Partitions", ">Replicas"],
    fetch: async () => (await ask("/v1/deleted-topics", "GET", undefined, signal)).topics.reverse(),
    text: (topic) => topic.name,
    cells: (topic) => [nameCell(topic.name), time(topic.deleted_at), number(topic.partitions), number(topic.replication_factor)],
    buttons: (mayUndelete || mayPurge) && ((topic) => [
      mayUndelete && button("Undelete", () => undelete(topic)), mayPurge && button("Purge", () => purge(topic), "danger"),
    ]),
  });
  content.append(
    heading("Deleted topics"),
    h("p", { class: "quiet" }, "A deleted topic keeps its records for the time set with --trash, a day by default. Purge it to free its space earlier."),
    list.element,
  );
  await poll(signal, list.load);
}
