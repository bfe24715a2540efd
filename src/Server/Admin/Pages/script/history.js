// The history of a node: which session changed it, when, and how, as far back as the server's log goes.

import { h, said, saidInLines } from "./dom.js";
import { count, moment } from "./format.js";
import { ask, every } from "./server.js";
import { bytesOf, hexOf, looksLikeText } from "./bytes.js";
import { claimed, sessionLink, verified } from "./report.js";
import { difference } from "./difference.js";

const most = 300;
// The maximum number of nodes for which the last value is kept, for comparison with the next change.
const mostValues = 10_000;
const longest = 600;
const state = { changes: [], since: "", position: "0x0", share: 0, leftOut: 0, problem: null, values: new Map() };

/** Loads the history and then follows new changes. Returns a function that stops this. */
export function follow(tree, path, below, draw) {
  let ended = false;
  Object.assign(state, { changes: [], since: "", position: "0x0", share: 0, leftOut: 0, problem: null, values: new Map() });
  const stop = every(2000, async () => {
    try {
      let before;
      do {
        before = state.position;
        const page = await ask(`/api/node/history?${new URLSearchParams({ tree, path, after: before, ...(below && { below: 1 }) })}`, { timeLimit: 15_000 });
        if (ended) {
          return;
        }
        take(page);
        draw();
      } while (state.share < 1 && state.position !== before);
    } catch (problem) {
      state.problem = problem.status ? problem.message : state.problem;
      draw();
    }
  });
  return () => {
    ended = true;
    stop();
  };
}

function take({ since, position, share, changes }) {
  for (const change of changes) {
    const before = state.values.get(change.path);
    const after = change.data === undefined ? null : { length: change.length, bytes: bytesOf(change.data) };
    state.changes.push({ ...change, before, after });
    if (after || change.what === "deleted") {
      state.values.delete(change.path);
    }
    if (after) {
      state.values.set(change.path, after);
    }
    if (state.values.size > mostValues) {
      state.values.delete(state.values.keys().next().value);
    }
  }
  if (state.changes.length > most) {
    state.leftOut += state.changes.length - most;
    state.changes = state.changes.slice(-most);
  }
  Object.assign(state, { since: state.since && state.since !== "0x0" ? state.since : since, position, share, problem: null });
}

/** Renders the changes that have been loaded, the newest first. */
export function history(tree, path, below) {
  const { changes, since, share, leftOut, problem } = state;
  return h("section", { class: "history", "aria-label": "History" },
    problem && h("p", { class: "problem" }, problem),
    share < 1 && !problem && h("p", { class: "soft", role: "status" }, h("progress", { value: share, max: 1, "aria-label": "Searching the log" }), " Searching the log …"),
    share === 1 && changes.length === 0 && h("p", { class: "soft" }, "The log contains no changes."),
    h("ol", null, [...changes].reverse().map((c, i) => h("li", { key: `${c.zxid} ${c.path} ${changes.length - i}` },
      h("header", null,
        h("b", null, { created: "Created", data: "Changed", ACL: "New ACL", deleted: "Deleted" }[c.what]),
        h("time", null, moment(c.at)),
        h("span", null, "by ", c.session ? sessionLink(tree, c.session) : c.client ? "a transaction" : "the servers",
          !c.client && c.address && [", ", said(c.address)]),
        h("code", { class: "soft" }, c.zxid)),
      c.client && h("dl", { class: "facts" },
        c.client.claimed.application && [h("dt", null, "client (claimed)"), h("dd", null, claimed(c.client))],
        h("dt", null, "identity"), h("dd", null, verified(c.client))),
      below && h("p", { class: "where" }, said(c.path)),
      c.what === "ACL" ? h("p", { class: "value" }, c.acl.map((a, n) => [n > 0 && ", ", said(`${a.scheme}:${a.id}`), " ", h("code", null, a.permissions)])) : partsOf(c).length > 0 && h("pre", { class: "value" }, partsOf(c).map(([kind, text]) => kind === "-" ? h("del", null, text) : kind === "+" ? h("ins", null, text) : text))))),
    share === 1 && h("p", { class: "soft" },
      leftOut > 0 ? `${count(leftOut)} earlier changes are not shown; gk history shows them.` : since === "0x0" ? "This is the complete history since the creation of the tree." : `Changes up to ${since} are no longer in the log, or you have no permission to see them.`));
}

// The difference of a change. It is computed once, and only for changes that are shown.
const partsOf = change => change.parts ??= compare(change.before, change.after);

function compare(before, after) {
  const known = [before, after].filter(v => v?.length > 0);
  if (known.length === 0) {
    return [];
  }
  if (!known.every(v => looksLikeText(v.bytes))) {
    return [before && ["-", `${brief(before)}\n`], after && ["+", brief(after)]].filter(Boolean);
  }
  const [old, now] = [before, after].map(v => v ? saidInLines(new TextDecoder().decode(v.bytes)) : "");
  const parts = !before ? [[" ", cut(now)]] : !after ? [["-", cut(old)]] : difference(old, now).map(([kind, text]) => [kind, cut(text)]);
  const isCut = known.some(v => v.length > v.bytes.length);
  const sizes = known.map(v => `${count(v.length)} bytes`).join(" → ");
  return isCut ? [...parts, [" ", `\n(${sizes}; only the first ones are compared: gk history compares all)`]] : parts;
}

const cut = text => text.length > longest ? `${text.slice(0, longest)}…` : text;

const brief = ({ length, bytes }) => `${hexOf(bytes.subarray(0, 48))}${length > 48 ? `\n… ${count(length)} bytes` : ""}`;
