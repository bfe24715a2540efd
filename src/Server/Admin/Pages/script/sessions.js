// The sessions of a tree with their clients, and one session with its locks, ephemeral nodes and watches.

import { h, said } from "./dom.js";
import { confirmed } from "./dialog.js";
import { count, counted, duration } from "./format.js";
import { change, isAdministrator, reasonOf } from "./server.js";
import { claimed, clientColumns, follow, head, link, more, problems, search, sessionLink, table } from "./report.js";
import { hint } from "./signin.js";
import { list as locks } from "./locks.js";

export const title = "Sessions";

const state = {};
let draw = () => {};

export function open(parameters, redraw) {
  draw = redraw;
  state.refusal = null;
  parameters.set("most", parameters.get("most") ?? 50);
  if (parameters.get("from")) {
    // Bookmarks may name the session in this way.
    parameters.set("id", parameters.get("from"));
  }
  return follow(state, parameters.has("id") ? "/api/session" : "/api/clients", parameters, draw);
}

export const render = () => "id" in state.query ? one(state, state.report?.sessions[0]) : all(state);

const all = ({ report, tree }) => [
  head("sessions", state, report ? counted(report.total, "session") : title,
    search("sessions", state, "filter", "Name, host, identity")),
  problems(state),
  report?.sessions.length > 0 && table("Sessions", [
    ...clientColumns,
    ["session", s => sessionLink(tree, s.id)],
    ["state", stateOf],
    ["nodes", s => count(s.ephemerals), "number"],
    ["watches", s => count(s.watches), "number"],
  ], report.sessions),
  report && more("sessions", state, report.sessions.length, report.total),
];

const stateOf = s => s.isEnding ? "ended by the administrator; its timeout is running"
  : s.server === undefined ? "not connected"
  : `at server ${s.server}${s.waiting > 0 ? `, ${counted(s.waiting, "pending request")}` : ""}`;

const one = ({ report, tree, query, refusal }, session) => [
  head("sessions", state, ["Session ", h("code", null, said(query.id))],
    session && isAdministrator() && h("button", { class: "plain grave", onclick: () => end(session) }, "End session")),
  refusal && h("p", { class: "problem", role: "alert" }, refusal),
  problems(state),
  session && [
    h("dl", { class: "facts" }, [
      ["client (claimed)", claimed(session.client)],
      ["version (claimed)", said(session.client?.claimed.version ?? "–")],
      ["identity", said(session.client?.identities.join(", ") || "–")],
      ["address", session.client?.address ?? "–"],
      ["state", stateOf(session)],
      ["timeout", duration(session.timeout)],
    ].map(([name, value]) => [h("dt", null, name), h("dd", null, value)])),
    locks(tree, report.locks),
    paths(tree, "ephemeral node", session.nodes, session.ephemerals),
    session.watches !== undefined && paths(tree, "watched path", session.watched, session.watches),
    hint("end this session"),
  ],
];

const paths = (tree, noun, known, total) => h("section", { class: "part paths" },
  h("h2", null, counted(total, noun)),
  h("ul", null, known.map(path => h("li", null, h("a", { href: link("nodes", tree, { path }) }, said(path))))),
  total > known.length && h("p", { class: "soft" },
    `${count(total - known.length)} are not shown: the list is limited, and ACLs may hide paths.`));

async function end({ id, timeout, ephemerals }) {
  const { tree } = state;
  const effect = `Its client is disconnected at once. After about ${duration(timeout)} its locks pass on, `
    + `and the servers delete its ${counted(ephemerals, "ephemeral node")}.`;
  if (await confirmed(`End session ${id}?`, effect, "End session")) {
    state.refusal = await change("/api/session/end", { tree, id }).then(() => null, reasonOf);
    draw();
  }
}
