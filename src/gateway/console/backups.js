// The backups in the tier.

import { ask, badge, button, counted, duration, empty, h, heading, may, poll } from "./lib.js";
import { listing, nameCell } from "./listing.js";

/** Each load lists objects in the bucket, which providers charge for. */
const POLL_MS = 60000;

export async function backups(content, signal) {
  const result = h("div", { role: "status" });
  const start = button("Back up now", async () => {
    start.disabled = true;
    result.replaceChildren(h("p", {}, "Backing up. This continues if you leave the page."));
    try {
      const { at, partitions, offsets, warnings } = await ask("/v1/backups", "POST");
      result.replaceChildren(
        h("p", { class: "good" }, `Made the backup of ${at}: ${counted(partitions, "partition")}, ${counted(offsets, "offset")}.`),
        ...warnings.map((warning) => h("p", { class: "bad" }, `Warning: ${warning}`)),
      );
    } catch (error) {
      result.replaceChildren(h("p", { class: "bad" }, error.message));
    }
    start.disabled = false;
    list.refresh();
  }, "main");
  const list = listing({
    caption: "Backups",
    none: empty("There are no backups."),
    columns: ["Time", ">Age", "State"],
    fetch: async () => (await ask("/v1/backups", "GET", undefined, signal)).backups.reverse(),
    text: (backup) => backup.at,
    cells: ({ at, at_ms, incomplete }) => [nameCell(at), duration(Math.max(0, Date.now() - at_ms)), incomplete ? badge("incomplete", "bad") : ""],
  });
  content.append(
    heading("Backups", may("alter") ? start : null),
    h("p", { class: "quiet" }, "To restore a topic: ", h("code", {}, "ringmain backup restore TOPIC --as NAME --at TIME")),
    result, list.element,
  );
  await poll(signal, list.load, POLL_MS).catch((error) => {
    if (error.status !== 409) throw error;
    content.replaceChildren(heading("Backups"), empty(`Backups are unavailable: ${error.message}.`));
  });
}
