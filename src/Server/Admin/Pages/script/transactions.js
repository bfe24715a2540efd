// Transactions over trees, application grains and databases: a list, and a sequence chart of each one.

import { h, said } from "./dom.js";
import { clock, count, duration, missing, moment } from "./format.js";
import { ask, every } from "./server.js";
import { sign } from "./sign.js";
import { chart, enter, noteIn } from "./chart.js";

export const title = "Transactions";

const state = { id: "", list: null, named: null, timeline: null, problem: null };

export function open(parameters, draw) {
  Object.assign(state, { id: parameters.get("id") ?? "", named: null, timeline: null, problem: null });
  return every(2000, async () => {
    const { id } = state;
    try {
      const named = id ? `?${new URLSearchParams({ id })}` : "";
      const [list, timeline] = await Promise.all([ask(`/api/transactions${named}`), id && ask(`/api/transaction${named}`)]);
      if (id === state.id) {
        Object.assign(state, id ? { named: list, timeline } : { list }, { problem: null });
      }
    } catch (problem) {
      state.problem = problem.status ? problem.message : null;
      state.list = problem.status === 401 ? null : state.list;
    }
    draw();
  });
}

export const render = () => state.id ? one() : all();

const silent = servers => servers?.length > 0 && h("p", { class: "problem" }, `${missing(servers)}: information that only they have is missing.`);

const signOf = (t, size) => sign(t.state === "aborted" ? "aborted" : t.condition, size);

function all() {
  const { list, problem } = state;
  return [
    h("header", { class: "head" }, h("h1", null, "Transactions")),
    problem && h("p", { class: "problem" }, problem),
    silent(list?.silent),
    list?.leaderless.length > 0 && h("p", { class: "problem" }, "There is no leader for ", list.leaderless.map((t, i) => [i > 0 && ", ", said(t)]), ": transactions there are waiting, and their state is read from a log."),
    gaps(list),
    list?.transactions.length === 0 && !list.unread && !list.hasHidden && h("p", { class: "soft" },
      "There are no transactions. A transaction is listed from its start until up to ten minutes after its end."),
    list?.transactions.length > 0 && h("table", { class: "transactions" },
      h("thead", null, h("tr", null, ["transaction", "state", "began", "protocol", "participants", "locked"].map(name => h("th", { scope: "col", class: name === "locked" && "number" }, name)))),
      h("tbody", null, list.transactions.map(t => [row(t), t.branches?.map(b => row(b, "branch"))]))),
    list?.isCut && h("p", { class: "soft" }, "There are more; gk tx list shows them."),
  ];
}

const link = id =>
  h("a", { href: `#/transactions?${new URLSearchParams({ id })}` }, h("code", null, said(id)));

const names = list => list.map((name, i) => [i > 0 && ", ", said(name)]);

// Programs' transactions that the answer omits.
const gaps = list => [
  list?.unread && h("p", { class: "problem" }, "This server cannot read ", names(list.unread),
    " now, so programs' transactions there are missing: open the dashboard of another server."),
  list?.hasHidden && h("p", { class: "soft" }, "ACLs hide the transactions of some programs: sign in to see them."),
];

const keyOf = t => JSON.stringify([t.id, t.program?.tree, t.program?.chroot]);

const row = (t, kind) => h("tr", { key: keyOf(t), class: kind },
  h("th", { scope: "row" }, link(t.id),
    t.program && h("small", null, t.program.isOpen && "open ", t.program.caller && "branch in ", nameOf(t))),
  h("td", null, h("span", { class: "state" }, signOf(t, 10), " ", t.state)),
  h("td", { class: "when" }, t.isOlder ? "before " : "", moment(t.since)),
  h("td", null, t.protocol ?? "–"),
  h("td", null, names(t.participants)),
  h("td", { class: "number" }, count(t.parties.reduce((sum, p) => sum + p.locked, 0))));

const nameOf = t => said(t.program.name ?? "an unknown program");

const remedies = {
  "deciding": "If this lasts, start that database and a worker that knows it, or end the connection of a hung program.",
  "committing": "If this lasts, start the database, and a recovery worker that knows it.",
  "aborting": "If this lasts, start the database, and a recovery worker that knows it.",
  "in doubt": "A promotion or restore may have lost its decision. It keeps its locks until you run gk tx resolve.",
  "unknown": "Its record does not show the outcome, or you may not read it.",
};

// A transaction that a program coordinates, with its databases and branches.
function recordOf(t, isNested) {
  const { tree, chroot, transaction, caller, ended, isOpen, route, trace, decidedBy } = t.program;
  return h("section", { key: keyOf(t), class: isNested ? "record branch" : "record" },
    h("p", { class: "state" }, signOf(t, 12), " ", h("b", null, t.state),
      isOpen ? ": an open branch in " : caller ? ": a branch in " : ": ", nameOf(t)),
    h("p", { class: "soft" }, link(t.id), `, began ${moment(t.since)}`,
      ended && `, removed after ${duration(Math.max(0, ended - t.since))}`,
      !isNested && [", in tree ", said(tree), chroot && [", chroot ", said(chroot)]]),
    route && h("p", null, "Its endpoint is ", h("code", null, said(route)), "."),
    trace && h("p", null, "Its trace is ", h("code", null, said(trace)), "."),
    !isNested && caller && h("p", null, "Its caller is ", link(caller), "."),
    !caller && transaction && transaction !== state.id
      && h("p", null, "Its program has received the id ", link(transaction), "."),
    decidedBy && h("p", null, "The commit in ", h("code", null, said(decidedBy)), " decides it."),
    remedies[t.state] && h("p", null, remedies[t.state]),
    h("ul", { class: "parties" }, t.parties.map(p => h("li", null,
      h("b", null, said(p.name)), h("span", null, p.locked > 0 ? "may hold locks" : "finished")))),
    t.branches?.map(b => recordOf(b, true)));
}

function one() {
  const { id, named, timeline, problem } = state;
  const known = named?.transactions.find(t => !t.program);
  const records = named?.transactions.filter(t => t.program) ?? [];
  const lines = timeline?.lines ?? [];
  const { messages, incomplete } = messagesOf(lines);
  const whole = document.getElementById("page").clientWidth;
  return [
    h("header", { class: "head" }, h("h1", null, h("a", { href: "#/transactions" }, "Transactions"), " / ", h("code", null, id))),
    problem && h("p", { class: "problem" }, problem),
    silent(timeline?.silent),
    incomplete.size > 0 && h("p", { class: "problem" }, "Some events of ", said([...incomplete].join(", ")),
      " are missing: servers keep them in memory, and a server has stopped or restarted since."),
    timeline && lines.length === 0 && named.transactions.length === 0 && [
      h("p", { class: "soft" }, "No server that responds has a record of this transaction."), gaps(named)],
    records.map(t => recordOf(t, false)),
    h("div", { class: "transaction" },
      known && standing(known),
      lines.length > 0 && h("div", null,
        h("p", { class: "soft" }, `${clock(lines[0].at)}, ${duration(lines.at(-1).at - lines[0].at)} `,
          "from the first event to the last. ■ forced to a log",
          [...messages.values()].some(m => m.unconfirmed) && ", ⇢ sent, but its receipt is not recorded"),
        chart(castOf(lines), rowsOf(lines, messages, known), whole > 1000 ? whole - 320 : whole),
        h("details", null, h("summary", null, "As a list, with all details"),
          h("ol", { class: "lines" }, lines.map((l, i) => h("li", { key: i },
            h("span", { class: "number" }, `${l.at - lines[0].at} ms`), h("span", null, said(l.party)),
            h("span", null, said(paxosInWords(l.what, known))))))))),
  ];
}

// The state of the transaction, and the remedy if it does not end.
const standing = t => h("aside", { class: t.condition === "well" && "ended" },
  h("p", { class: "state" }, signOf(t, 12), " ", h("b", null, t.state), t.protocol && `, ${t.protocol}`),
  t.state === "in doubt" && h("p", null, "A participant in doubt has voted Yes and does not know the decision. It keeps its locks and asks for the decision until the tree in which the transaction started has a leader: restart that tree's servers. A manual decision can make participants disagree: ", h("code", null, "gk tx resolve"), "."),
  t.state === "contradictory" && h("p", null, "Participants have made different decisions, for example after a manual decision, or with 3PC during a partition. Compare their data."),
  h("ul", { class: "parties" }, t.parties.map(p => h("li", { key: `${p.name} ${p.server}` },
    h("b", null, said(p.name)), h("span", null, `server ${p.server}, ${p.state.replace(/(?<=[a-z])[A-Z]/g, c => ` ${c}`).toLowerCase()}`),
    p.locked > 0 && h("small", null, `locks ${count(p.locked)}: `, p.locks.map((path, i) => [i > 0 && ", ", said(path)]), p.locks.length === 0 && "visible only to the administrator")))));

// A forced write usually takes a few ms. Slower ones are shown with their duration.
const slow = 20;

// Removes the sizes and counts in parentheses from a label of the chart. The list of events still shows them.
const plain = text => text.replace(/ \([^()]*\)$/, "");

// Writes ballots, and votes such as [0:prepared@1.2.1], in words. Other texts may be the user's, and stay as they are.
function paxosInWords(text, known) {
  const [, start, kind, ballot, list, end] = paxosLine.exec(text) ?? [];
  const votes = [...(list ?? "").matchAll(/(\d+):(\w+)@([\d.]+)/g)].map(([, number, vote, accepted]) =>
    `${known?.participants?.[number] ?? `participant ${number}`} ${vote}`
      + (accepted === (ballot ?? "0") ? "" : ` in ballot ${accepted}`));
  return !kind ? text : `${start}${kind}${ballot ? `${kind === "promised" ? "" : ","} ballot ${ballot}` : ""}`
    + `${list === undefined ? "" : `: ${votes.join(", ") || "nothing accepted"}`}${end}`;
}

const paxosLine = new RegExp(
  String.raw`^((?:[→←] \S+(?: \d+)?: |ignored[^:]*: |restarted: |durable: |forces |notes )?(?:Nack \()?)`
  + String.raw`(Phase[12][ab]|promised|accepted)(?: (\d[\d.]*))?(?: \[([^\]]*)\]?)?(.*)$`, "s");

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
  return [...servers].map(([name, server]) => ({
    name,
    role: server === null ? "no record" : `server ${server}`,
    grain: rank(name) === 2 ? "AcceptorGrain" : "TransactionGrain",
  })).sort((a, b) => rank(a.name) - rank(b.name) || a.name.localeCompare(b.name));
}

// The state of a party. A prepared participant holds its locks until it learns the decision.
function stateOf(what) {
  const [, decision, reason] = /^decides (commit|abort)\b ?(.*)$/is.exec(what) ?? [];
  return decision
    ? decision.toLowerCase() === "commit" ? { state: "COMMITTED", detail: reason, mood: "good" } : { state: "ABORTED", detail: reason, mood: "bad" }
    : what.startsWith("durable: pre-committed") ? { state: "PRE-COMMITTED", detail: "", mood: "busy" } : { state: "PREPARED", detail: "holds its locks", mood: "busy" };
}

// Pairs the two ends of each message, and returns the messages by the first line that records them. A restart erases
// a server's lines, so a message is lost only if its receiver has lines from before and after it, on the same server.
function messagesOf(lines) {
  const [messages, sent, spans, incomplete] = [new Map(), new Map(), new Map(), new Set()];
  for (const l of lines) {
    const place = `${l.server} ${l.party}`;
    spans.set(place, { party: l.party, first: spans.get(place)?.first ?? l.at, last: l.at });
    const [, mark, other, label] = /^([→←]) (.*?): (.*)$/s.exec(l.what) ?? [];
    const [from, to] = mark === "→" ? [l.party, other] : [other, l.party];
    const key = `${from}>${to}:${label}`;
    if (mark === "→") {
      messages.set(l, { from, to, label, at: l.at });
      (sent.get(key) ?? sent.set(key, []).get(key)).push(messages.get(l));
    } else if (mark && sent.get(key)?.length > 0) {
      const message = sent.get(key).pop();
      message.fate = `received after ${Math.max(0, l.at - message.at)} ms`;
    } else if (mark) {
      messages.set(l, { from, to, label, fate: "recorded only by its receiver" });
      incomplete.add(from);
    }
  }
  for (const m of [...sent.values()].flat()) {
    m.lost = !incomplete.has(m.to)
      && [...spans.values()].some(s => s.party === m.to && s.first < m.at && m.at < s.last);
    m.unconfirmed = !m.lost;
    m.fate = m.lost ? "not received" : "its receipt is not recorded";
  }
  return { messages, incomplete };
}

// The phase that begins with the first message of each kind.
const phases = {
  "2PC": { Prepare: "phase 1: voting", Commit: "phase 2: commit", Rollback: "phase 2: rollback" },
  "3PC": {
    CanCommit: "phase 1: CanCommit", PreCommit: "phase 2: PreCommit", DoCommit: "phase 3: DoCommit",
    StateRequest: "termination by a participant", Rollback: "rollback",
  },
  "Paxos Commit": { Prepare: "voting", Phase1a: "recovery in a new ballot", Commit: "commit", Rollback: "rollback" },
};

// A message is shown at the time when it was sent, with all recipients of that time. A forced write is shown at the time when it was requested, with its duration.
function rowsOf(lines, messages, known) {
  const protocol = [...messages.values()].some(m => m.label.startsWith("CanCommit")) ? "3PC" : known?.protocol;
  const coming = new Map(Object.entries(phases[protocol] ?? {}));
  const unseen = new Set();
  const rows = [];
  const begin = lines[0].at;
  const at = l => `${l.at - begin} ms`;
  const inWords = text => paxosInWords(plain(text), known);
  const durable = new Map();
  for (const l of lines) {
    if (l.what.startsWith("durable: ")) {
      durable.set(`${l.party}:${l.what.slice(9)}`, l.at);
    }
  }
  for (const l of lines) {
    if (unseen.delete(l.party)) {
      const text = `continues on server ${l.server}; earlier events are missing`;
      noteIn(rows, { at: at(l), time: l.at, near: 3 }, { who: l.party, mark: "alarm", text });
    }
    const leg = messages.get(l);
    if (leg) {
      if (leg.from !== l.party) {
        unseen.add(leg.from);
      }
      const label = protocol === "3PC" && leg.label === "Commit" ? "DoCommit" : leg.label;
      const [kind] = label.split(" ");
      if (coming.has(kind)) {
        rows.push({ gap: coming.get(kind) });
        coming.delete(kind);
      }
      const last = rows.at(-1);
      if (last?.legs && last.from === leg.from && last.said === plain(label) && l.at - last.time <= 5) {
        last.legs.push(leg);
      } else {
        rows.push({
          at: at(l), time: l.at, from: leg.from, legs: [leg], said: plain(label),
          label: kind === "Vote" ? label : inWords(label), family: "commit",
        });
      }
    } else if (l.what.startsWith("forces ")) {
      const kept = durable.get(`${l.party}:${l.what.slice(7)}`);
      noteIn(rows, { at: at(l), time: l.at, near: 3 }, { who: l.party, mark: "log", text: `${inWords(l.what)}${kept === undefined ? ", not on disk yet" : kept - l.at > slow ? `, on disk after ${kept - l.at} ms` : ""}` });
    } else if (/^decides (commit|abort)/i.test(l.what) || (l.what.startsWith("durable: pre") && rank(l.party) === 1)) {
      enter(rows, { at: at(l), time: l.at, near: 3 }, { who: l.party, ...stateOf(l.what) });
    } else if (!/^(← |durable: )/.test(l.what)) {
      const mark = l.what.startsWith("decides ") ? "decision" : "plain";
      noteIn(rows, { at: at(l), time: l.at, near: 3 }, { who: l.party, mark, text: paxosInWords(l.what, known) });
    }
  }
  return rows;
}
