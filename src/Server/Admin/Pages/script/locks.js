// The locks of a tree, each with its holders and its queue.

import { h, said } from "./dom.js";
import { count, counted, duration } from "./format.js";
import { clientColumns, follow, head, link, more, problems, search, sessionLink, table } from "./report.js";

export const title = "Locks";

// The entries of each lock that a list of several locks shows.
const firstEntries = 6;
const state = {};

export const open = (parameters, draw) => follow(state, "/api/locks", parameters, draw);

export function render() {
  const { report, tree } = state;
  return [
    head("locks", state, report ? counted(report.total, "lock") : title, search("locks", state, "path", "Path")),
    problems(state),
    report && [list(tree, report.locks), more("locks", state, report.locks.length, report.total)],
  ];
}

/** Renders locks. */
export const list = (tree, locks) => locks.map(lock => {
  const holders = lock.entries.filter(e => e.holds).length;
  const entries = lock.entries.map((e, i) => ({ ...e, place: i + 1 - holders }))
    .filter((e, i) => i < firstEntries || e.inCycle || e.mayHold || locks.length === 1);
  const rest = lock.holders + lock.waiters - entries.length;
  return h("section", { class: "part lock", key: lock.path },
    h("header", null,
      h("h2", null, h("a", { href: link("locks", tree, { path: lock.path }) }, said(lock.path))),
      h("span", { class: "soft" }, counted(lock.waiters, "waiter")),
      lock.cycle && h("b", { class: "cycle" }, `Possible deadlock ${lock.cycle}: sessions wait for each other`)),
    lock.warning && h("p", { class: "problem" }, `Warning: ${lock.warning}.`),
    table(lock.path, [
      ["state", stateOf],
      ["age", e => duration(e.ageMs)],
      ...clientColumns,
      ["session", e => e.session === "0x0" ? "an unfinished transaction"
        : [sessionLink(tree, e.session), e.data && h("small", null, "data: ", said(e.data))]],
    ], entries),
    rest > 0 && h("p", { class: "soft" }, `and ${count(rest)} more`));
});

const stateOf = entry => [
  entry.holds ? h("b", null, "holds") : entry.mayHold ? h("b", null, "may hold") : `waits ${entry.place}`,
  entry.mode !== "Exclusive" && ` (${entry.mode.toLowerCase()})`,
  entry.inCycle && h("small", { class: "cycle" }, "in the cycle"),
];
