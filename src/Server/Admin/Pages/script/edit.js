// Changes of nodes by the administrator: new data, a new child, deletion.

import { h, said } from "./dom.js";
import { count } from "./format.js";
import { change, headers, isUncertain, reasonOf } from "./server.js";
import { bytesOf, looksLikeText } from "./bytes.js";
import { confirmed } from "./dialog.js";

// The maximum length of editable text. Browsers lay out the whole text area again after each character.
const mostTyped = 100_000;

// The open form, of which there is at most one. It belongs to a node, and is closed when another node is shown.
let form = null;

const same = (kind, tree, path) => form?.kind === kind && form.tree === tree && form.path === path;

/** Closes the form, because another node is shown. */
export function forget() {
  form = null;
}

/** Loads all data of a node; returns null without read permission. */
export async function wholeOf(tree, path) {
  const response = await fetch(`./api/node/data?${new URLSearchParams({ tree, path })}`, { headers: headers(), cache: "no-store" });
  return response.ok ? response.blob() : null;
}

function begin(begun, draw) {
  form = { ...begun, problem: "", isBusy: false };
  draw();
  document.querySelector(".edit :is(input, textarea)")?.focus();
}

// The parameters that restrict a change to the node and the version that the user has seen.
const conditionOf = ({ created, createdAt, version }) => ({ created, createdAt, version });

/** Opens the form for new data of a node as it is shown. */
export async function beginData({ tree, path, stat, data }, draw) {
  let bytes = stat.length <= mostTyped ? bytesOf(data ?? "") : null;
  if (bytes && bytes.length < stat.length) {
    const blob = await wholeOf(tree, path);
    bytes = blob && new Uint8Array(await blob.arrayBuffer());
  }
  const text = bytes && bytes.length <= mostTyped && looksLikeText(bytes) ? new TextDecoder("utf-8", { ignoreBOM: true }).decode(bytes) : null;
  // A text area supports only one kind of line break. Text with mixed line breaks, and binary data, can be replaced only by a file.
  const hasReturns = text?.includes("\r");
  const isEven = hasReturns && !/\r(?!\n)|(?<!\r)\n/.test(text);
  begin({ kind: "data", tree, path, stat, text: hasReturns && !isEven ? null : text, hasReturns }, draw);
}

/** Opens the form for a new child. */
export const beginChild = (tree, path, draw) => begin({ kind: "child", tree, path, text: "", name: "" }, draw);

/** Whether another change has come between the open form for the node's data and the node as it is shown. */
export const isOutdated = ({ tree, path, stat }) => same("data", tree, path)
  && ["created", "createdAt", "version"].some(field => form.stat?.[field] !== stat?.[field]);

// Asks before a form overwrites another change, restores a deleted node, or may create a second sequential node.
async function maySubmit(own, node) {
  const path = said(node.path);
  if (!isOutdated(node)) {
    return !own.mayExist || !own.isSequential || confirmed(["Create another child of ", path, "?"],
      "The last attempt may already have created a node. This one gets another number.", "Create another");
  }
  const isConfirmed = await (node.exists
    ? confirmed(["Overwrite ", path, "?"],
      `Your draft replaces version ${node.stat.version}, which was written after you began.`, "Overwrite")
    : confirmed(["Create ", path, " again?"],
      "It becomes a persistent node with your draft, and with the ACL of its parent.", "Create again"));
  own.stat = isConfirmed ? node.stat : own.stat;
  return isConfirmed;
}

// Sends the change of a form, and returns the path of the node to show. A form without a stat creates its node.
async function send({ kind, tree, path, stat, name, isSequential, files, text, hasReturns }) {
  const bytes = files?.[0] ? new Uint8Array(await files[0].arrayBuffer())
    : new TextEncoder().encode(hasReturns ? text.replace(/\r?\n/g, "\r\n") : text);
  const target = kind === "data" ? path : `${path === "/" ? "" : path}/${name}`;
  const attempt = crypto.getRandomValues(new Uint32Array(3)).join("-");
  await (stat ? change("/api/node/set", { tree, path, ...conditionOf(stat) }, bytes)
    : change("/api/node/create", { tree, path: target, attempt, ...(isSequential && { sequential: 1 }) }, bytes));
  return isSequential ? path : target;
}

const conflictOf = node => node.exists
  ? "The node has been changed since you opened it. Compare your draft with its present data, then save or cancel."
  : "The node has been deleted since you opened it. Save your draft to create it again.";

/**
 * Renders the form of a node, if it is open. Calls done(path) after each attempt, with the path of the node to show.
 * The input is kept outside of the elements, because these move when the node is deleted or gets its first child.
 */
export function formOf(kind, node, draw, done) {
  const { tree, path } = node;
  if (!same(kind, tree, path)) {
    return null;
  }
  const own = form;
  const close = () => {
    form = null;
    draw();
  };
  const submit = async event => {
    event.preventDefault();
    if (!await maySubmit(own, node)) {
      return;
    }
    own.isBusy = true;
    own.problem = "";
    draw();
    try {
      const target = await send(own);
      form = form === own ? null : form;
      done(target);
    } catch (problem) {
      own.problem = reasonOf(problem, own.stat ? "The data may have been saved" : "The node may have been created");
      own.isUncertain = isUncertain(problem);
      own.mayExist ||= own.isUncertain;
      own.isBusy = false;
      if (form === own) {
        done(path);
      }
    }
    draw();
  };
  const problem = isOutdated(node) && !own.isBusy && !(own.problem && own.isUncertain) ? conflictOf(node) : own.problem;
  const keep = (field, valueOf) => event => { own[field] = valueOf(event.target); };
  return h("form", { class: "edit", key: `${kind} ${tree} ${path}`, onsubmit: submit, onkeydown: event => { if (event.key === "Escape") { close(); } } },
    kind === "child" && h("label", null, "Name", h("input", {
      name: "name", value: own.name, oninput: keep("name", input => input.value),
      required: true, spellcheck: "false", autocomplete: "off", autocapitalize: "off",
    })),
    own.text === null
      ? h("p", { class: "soft" }, "The data is not plain text, or is too long to be edited here. Choose a file to replace it.")
      : h("label", null, kind === "child" ? "Data" : "New data", h("textarea", { name: "data", rows: kind === "child" ? 3 : Math.min(24, Math.max(4, own.text.split("\n").length + 1)), spellcheck: "false", "data-own": "", oninput: event => { own.text = event.target.value; } }, own.text)),
    h("label", { class: "file" }, own.text === null ? "File" : "or from a file", Object.assign(
      h("input", { name: "file", type: "file", required: own.text === null, onchange: keep("files", i => i.files) }),
      { files: own.files ?? null })),
    kind === "child" && h("label", { class: "check" },
      h("input", {
        name: "sequential", type: "checkbox", checked: own.isSequential,
        onchange: keep("isSequential", input => input.checked),
      }), " append a sequence number to the name (sequential)"),
    h("div", { class: "notices" }, problem && h("p", { role: "alert" }, problem)),
    h("div", { class: "choices" },
      h("button", { type: "button", onclick: close }, "Cancel"),
      h("button", { class: "main", disabled: own.isBusy }, kind === "child" ? "Create" : "Save")));
}

/** Deletes a node after a confirmation. Calls done() afterwards, or told(problem) when the deletion is refused. */
export async function remove(tree, path, stat, done, told) {
  if (await confirmed(["Delete ", said(path), "?"], `${stat.length > 0 ? `Its ${count(stat.length)} bytes of data are` : "It is"} permanently deleted on all servers.`, "Delete")) {
    try {
      await change("/api/node/delete", { tree, path, ...conditionOf(stat) });
      done();
    } catch (problem) {
      told(reasonOf(problem, "The node may have been deleted"));
    }
  }
}
