// The live messages between the servers, and those of their last elections, round by round.

import { h, said } from "./dom.js";
import { clock, count, missing } from "./format.js";
import { ask, every } from "./server.js";
import { chart, enter } from "./chart.js";

export const title = "Messages";

const most = 400;
const shown = 120;
const state = { kind: "live", tree: "root", events: [], next: "", missed: 0, firstMissed: null, silent: [], paused: false, routine: false, elections: true, replication: true, text: "", atEnd: true, problem: null };
let draw = () => {};

export function open(parameters, redraw) {
  draw = redraw;
  Object.assign(state, { kind: parameters.get("show") === "election" ? "election" : "live", tree: parameters.get("tree") ?? "root", events: [], next: "", missed: 0, firstMissed: null, problem: null });
  return every(1000, async () => {
    if (state.paused && state.kind === "live") {
      return;
    }
    const { kind, tree, next } = state;
    try {
      const answer = await ask(kind === "live" ? `/api/messages?${new URLSearchParams({ after: next })}` : `/api/elections?${new URLSearchParams({ tree })}`);
      if (kind !== state.kind || tree !== state.tree) {
        return;
      }
      state.events = kind === "live" ? [...state.events, ...answer.events].slice(-most) : answer.events;
      state.firstMissed ??= answer.missed;
      Object.assign(state, { next: answer.next ?? "", missed: Math.max(0, answer.missed - state.firstMissed), silent: answer.silent, problem: null });
    } catch (problem) {
      state.problem = problem.status ? problem.message : null;
    }
    if (!state.paused) {
      draw();
    }
  });
}

export function render({ ensemble }) {
  const { kind, tree, silent, problem } = state;
  const live = kind === "live";
  return [
    h("header", { class: "head" },
      h("h1", null, "Messages", !live && tree !== "root" && [" of tree ", said(tree)]),
      h("nav", { class: "choice", "aria-label": "What to show" },
        h("a", { href: "#/messages", "aria-current": live && "true" }, "live"),
        h("a", { href: "#/messages?show=election", "aria-current": !live && "true" }, "last elections"))),
    problem && h("p", { class: "problem" }, problem),
    silent.length > 0 && h("p", { class: "problem" }, `${missing(silent)}: messages that only they have seen are missing.`),
    live ? trace(ensemble) : elections(ensemble),
  ];
}

const nameOf = id => `server ${id}`;

function cast(ensemble, rows) {
  const has = family => rows.some(r => r.family === family);
  const grain = !has("broadcast") ? "FastLeaderElectionGrain"
    : has("election") ? "election and tree grains" : "ZNodeTreeGrain";
  return ensemble.servers.map(s => ({ name: nameOf(s.id), role: `now ${s.state}`, grain }));
}

const check = (name, label) => h("label", null, h("input", { type: "checkbox", checked: state[name], onchange: event => { state[name] = event.target.checked; draw(); } }), ` ${label}`);

function trace(ensemble) {
  const wanted = state.events.filter(e => (state.routine || !e.isRoutine) && (e.isElection ? state.elections : state.replication)
    && (!state.text || `${e.tree} ${e.what}`.toLowerCase().includes(state.text.toLowerCase())));
  return [
    h("form", { class: "filters", onsubmit: event => event.preventDefault() },
      h("button", { type: "button", "aria-pressed": String(state.paused), onclick: () => { state.paused = !state.paused; draw(); } }, state.paused ? "Resume" : "Pause"),
      check("replication", "replication"), check("elections", "elections"), check("routine", "heartbeats"),
      h("input", { type: "search", placeholder: "contains", "aria-label": "Only messages that contain", value: state.text, spellcheck: "false", oninput: event => { state.text = event.target.value; draw(); } }),
      h("span", { class: "soft" }, state.missed > 0 ? `a sample: ${count(state.missed)} more were not recorded` : "")),
    wanted.length === 0
      ? h("p", { class: "soft" }, "No messages yet. Without writes, the servers exchange little but heartbeats.")
      : h("div", { class: "follow", tabindex: 0, onscroll: event => { state.atEnd = event.target.scrollTop + event.target.clientHeight > event.target.scrollHeight - 40; } },
        charted(ensemble, rowsOf(wanted.slice(-shown), timeOf), 16)),
  ];
}

// The chart, and the same information as a list for screen readers.
const charted = (ensemble, rows, margin) => [
  chart(cast(ensemble, rows), rows, document.getElementById("page").clientWidth - margin),
  h("ol", { class: "unseen", "aria-label": "The same as a list" }, rows.map(r => h("li", null, r.gap ?? (r.states
    ? r.states.map(s => `${s.who}: ${s.state.toLowerCase()} ${s.detail}`).join("; ")
    : `${r.from} to ${r.legs.map(l => l.to).join(", ")}: ${r.label}`)))),
];

const timeOf = e => `${clock(e.at / 1000).slice(innerWidth < 600 ? 6 : 3)}.${String(Math.floor(e.at / 1000) % 1000).padStart(3, "0")}`;

/** Called after each update. Keeps the newest message visible, unless the user has scrolled back. */
export function drawn() {
  const box = document.querySelector(".follow");
  if (box && state.atEnd && !state.paused) {
    box.scrollTop = box.scrollHeight;
  }
}

// Groups events into elections: an election ends when no server has recorded an event for 3 s.
function elections(ensemble) {
  const groups = [];
  for (const event of state.events) {
    const last = groups.at(-1);
    if (last && event.at - last.at(-1).at < 3_000_000) {
      last.push(event);
    } else {
      groups.push([event]);
    }
  }
  return groups.length === 0 ? h("p", { class: "soft" }, "No server that responds has a record of an election.") : groups.slice(-3).reverse().map(events => {
    const begin = events[0].at;
    return h("section", { key: begin, class: "part" },
      h("h2", null, `${clock(begin / 1000)}, `, h("span", { class: "soft" }, `${Math.round((events.at(-1).at - begin) / 1000)} ms`)),
      charted(ensemble, rowsOf(events, e => `${Math.round((e.at - begin) / 1000)} ms`), 0));
  });
}

// The state of a server in an election.
function stateOf(what) {
  const [, state, detail] = /^(leads|follows|round \d+: votes|votes)\W*(.*)$/s.exec(what) ?? [null, "", what];
  return state === "leads" ? { state: "LEADING", detail, mood: "leading" }
    : state === "follows" ? { state: "FOLLOWING", detail, mood: "good" }
      : { state: "LOOKING", detail: what, mood: "busy" };
}

// Merges messages that a server sends to several others at about the same time, or repeatedly to one, into one row. Adds a line where time passes without messages.
function rowsOf(events, time) {
  const rows = [];
  let before = events[0]?.at;
  for (const e of events) {
    const label = e.tree === "root" ? e.what : `${e.tree}: ${e.what}`;
    const to = nameOf(e.server);
    const from = e.from === undefined ? null : nameOf(e.from);
    const same = from && rows.slice(-6).find(r => r.legs && r.from === from && r.said === label && e.at - r.time < 30_000);
    const again = same?.legs.find(l => l.to === to);
    if (again) {
      same.times = (same.times ?? 1) + 1;
      same.label = `${label} (${same.times} times)`;
      continue;
    }
    if (same) {
      same.legs.push({ to });
      continue;
    }
    if (e.at - before > 80_000) {
      rows.push({ gap: `${Math.round((e.at - before) / 1000)} ms later` });
    }
    before = e.at;
    if (from) {
      rows.push({ at: time(e), time: e.at, from, legs: [{ to }], said: label, label, family: e.isElection ? "election" : "broadcast" });
    } else {
      enter(rows, { at: time(e), time: e.at, near: 20_000 }, { who: to, ...stateOf(e.what) });
    }
  }
  return rows;
}
