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
const mostBytes = 64 << 20;

// The bytes that a change keeps of a long value, and the common ones among them on each side of the difference.
const excerpt = 2_000;
const margin = 600;
const longest = 600;
let valueBytes = 0;
const state = { changes: [], since: "", position: "0x0", share: 0, leftOut: 0, problem: null, values: new Map() };

/** Loads the history and then follows new changes. Returns a function that stops this. */
export function follow(tree, path, below, draw) {
  let ended = false;
  Object.assign(state, { changes: [], since: "", position: "0x0", share: 0, leftOut: 0, problem: null, values: new Map() });
  valueBytes = 0;
  const stop = every(2000, async () => {
    try {
      let before;
      do {
        before = state.position;
        const query = new URLSearchParams({ tree, path, after: before, whole: 1, ...(below && { below: 1 }) });
        const page = await ask(`/api/node/history?${query}`, { timeLimit: 15_000 });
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
  for (const { data, ...change } of changes) {
    const after = data === undefined ? null : bytesOf(data);
    state.changes.push({ ...change, ...excerpts(state.values.get(change.path), after) });
    if (after || change.what === "deleted") {
      forget(change.path);
    }

    if (after) {
      state.values.set(change.path, after);
      valueBytes += after.length;
    }

    while (state.values.size > mostValues || valueBytes > mostBytes) {
      forget(state.values.keys().next().value);
    }
  }

  if (state.changes.length > most) {
    state.leftOut += state.changes.length - most;
    state.changes = state.changes.slice(-most);
  }
  Object.assign(state, { since: state.since && state.since !== "0x0" ? state.since : since, position, share, problem: null });
}

function forget(path) {
  valueBytes -= state.values.get(path)?.length ?? 0;
  state.values.delete(path);
}

// Compares two whole values, and keeps only the place where long ones begin to differ.
function excerpts(before, after) {
  const isLong = before && after && Math.max(before.length, after.length) > excerpt;
  const shorter = isLong ? Math.min(before.length, after.length) : 0;
  let [head, tail] = [0, 0];
  while (head < shorter && before[head] === after[head]) {
    head++;
  }

  while (head + tail < shorter && before.at(-1 - tail) === after.at(-1 - tail)) {
    tail++;
  }

  // Text must not begin within a character.
  let start = Math.max(0, head - margin);
  while (start > 0 && start < head && after[start] >> 6 === 2) {
    start++;
  }

  const of = value => value && {
    length: value.length,
    bytes: value.slice(start, Math.min(start + excerpt, value.length - tail + margin)),
    head,
    start,
    hasMore: value.length - tail > start + excerpt,
  };
  return { before: of(before), after: of(after) };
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
  if (!known.every(v => looksLikeText(v.bytes, v.start + v.bytes.length < v.length))) {
    return [before && ["-", `${brief(before)}\n`], after && ["+", brief(after)]].filter(Boolean);
  }
  const textOf = ({ bytes }) => saidInLines(new TextDecoder().decode(bytes, { stream: true }));
  const [old, now] = [before, after].map(v => v ? textOf(v) : "");
  const parts = !before ? [[" ", cut(now)]] : !after ? [["-", cut(old)]] : difference(old, now).map(([kind, text]) => [kind, cut(text)]);
  const isCut = known.some(v => v.length > v.bytes.length);
  const sizes = known.map(v => `${count(v.length)} bytes`).join(" → ");
  const more = before && after && known.some(v => v.hasMore) ? "; gk history shows further differences" : "";
  return isCut ? [...parts, [" ", `\n(${sizes}${more})`]] : parts;
}

const cut = text => text.length > longest ? `${text.slice(0, longest)}…` : text;

const brief = ({ length, bytes, head, start }) => (head > 0 ? `after ${count(head)} equal bytes:\n` : "")
  + `${hexOf(bytes.subarray(head - start).subarray(0, 48))}${length > 48 ? `\n… ${count(length)} bytes` : ""}`;
