// The nodes of a tree: data, ACL, stat, children and history; and changes by the administrator.

import { h, said, saidInLines } from "./dom.js";
import { count, duration, moment, size } from "./format.js";
import { ask, authorization, every, isAdministrator, userName } from "./server.js";
import { bytesOf, hexOf, looksLikeText, save } from "./bytes.js";
import { beginChild, beginData, forget, formOf, isOutdated, remove, wholeOf } from "./edit.js";
import { link, sessionLink } from "./report.js";
import { hint } from "./signin.js";
import * as past from "./history.js";

export const title = "Nodes";

// The list shows the node's children. For a node without children it shows those of the parent, so that the user can move from leaf to leaf.
const state = { tree: "root", path: "/", prefix: "", showsPast: false, below: false, node: null, problem: null, list: { of: "", children: [], more: false } };
let draw = () => {};

// Only the last load counts: an earlier one may have asked for another node, or with other credentials.
let loads = 0;

/** The address of a node's page. */
export const to = (tree, path, more = {}) => `#/nodes?${new URLSearchParams({ ...(tree !== "root" && { tree }), path, ...more })}`;

const parentOf = path => path.slice(0, path.lastIndexOf("/")) || "/";
const nameOf = path => path.slice(path.lastIndexOf("/") + 1);
const below = (path, name) => path === "/" ? `/${name}` : `${path}/${name}`;
const question = (path, more = {}) => `/api/node?${new URLSearchParams({ tree: state.tree, path, prefix: state.prefix, ...more })}`;

export function open(parameters, redraw) {
  draw = redraw;
  const tree = parameters.get("tree") ?? "root";
  const isSameView = tree === state.tree && authorization() === state.authorization;
  if (!isSameView) {
    state.list = { of: "", children: [], more: false };
  }
  state.authorization = authorization();
  loads++;
  const path = parameters.get("path") ?? "/";
  const isSame = isSameView && path === state.path;
  if (!isSame) {
    forget();
    state.refusal = null;
  }
  Object.assign(state, { tree, path, prefix: parameters.get("prefix") ?? "", showsPast: parameters.has("past"), below: parameters.get("past") === "below", node: isSame ? state.node : null, problem: null });
  const stops = [every(3000, load), state.showsPast && past.follow(tree, path, state.below, draw)].filter(Boolean);
  return () => stops.forEach(stop => stop());
}

async function load() {
  const own = ++loads;
  const { path, prefix } = state;
  try {
    const node = await ask(question(path));
    const ofParent = node.exists && node.stat.children === 0 && path !== "/" && !prefix;
    const list = await listFrom(ofParent ? await ask(question(parentOf(path))) : node);
    if (own === loads) {
      Object.assign(state, { node, list, problem: null });
    }
  } catch (problem) {
    if (own === loads) {
      state.problem = problem.status ? problem.message : null;
    }
  }
  draw();
}

// Loads as many pages of a node's children as the user has asked for.
async function listFrom({ path, children, hasMore }) {
  const list = { of: path, children, more: hasMore, pages: 1 };
  while (list.more && state.list.of === path && list.pages < state.list.pages) {
    const next = await ask(question(path, { after: list.children.at(-1).name }));
    Object.assign(list, { children: [...list.children, ...next.children], more: next.hasMore, pages: list.pages + 1 });
  }
  return list;
}

function loadMore() {
  state.list.pages++;
  load();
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
    node?.exists && h("div", { class: "node" }, listOf(node), h("div", { class: "detail" }, views(node),
      state.showsPast ? past.history(tree, path, state.below)
        : [dataOf(node), aclOf(node), statOf(node), noChildrenOf(node), hint("create, edit and delete nodes")])),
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
    !node.readable && unreadable(),
    h("ul", { onkeydown: move },
      list.children.map(c => h("li", { key: c.name },
        h("a", { href: to(tree, below(list.of, c.name)), "aria-current": !own && c.name === nameOf(path) && "true" }, said(c.name)),
        h("span", null, c.kind === "persistent" ? "" : c.kind),
        h("span", { class: "number" }, c.children > 0 ? `${count(c.descendants ?? c.children)} below` : ""),
        h("span", { class: "number" }, (c.bytes ?? c.length) > 0 ? size(c.bytes ?? c.length) : "")))),
    list.more && h("button", { onclick: loadMore }, "Show more"));
}

const unreadable = () => userName() === null
  ? h("p", { class: "soft" },
    "The node's ACL does not allow you to read its children and data. Sign in as a user with permission.")
  : h("p", { role: "alert" }, "The node's ACL does not allow ", said(userName()), " to read its children and data: ",
    "the password is wrong, or this user has no permission. Sign out, and sign in again.");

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
