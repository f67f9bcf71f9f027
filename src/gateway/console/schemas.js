// The schema registry: its subjects, and the versions of one.

import { ask, button, confirmByName, dialog, field, h, heading, may, none, notice, path, poll, select, tiles } from "./lib.js";
import { listing, nameCell } from "./listing.js";
import { laidOut } from "./records.js";

const LEVELS = ["BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE", "NONE"];
const TYPES = { AVRO: "Avro", PROTOBUF: "Protobuf", JSON: "JSON Schema" };

const registry = (address, ...request) => ask(`/console/registry${address}`, ...request);
const choice = (name, options, value) => Object.assign(select(name, options), { value });

function open(address) {
  if (location.hash === `#${address}`) dispatchEvent(new Event("hashchange"));
  else location.hash = address;
}

/** Asks for a schema, starting from a version if there is one. A refusal names the field that causes it. */
function register({ subject: name, schema = "", schemaType = "AVRO", references, metadata } = {}) {
  dialog(name ? `New version of ${name}` : "New subject", [
    name ? null : field("Subject", h("input", { name: "subject", required: true, autocomplete: "off", placeholder: "orders-value" })),
    field("Type", choice("type", Object.entries(TYPES), schemaType)),
    field("Schema", h("textarea", { name: "schema", class: "mono", rows: 14, required: true, spellcheck: "false" }, laidOut(schema))),
  ], "Register", async (form) => {
    const body = { schema: form.get("schema"), schemaType: form.get("type"), references, metadata };
    const created = await registry(path`/subjects/${name ?? form.get("subject")}/versions`, "POST", body);
    notice(`Version ${created.version} has the id ${created.id}.`);
    open(path`/schemas/${created.subject}/${created.version}`);
  });
}

export async function schemas(content, signal) {
  const list = listing({
    caption: "Subjects",
    none: none("subjects"),
    columns: ["Subject", "Type", ">Latest version", ">Id"],
    fetch: () => registry("/schemas?latestOnly=true&withoutSchemas=true", "GET", undefined, signal),
    text: (it) => it.subject,
    cells: (it) => [nameCell(h("a", { href: path`#/schemas/${it.subject}` }, it.subject)), TYPES[it.schemaType ?? "AVRO"], String(it.version), String(it.id)],
  });
  content.append(heading("Schemas", may("write", "topic") ? button("New subject", () => register(), "main") : null), list.element);
  await poll(signal, list.load, 10000);
}

export async function subject(content, signal, name, wanted = "latest") {
  const [address, page, config] = [path`/subjects/${name}`, path`/schemas/${name}`, path`/config/${name}?defaultToGlobal=true`];
  const [numbers, shown, { compatibilityLevel }] = await Promise.all([`${address}/versions`, `${address}/versions/${wanted}`, config]
    .map((it) => registry(it, "GET", undefined, signal)));
  const configure = () => dialog("Compatibility", [field("Level", choice("level", LEVELS, compatibilityLevel))], "Save", async (form) => {
    await registry(config, "PUT", { compatibility: form.get("level") });
    open(page);
  });
  const remove = (title, target, next) => button(title, () => confirmByName(`${title}?`, name,
    "Stored records can still be decoded. A topic that validates schemas rejects new ones.", "Delete", async () => {
      await registry(target, "DELETE");
      notice("Deleted.");
      open(next);
    }), "danger");
  const versions = choice("version", numbers.toReversed().map(String), shown.version);
  versions.addEventListener("change", () => open(`${page}/${versions.value}`));
  const reference = (it) => h("p", {}, `${it.name}: `, h("a", { href: path`#/schemas/${it.subject}/${it.version}` }, `${it.subject}, version ${it.version}`));
  content.append(h("div", {},
    heading(name, may("write", "topic") && button("New version", () => register(shown), "main"),
      may("alter-configs", "topic") && button("Set compatibility", configure), may("delete", "topic") && remove("Delete subject", address, "/schemas")),
    tiles([["Id", String(shown.id)], ["Type", TYPES[shown.schemaType ?? "AVRO"]], ["Compatibility", compatibilityLevel.replace("_", " ")]]),
    h("div", { class: "row" }, field("Version", versions),
      may("delete", "topic") && numbers.length > 1 && remove(`Delete version ${shown.version}`, `${address}/versions/${shown.version}`, page)),
    h("pre", { tabindex: 0 }, laidOut(shown.schema)),
    shown.references && h("h2", {}, "References"), shown.references?.map(reference)));
}
