// Transactions over trees, application grains and databases: a list, and a sequence chart of each one.

import { h, said } from "./dom.js";
import { clock, count, duration, missing, moment } from "./format.js";
import { ask, every } from "./server.js";
import { sign } from "./sign.js";
import { chart, enter, noteIn } from "./chart.js";

export const title = "Transactions";

const state = { id: "", list: null, known: null, timeline: null, problem: null };

export function open(parameters, draw) {
  Object.assign(state, { id: parameters.get("id") ?? "", known: null, timeline: null, problem: null });
  return every(2000, async () => {
    const { id } = state;
    try {
      const named = id ? `?${new URLSearchParams({ id })}` : "";
      const [list, timeline] = await Promise.all([ask(`/api/transactions${named}`), id && ask(`/api/transaction${named}`)]);
      if (id === state.id) {
        Object.assign(state, id ? { known: list.transactions[0] ?? null, timeline } : { list }, { problem: null });
      }
    } catch (problem) {
      state.problem = problem.status ? problem.message : null;
    }
    draw();
  });
}

export const render = () => state.id ? one() : all();

const silent = servers => servers?.length > 0 && h("p", { class: "problem" }, `${missing(servers)}: information that only they have is missing.`);

function all() {
  const { list, problem } = state;
  return [
    h("header", { class: "head" }, h("h1", null, "Transactions")),
    problem && h("p", { class: "problem" }, problem),
    silent(list?.silent),
    list?.leaderless.length > 0 && h("p", { class: "problem" }, "There is no leader for ", list.leaderless.map((t, i) => [i > 0 && ", ", said(t)]), ": transactions there are waiting, and their state is read from a log."),
    list && list.transactions.length === 0 && h("p", { class: "soft" }, "There are no transactions. A transaction is listed from its start until ten minutes after its end."),
    list?.transactions.length > 0 && h("table", { class: "transactions" },
      h("thead", null, h("tr", null, ["transaction", "state", "began", "protocol", "participants", "locked"].map(name => h("th", { scope: "col", class: name === "locked" && "number" }, name)))),
      h("tbody", null, list.transactions.map(t => h("tr", { key: t.id },
        h("th", { scope: "row" }, h("a", { href: `#/transactions?${new URLSearchParams({ id: t.id })}` }, h("code", null, t.id))),
        h("td", null, h("span", { class: "state" }, sign(t.condition, 10), " ", t.state)),
        h("td", { class: "when" }, t.isOlder ? "before " : "", moment(t.since)),
        h("td", null, t.protocol ?? "–"),
        h("td", null, t.participants.map((p, i) => [i > 0 && ", ", said(p)])),
        h("td", { class: "number" }, count(t.parties.reduce((sum, p) => sum + p.locked, 0))))))),
    list?.isCut && h("p", { class: "soft" }, "There are more; gk tx list shows them."),
  ];
}

function one() {
  const { id, known, timeline, problem } = state;
  const lines = timeline?.lines ?? [];
  const whole = document.getElementById("page").clientWidth;
  return [
    h("header", { class: "head" }, h("h1", null, h("a", { href: "#/transactions" }, "Transactions"), " / ", h("code", null, id))),
    problem && h("p", { class: "problem" }, problem),
    silent(timeline?.silent),
    timeline && lines.length === 0 && !known && h("p", { class: "soft" }, "No server that responds has a record of this transaction."),
    h("div", { class: "transaction" },
      known && standing(known),
      lines.length > 0 && h("div", null,
        h("p", { class: "soft" }, `${clock(lines[0].at)}, ${duration(lines.at(-1).at - lines[0].at)} from the first event to the last. ■ forced to a log`),
        chart(castOf(lines), rowsOf(lines, known?.participants ?? []), whole > 1000 ? whole - 320 : whole),
        h("details", null, h("summary", null, "As a list, with all details"),
          h("ol", { class: "lines" }, lines.map((l, i) => h("li", { key: i }, h("span", { class: "number" }, `${l.at - lines[0].at} ms`), h("span", null, said(l.party)), h("span", null, said(l.what)))))))),
  ];
}

// The state of the transaction, and the remedy if it does not end.
const standing = t => h("aside", { class: t.condition === "well" && "ended" },
  h("p", { class: "state" }, sign(t.condition, 12), " ", h("b", null, t.state), t.protocol && `, ${t.protocol}`),
  t.state === "in doubt" && h("p", null, "A participant in doubt has voted Yes and does not know the decision. It keeps its locks and asks for the decision until the tree in which the transaction started has a leader: restart that tree's servers. A manual decision can make participants disagree: ", h("code", null, "gk tx resolve"), "."),
  t.state === "contradictory" && h("p", null, "Participants have made different decisions, for example after a manual decision, or with 3PC during a partition. Compare their data."),
  h("ul", { class: "parties" }, t.parties.map(p => h("li", { key: `${p.name} ${p.server}` },
    h("b", null, said(p.name)), h("span", null, `server ${p.server}, ${p.state.replace(/(?<=[a-z])[A-Z]/g, c => ` ${c}`).toLowerCase()}`),
    p.locked > 0 && h("small", null, `locks ${count(p.locked)}: `, p.locks.map((path, i) => [i > 0 && ", ", said(path)]), p.locks.length === 0 && "visible only to the administrator")))));

// A forced write usually takes a few ms. Slower ones are shown with their duration.
const slow = 20;

// Removes the sizes and counts in parentheses from a label of the chart. The list of events still shows them.
const plain = text => text.replace(/ \([^()]*\)$/, "");

const rank = name => name === "coordinator" ? 0 : /^(acceptor|leader) /.test(name) ? 2 : 1;

function castOf(lines) {
  const servers = new Map();
  for (const { party, server, what } of lines) {
    servers.set(party, server);
    const other = /^[→←] (.*?): /.exec(what)?.[1];
    if (other && !servers.has(other)) {
      servers.set(other, null);
    }
  }
  return [...servers].map(([name, server]) => ({ name, role: server === null ? "no response" : `server ${server}` })).sort((a, b) => rank(a.name) - rank(b.name) || a.name.localeCompare(b.name));
}

// The state of a party. A prepared participant holds its locks until it learns the decision.
function stateOf(what) {
  const [, decision, reason] = /^decides (commit|abort)\b ?(.*)$/is.exec(what) ?? [];
  return decision
    ? decision.toLowerCase() === "commit" ? { state: "COMMITTED", detail: reason, mood: "good" } : { state: "ABORTED", detail: reason, mood: "bad" }
    : what.startsWith("durable: pre-committed") ? { state: "PRE-COMMITTED", detail: "", mood: "busy" } : { state: "PREPARED", detail: "holds its locks", mood: "busy" };
}

// A message is shown at the time when it was sent, with all recipients of that time. A forced write is shown at the time when it was requested, with its duration.
function rowsOf(lines, participants) {
  const rows = [];
  const begin = lines[0].at;
  const at = l => `${l.at - begin} ms`;
  const inWords = text => plain(text).replace(/\b(Phase\w+|promised|Nack) (\d\S*)/, "$1, ballot $2").replace(/ \[(.*?)\]/, (_, votes) => `: ${votes.split(" ").filter(Boolean).map(v => {
    const [, number, vote] = /^(\d+):(\w+)/.exec(v) ?? [];
    return vote ? `${participants[number] ?? `participant ${number}`} ${vote}` : v;
  }).join(", ") || "nothing accepted"}`);
  const arrived = new Map();
  const durable = new Map();
  for (const l of lines) {
    const received = /^← (.*?): (.*)$/s.exec(l.what);
    if (received) {
      const key = `${received[1]}>${l.party}:${received[2]}`;
      arrived.set(key, [...arrived.get(key) ?? [], l.at]);
    }
    if (l.what.startsWith("durable: ")) {
      durable.set(`${l.party}:${l.what.slice(9)}`, l.at);
    }
  }
  for (const l of lines) {
    const sent = /^→ (.*?): (.*)$/s.exec(l.what);
    if (sent) {
      const [, to, label] = sent;
      const came = arrived.get(`${l.party}>${to}:${label}`)?.shift();
      const leg = { to, lost: came === undefined, fate: came === undefined ? "not received by any server that responds" : `received after ${Math.max(0, came - l.at)} ms` };
      const last = rows.at(-1);
      if (last?.legs && last.from === l.party && last.said === plain(label) && l.at - last.time <= 5) {
        last.legs.push(leg);
      } else {
        rows.push({ at: at(l), time: l.at, from: l.party, legs: [leg], said: plain(label), label: label.startsWith("Vote ") ? label : inWords(label), family: "commit" });
      }
    } else if (l.what.startsWith("forces ")) {
      const kept = durable.get(`${l.party}:${l.what.slice(7)}`);
      noteIn(rows, { at: at(l), time: l.at, near: 3 }, { who: l.party, mark: "log", text: `${inWords(l.what)}${kept === undefined ? ", not on disk yet" : kept - l.at > slow ? `, on disk after ${kept - l.at} ms` : ""}` });
    } else if (l.what.startsWith("decides ") || (l.what.startsWith("durable: pre") && rank(l.party) === 1)) {
      enter(rows, { at: at(l), time: l.at, near: 3 }, { who: l.party, ...stateOf(l.what) });
    } else if (!/^(← |durable: )/.test(l.what)) {
      noteIn(rows, { at: at(l), time: l.at, near: 3 }, { who: l.party, mark: "plain", text: l.what });
    }
  }
  return rows;
}
