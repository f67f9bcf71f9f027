// Open transactions.

import { ask, badge, button, confirmByName, duration, h, heading, may, none, notice, path, poll } from "./lib.js";
import { listing, nameCell } from "./listing.js";

const PARTITIONS_NAMED_MAX = 8;

/** Producers choose their ids, so this escapes the characters that nobody could see or type. */
const printable = (id) => id.replace(/\p{C}|^\s|\s(?=\s|$)/gu, (character) => `\\u{${character.codePointAt(0).toString(16)}}`);

function partitionsOf({ partitions }) {
  const named = partitions.slice(0, PARTITIONS_NAMED_MAX).map(({ topic, partition }) => `${topic}/${partition}`).join(", ");
  return partitions.length > PARTITIONS_NAMED_MAX ? `${named} and ${partitions.length - PARTITIONS_NAMED_MAX} more` : named || "–";
}

export async function transactions(content, signal) {
  const effect = "Readers of committed records get none of the transaction that is open when you confirm. Its producer is fenced, and must be restarted.";
  const abort = (id) => confirmByName(`Abort the transaction of ${printable(id)}`, printable(id), effect, "Abort", async () => {
    await ask(path`/v1/transactions/${id}/abort`, "POST");
    notice(`Aborted the transaction of ${printable(id)}.`);
    list.refresh();
  });
  const list = listing({
    caption: "Open transactions",
    none: none("open transactions"),
    columns: ["Transactional id", "State", ">Open for", ">Timeout", "Partitions"],
    fetch: async () => (await ask("/v1/transactions?open=true", "GET", undefined, signal)).transactions.sort((one, other) => other.open_ms - one.open_ms),
    text: (open) => [open.transactional_id, ...open.partitions.map(({ topic }) => topic)].join(" "),
    cells: (open) => [
      nameCell(printable(open.transactional_id)), badge(open.state), duration(open.open_ms), duration(open.timeout_ms), h("td", { class: "name" }, partitionsOf(open)),
    ],
    // In any other state, the outcome is decided.
    buttons: may("write", "transactional_id") && ((open) => (open.state === "Ongoing" ? [button("Abort", () => abort(open.transactional_id), "danger")] : [])),
  });
  content.append(
    heading("Open transactions"),
    h("p", { class: "quiet" }, "An open transaction holds back readers of committed records in its partitions. The broker aborts it at its timeout."),
    list.element,
  );
  await poll(signal, list.load);
}
