// The searchable table with actions that the administration pages share.

import { actions, field, h, notice, number, table, update } from "./lib.js";

const ROWS_MAX = 200;

export const nameCell = (name) => h("th", { scope: "row", class: "name" }, name);

export const checkbox = (name, label, value = undefined) => h("label", { class: "inline" }, h("input", { type: "checkbox", name, value }), label);

/** A table whose rows become cards on a phone. */
export function stackedTable(caption, columns, rows) {
  const element = h("div", { class: "listing" }, table(caption, columns, rows));
  for (const cell of element.querySelectorAll("tbody tr > *")) cell.dataset.label = columns[cell.cellIndex].replace(">", "");
  return element;
}

/**
 * `fetch` returns the items; `none` is shown without any.
 * For each item, `text` is what a search looks at, `cells` is its row, and `buttons` (optional) are its actions.
 * `load` shows the current items. `refresh` does so after an action, whose success a failed load must not hide.
 */
export function listing({ caption, none, columns, fetch, text, cells, buttons }) {
  const body = h("div");
  const search = h("input", { type: "search", input: () => show() });
  const searchRow = h("div", { class: "row", hidden: true }, field("Search", search));
  let [items, started, shown] = [[], 0, 0];

  const show = () => {
    const found = items.filter((item) => text(item).toLowerCase().includes(search.value.toLowerCase()));
    const rows = found.slice(0, ROWS_MAX).map((item) => (buttons ? [...cells(item), actions(...buttons(item))] : cells(item)));
    const count = rows.length < items.length ? `${rows.length} of ${number(items.length)}` : rows.length;
    searchRow.hidden = items.length === 0;
    update(body, items.length === 0 ? none : stackedTable(`${caption}: ${count}`, buttons ? [...columns, "Actions"] : columns, rows));
  };
  const load = async () => {
    const turn = ++started;
    const fetched = await fetch();
    // A poll from before an action can finish after its refresh.
    if (turn < shown) return;
    [items, shown] = [fetched, turn];
    show();
  };
  const refresh = () => load().catch((error) => error.name !== "AbortError" && error.status !== 401 && notice(error.message, true));
  return { element: h("div", {}, searchRow, body), load, refresh };
}
