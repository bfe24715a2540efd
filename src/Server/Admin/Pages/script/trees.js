// The ensemble's trees and their leaders, which the administrator can change.

import { h, said } from "./dom.js";
import { count, missing } from "./format.js";
import { ask, change, every, isAdministrator, reasonOf } from "./server.js";
import { sign } from "./sign.js";
import { confirmed } from "./dialog.js";
import { hint } from "./signin.js";
import { to } from "./nodes.js";

export const title = "Trees";

const state = { trees: null, silent: [], problem: null, coming: null, form: null, moving: null };
let draw = () => {};
let loads = 0;

// The number of nodes that every tree has: the root, and the servers' own nodes below /zookeeper.
const own = 5;

export function open(parameters, redraw) {
  draw = redraw;
  Object.assign(state, { problem: null, coming: null, form: null });
  return every(2000, load);
}

// Only the last load counts, because an earlier one may have begun before a change.
async function load() {
  const own = ++loads;
  try {
    const answer = await ask("/api/trees");
    if (own === loads) {
      Object.assign(state, answer);
      state.coming = state.trees.some(t => t.name === state.coming && t.leader !== undefined) ? null : state.coming;
    }
  } catch (problem) {
    state.problem = problem.status ? problem.message : null;
  }
  draw();
}

export function render({ ensemble }) {
  const { trees, silent, problem } = state;
  const voters = ensemble.servers.filter(s => s.votes);
  return [
    h("header", { class: "head" }, h("h1", null, trees ? `${count(trees.length)} ${trees.length === 1 ? "tree" : "trees"}` : "Trees"),
      trees && h("p", { class: "soft" }, ensemble.servers.map(s => [s.id, trees.filter(t => t.leader === s.id).length]).filter(([, led]) => led > 0).map(([id, led]) => `server ${id} leads ${led === trees.length ? (led === 1 ? "it" : "all") : count(led)}`).join(", ")),
      trees && isAdministrator() && !state.form && h("button", { class: "new", onclick: begin }, "New tree")),
    state.form && newTree(),
    problem && h("p", { class: "problem", role: "alert" }, problem),
    state.coming && h("p", { class: "problem", role: "status" }, "The servers are creating ", said(state.coming), " and electing its leader, which takes one to two seconds."),
    silent.length > 0 && h("p", { class: "problem" }, `${missing(silent)}: information that only they have is missing.`),
    trees && h("table", { class: "trees" },
      h("thead", null, h("tr", null, ["tree", "leader", "served by", "epoch", "nodes", "sessions", "watches", "waiting"].map((name, i) => h("th", { scope: "col", class: i > 2 && "number" }, name)), isAdministrator() && h("th", { class: "end" }, h("span", { class: "unseen" }, "delete")))),
      h("tbody", null, trees.map(t => h("tr", { key: t.name },
        h("th", { scope: "row" }, sign(t.condition, 10), " ", h("a", { href: to(t.name, "/") }, said(t.name))),
        h("td", { class: "leader", "data-name": "leader" }, leaderOf(t, voters)),
        h("td", { "data-name": "served by" }, t.serving.length > 0 ? t.serving.join(", ") : "none", t.damaged.length > 0 && h("small", null, ` damaged on ${t.damaged.join(", ")}`)),
        [["epoch", t.epoch], ["nodes", t.nodes], ["sessions", t.sessions], ["watches", t.watches], ["waiting", t.waiting]].map(([name, value]) => h("td", { class: "number", "data-name": name }, count(value))),
        isAdministrator() && h("td", { class: "end" }, t.name !== "root" && h("button", { class: "plain grave", "aria-label": `Delete ${t.name}`, onclick: () => remove(t) }, "Delete")))))),
    trees && h("p", { class: "soft more" }, "Each tree has its own leader. ", h("a", { href: "#/messages?show=election" }, "Show the last elections")),
    trees && hint("create and delete trees, and move their leaders"),
  ];
}

function leaderOf(tree, voters) {
  if (tree.leader === undefined) {
    return "none";
  }
  if (!isAdministrator() || voters.length < 2) {
    return `server ${tree.leader}`;
  }
  const shown = state.moving?.tree === tree.name ? state.moving.server : tree.leader;
  return h("select",
    { "aria-label": `Leader of ${tree.name}`, "data-leader": shown, onchange: e => move(tree, e.target.value) },
    voters.map(s => h("option", { key: s.id, value: s.id, selected: s.id === tree.leader, disabled: !s.serves && s.id !== tree.leader }, `server ${s.id}`)));
}

/** Called after each update. Sets each leader selection to the tree's leader, or to the one that it is getting. */
export function drawn() {
  for (const choice of document.querySelectorAll(".trees select")) {
    if (choice.value !== choice.dataset.leader) {
      choice.value = choice.dataset.leader;
    }
  }
}

function begin() {
  state.form = { problem: "", isBusy: false };
  draw();
  document.querySelector(".newtree input")?.focus();
}

function newTree() {
  const { form } = state;
  const close = () => {
    state.form = null;
    draw();
  };
  const submit = async event => {
    event.preventDefault();
    const name = event.target.elements.name.value.trim();
    Object.assign(form, { isBusy: true, problem: "" });
    draw();
    const refusal = await told(() => change("/api/tree/create", { tree: name }));
    if (refusal) {
      Object.assign(form, { isBusy: false, problem: refusal });
    } else {
      Object.assign(state, { form: null, coming: name });
    }
    draw();
  };
  return h("form", { class: "newtree", onsubmit: submit, onkeydown: event => { if (event.key === "Escape") { close(); } } },
    h("label", null, "Name of the new tree", h("input", { name: "name", required: true, maxlength: 63, pattern: "[a-z0-9][a-z0-9._\\-]*", title: "lower-case letters, digits, - _ and ., beginning with a letter or digit", spellcheck: "false", autocomplete: "off", autocapitalize: "off" })),
    h("button", { class: "main", disabled: form.isBusy }, "Create"),
    h("button", { type: "button", onclick: close }, "Cancel"),
    form.problem && h("p", { role: "alert" }, form.problem),
    h("p", { class: "soft" }, "It has its own nodes, sessions and leader, and is stored on all servers."));
}

/** Makes a change. Returns the reason of a refusal, or null. */
async function told(doing) {
  try {
    await doing();
    return null;
  } catch (problem) {
    return reasonOf(problem);
  }
}

async function remove(tree) {
  const inside = tree.nodes > own ? `Its ${count(tree.nodes - own)} nodes` : "It has no user nodes. It";
  if (await confirmed(["Delete tree ", said(tree.name), "?"], `${inside} ${tree.nodes - own > 1 ? "are" : "is"} permanently deleted on all servers${tree.sessions > 0 ? `, and ${count(tree.sessions)} of its clients lose their sessions` : ""}. To keep a copy, run gk backup first.`, "Delete tree")) {
    state.problem = await told(() => change("/api/tree/delete", { tree: tree.name }));
    state.trees = state.problem ? state.trees : state.trees.filter(t => t.name !== tree.name);
    draw();
  }
}

async function move(tree, server) {
  const moving = { tree: tree.name, server };
  state.moving = moving;
  if (await confirmed(["Make server ", server, " the leader of ", said(tree.name), "?"], "Its clients wait for an election, which takes about a second. No data is lost.", "Transfer")) {
    state.problem = await told(() => change("/api/tree/leader", moving));
    await load();
  }
  state.moving = state.moving === moving ? null : state.moving;
  draw();
}
