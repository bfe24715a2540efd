// The nodes of a tree: data, ACL, stat, children and history; and changes by the administrator.

import { h, said, saidInLines } from "./dom.js";
import { count, duration, moment, size } from "./format.js";
import { ask, every, isAdministrator } from "./server.js";
import { bytesOf, hexOf, looksLikeText, save } from "./bytes.js";
import { beginChild, beginData, forget, formOf, isOutdated, remove, wholeOf } from "./edit.js";
import { link, sessionLink } from "./report.js";
import * as past from "./history.js";

export const title = "Nodes";

// The list shows the node's children. For a node without children it shows those of the parent, so that the user can move from leaf to leaf.
const state = { tree: "root", path: "/", prefix: "", showsPast: false, below: false, node: null, problem: null, list: { of: "", children: [], more: false } };
let draw = () => {};

/** The address of a node's page. */
export const to = (tree, path, more = {}) => `#/nodes?${new URLSearchParams({ ...(tree !== "root" && { tree }), path, ...more })}`;

const parentOf = path => path.slice(0, path.lastIndexOf("/")) || "/";
const nameOf = path => path.slice(path.lastIndexOf("/") + 1);
const below = (path, name) => path === "/" ? `/${name}` : `${path}/${name}`;
const question = (path, more = {}) => `/api/node?${new URLSearchParams({ tree: state.tree, path, prefix: state.prefix, ...more })}`;

export function open(parameters, redraw) {
  draw = redraw;
  const tree = parameters.get("tree") ?? "root";
  if (tree !== state.tree) {
    state.list = { of: "", children: [], more: false };
  }
  const path = parameters.get("path") ?? "/";
  const isSame = tree === state.tree && path === state.path;
  if (!isSame) {
    forget();
    state.refusal = null;
  }
  Object.assign(state, { tree, path, prefix: parameters.get("prefix") ?? "", showsPast: parameters.has("past"), below: parameters.get("past") === "below", node: isSame ? state.node : null, problem: null });
  const stops = [every(3000, load), state.showsPast && past.follow(tree, path, state.below, draw)].filter(Boolean);
  return () => stops.forEach(stop => stop());
}

async function load() {
  const asked = question(state.path);
  try {
    const node = await ask(asked);
    const ofParent = node.exists && node.stat.children === 0 && state.path !== "/" && !state.prefix;
    const listed = ofParent ? parentOf(state.path) : state.path;
    const first = ofParent ? state.list.of !== listed && await ask(question(listed)) : node;
    if (asked !== question(state.path)) {
      return;
    }
    if (first) {
      take(listed, first);
    }
    Object.assign(state, { node, problem: null });
  } catch (problem) {
    state.problem = problem.status ? problem.message : null;
  }
  draw();
}

// Updates the first page of the list. Children that were loaded after it are kept.
function take(of, { children, hasMore }) {
  const last = children.at(-1)?.name;
  const at = state.list.of === of && hasMore ? state.list.children.findIndex(c => c.name === last) + 1 : 0;
  const later = at > 0 ? state.list.children.slice(at) : [];
  state.list = { of, children: [...children, ...later], more: later.length > 0 ? state.list.more : hasMore };
}

async function loadMore() {
  const { list } = state;
  const { children, hasMore } = await ask(question(list.of, { after: list.children.at(-1).name }));
  if (list === state.list) {
    state.list = { of: list.of, children: [...list.children, ...children], more: hasMore };
    draw();
  }
}

export function render() {
  const { node, problem, refusal, tree, path } = state;
  const parts = path === "/" ? [] : path.slice(1).split("/");
  return [
    h("nav", { class: "path", "aria-label": "Path" },
      h("a", { href: to(tree, "/"), "aria-current": path === "/" && "page" }, said(tree)),
      parts.map((name, i) => ["/", h("a", { key: i, href: to(tree, `/${parts.slice(0, i + 1).join("/")}`), "aria-current": i === parts.length - 1 && "page" }, said(name))])),
    h("div", { class: "notices" },
      problem && h("p", { class: "problem" }, problem),
      refusal && h("p", { class: "problem", role: "alert" }, refusal)),
    node && !node.exists && h("p", { class: "problem" }, "The node does not exist or was deleted. ", !state.showsPast && h("a", { href: to(tree, path, { past: "" }) }, "Show its history")),
    node && !node.exists && ["data", "child"].map(kind => formOf(kind, node, draw, changed)),
    node?.exists && h("div", { class: "node" }, listOf(node), h("div", { class: "detail" }, views(node), state.showsPast ? past.history(tree, path, state.below) : [dataOf(node), aclOf(node), statOf(node), noChildrenOf(node)])),
    node && !node.exists && state.showsPast && past.history(tree, path, state.below),
  ];
}

// The views of a node, and the button to delete it.
function views({ stat }) {
  const { tree, path, showsPast, below } = state;
  const isFree = isAdministrator() && !`${path}/`.startsWith("/zookeeper/");
  return h("header", { class: "views" },
    h("nav", { class: "choice", "aria-label": "What to show" },
      h("a", { href: to(tree, path), "aria-current": !showsPast && "true" }, "now"),
      h("a", { href: to(tree, path, { past: "" }), "aria-current": showsPast && !below && "true" }, "history"),
      stat.children > 0 &&
        h("a", { href: to(tree, path, { past: "below" }), "aria-current": below && "true" }, "history of all below"),
      stat.children > 0 && h("a", { href: link("top", tree, { show: "memory", path }) }, "memory"),
      stat.children > 0 && h("a", { href: link("locks", tree, { path }) }, "lock holders")),
    isFree && path !== "/" && h("button", { class: "plain grave", onclick: () => remove(tree, path, stat, () => { location.hash = to(tree, parentOf(path)).slice(1); }, tell) }, "Delete"));
}

function tell(refusal) {
  state.refusal = refusal;
  draw();
  load();
}

function changed(path) {
  state.refusal = null;
  if (path === state.path) {
    load();
  } else {
    location.hash = to(state.tree, path).slice(1);
  }
}

function newChild(node) {
  return isAdministrator() && !node.stat.owner && h("button", { class: "plain", onclick: () => beginChild(state.tree, state.path, draw) }, "New child");
}

// For a node without children the list shows its siblings, so the form for its first child is here.
function noChildrenOf(node) {
  const { path, list } = state;
  const button = list.of !== path && newChild(node);
  return button && h("section", { class: "children" },
    h("header", null, h("h2", null, "No children"), button),
    formOf("child", node, draw, changed));
}

function listOf(node) {
  const { tree, path, prefix, list } = state;
  const own = list.of === path;
  return h("section", { class: own ? "children" : "children beside" },
    h("header", null,
      h("h2", null, own ? `${count(node.stat.children)} ${node.stat.children === 1 ? "child" : "children"}` : ["In ", said(list.of)]),
      own && node.readable && (node.stat.children > 10 || prefix) && h("input", {
        type: "search", value: prefix, placeholder: "begins with", "aria-label": "Only children that begin with", spellcheck: "false", autocomplete: "off",
        onchange: event => { location.hash = to(tree, path, event.target.value && { prefix: event.target.value }).slice(1); },
      }),
      own && newChild(node)),
    own && formOf("child", node, draw, changed),
    !node.readable && h("p", { class: "soft" }, "The node's ACL does not allow you to read its children and data. Sign in as a user with permission."),
    h("ul", { onkeydown: move },
      list.children.map(c => h("li", { key: c.name },
        h("a", { href: to(tree, below(list.of, c.name)), "aria-current": !own && c.name === nameOf(path) && "true" }, said(c.name)),
        h("span", null, c.kind === "persistent" ? "" : c.kind),
        h("span", { class: "number" }, c.children > 0 ? `${count(c.descendants ?? c.children)} below` : ""),
        h("span", { class: "number" }, (c.bytes ?? c.length) > 0 ? size(c.bytes ?? c.length) : "")))),
    list.more && h("button", { onclick: loadMore }, "Show more"));
}

// Keyboard navigation: up and down in the list, right into a node, left to its parent.
function move(event) {
  const links = [...event.currentTarget.querySelectorAll("a")];
  const at = links.indexOf(document.activeElement);
  const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
  if (step) {
    links[Math.min(links.length - 1, Math.max(0, at + step))]?.focus();
    event.preventDefault();
  } else if (event.key === "ArrowRight" && at >= 0) {
    links[at].click();
  } else if (event.key === "ArrowLeft" && state.list.of !== "/") {
    location.hash = to(state.tree, parentOf(state.list.of)).slice(1);
  }
}

function dataOf(node) {
  const bytes = node.readable ? bytesOf(node.data ?? "") : new Uint8Array();
  const isPart = bytes.length < node.stat.length;
  const form = formOf("data", node, draw, changed);
  const showsData = !form || isOutdated(node);
  return h("section", null,
    h("header", null,
      h("h2", null, "Data"),
      h("span", { class: "soft" }, node.stat.length === 0 ? "none" : `${count(node.stat.length)} bytes, version ${node.stat.version}`),
      bytes.length > 0 && h("button", { class: "plain", onclick: download }, "Download"),
      isAdministrator() && !form && h("button", { class: "plain", onclick: () => beginData(node, draw) }, "Edit")),
    form,
    form && showsData && h("h2", null, bytes.length > 0 ? "Present data" : "The present data is empty"),
    showsData && bytes.length > 0 && h("pre", { class: "data", tabindex: 0, "aria-label": "Data" },
      looksLikeText(bytes, isPart) ? saidInLines(new TextDecoder().decode(bytes)) : hexOf(bytes)),
    showsData && bytes.length > 0 && isPart && h("p", { class: "soft" },
      `These are the first ${count(bytes.length)} bytes. Download the data to see all of it.`));
}

async function download() {
  const { tree, path } = state;
  const data = await wholeOf(tree, path);
  if (data) {
    save(data, nameOf(path) || tree);
  }
}

const aclOf = node => node.acl && h("section", null,
  h("header", null, h("h2", null, "ACL")),
  h("dl", { class: "facts" }, node.acl.map((a, i) => [h("dt", { key: `t${i}` }, h("code", null, a.permissions || "–")), h("dd", { key: `d${i}` }, said(`${a.scheme}:${a.id}`))])));

function statOf({ stat, kind, ttl }) {
  const facts = [
    ["kind", kind === "ttl" ? `deleted ${duration(ttl)} after its last change` : kind],
    stat.owner && ["owner", sessionLink(state.tree, stat.owner)],
    ["created", [moment(stat.createdAt), " ", h("code", null, stat.created)]],
    ["data changed", [moment(stat.changedAt), " ", h("code", null, stat.changed)]],
    ["children changed", h("code", null, stat.childrenChanged)],
    ["versions", `data ${stat.version}, children ${stat.childrenVersion}, ACL ${stat.aclVersion}`],
  ];
  return h("section", null,
    h("header", null, h("h2", null, "Stat")),
    h("dl", { class: "facts" }, facts.filter(Boolean).map(([name, value]) => [h("dt", { key: name }, name), h("dd", { key: `${name}=` }, value)])));
}
