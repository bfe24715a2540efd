// The causes of load: the busiest clients and paths, and the largest subtrees.

import { h, said } from "./dom.js";
import { count, counted, size } from "./format.js";
import { clientColumns, follow, head, link, more, problems, sessionLink, table } from "./report.js";

export const title = "Top";

const state = {};

export function open(parameters, draw) {
  const isMemory = parameters.get("show") === "memory";
  parameters.set("most", parameters.get("most") ?? (isMemory ? 20 : 5));
  return follow(state, isMemory ? "/api/du" : "/api/top", parameters, draw);
}

export function render() {
  const { report, tree, query } = state;
  const isMemory = query.show === "memory";
  return [
    head("top", state, isMemory ? ["Memory of ", said(query.path ?? "/")] : "Load of the last minute",
      h("nav", { class: "choice", "aria-label": "What to show" },
        h("a", { href: link("top", tree), "aria-current": !isMemory && "true" }, "load"),
        h("a", { href: link("top", tree, { show: "memory" }), "aria-current": isMemory && "true" }, "memory"))),
    problems(state),
    report && (isMemory ? usage(report.usage) : traffic(report.traffic)),
  ];
}

const order = (...names) => h("nav", { class: "choice order", "aria-label": "Order" }, "Sort by",
  names.map(by => h("a", {
    href: link("top", state.tree, { ...state.query, by }),
    "aria-current": by === (state.query.by ?? names[0]) && "true",
  }, by)));

const node = path => path &&
  h("a", { href: link("nodes", state.tree, { path: path.replace(/\/\*$/, "") || "/" }) }, said(path));

const numbers = ["reads", "writes", "bytes", "events"]
  .map(name => [name, row => (name === "bytes" ? size : count)(row[name]), "number"]);

const traffic = ({ total, clients, paths }) => [
  h("p", null, `${counted(total.reads, "read")}, ${counted(total.writes, "write")}, ${size(total.bytes)} and `,
    `${counted(total.events, "watch event")} on all servers. Large numbers are estimates.`),
  order("load", "reads", "writes", "bytes", "events"),
  h("section", { class: "part" }, h("h2", null, "Clients"), table("Clients", [
    ...clientColumns,
    ["session", r => r.endedSessions > 0 ? `${r.endedSessions} ended` : sessionLink(state.tree, r.client.session)],
    ["busiest path", r => node(r.path)],
    ...numbers,
  ], clients)),
  h("section", { class: "part" }, h("h2", null, "Paths"),
    table("Paths", [["path", r => node(r.path), "wide"], ...numbers], paths)),
  Math.max(clients.length, paths.length) >= state.query.most && more("top", state, state.query.most, Infinity),
];

const subtree = ({ path, nodes }) => nodes === 1 ? node(path)
  : h("a", { href: link("top", state.tree, { ...state.query, path }) }, said(path));

const usage = ({ total, subtrees, children, hidden }) => [
  h("p", null, `${counted(total.nodes, "node")} with ${size(total.bytes)} of data take about ${size(total.memory)}.`),
  order("memory", "nodes"),
  h("section", { class: "part" }, table("Subtrees", [
    ["path", s => [subtree(s), s.mostly && h("small", null, "mostly in ", subtree(s.mostly))]],
    ["share", s => h("progress", { value: s.memory, max: total.memory, "aria-label": "Share of the memory" })],
    ["memory", s => size(s.memory), "number"],
    ["data", s => size(s.bytes), "number"],
    ["nodes", s => count(s.nodes), "number"],
  ], subtrees)),
  more("top", state, subtrees.length, children - hidden),
];
