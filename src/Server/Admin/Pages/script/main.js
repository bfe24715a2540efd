// Switches between the pages and keeps the state of the ensemble up to date.

import { h, said, show } from "./dom.js";
import { clock } from "./format.js";
import { ask, every } from "./server.js";
import { sign, withStateNames } from "./sign.js";
import { icon } from "./icons.js";
import * as overview from "./overview.js";
import * as trees from "./trees.js";
import * as nodes from "./nodes.js";
import * as locks from "./locks.js";
import * as top from "./top.js";
import * as sessions from "./sessions.js";
import * as transactions from "./transactions.js";
import * as messages from "./messages.js";
import * as signIn from "./signin.js";

const pages = { "": overview, trees, nodes, locks, top, sessions, transactions, messages };
const state = { ensemble: null, askedAt: 0, lostAt: 0 };
let current = overview;
let close = null;

const name = () => location.hash.slice(2).split("?")[0];
const parameters = () => new URLSearchParams(location.hash.split("?")[1] ?? "");

// The selected tree remains when the user changes the page.
const addressOf = page =>
  `#/${page}${page && parameters().has("tree") && [nodes, locks, top, sessions].includes(pages[page])
    ? `?${new URLSearchParams({ tree: parameters().get("tree") })}` : ""}`;

function open() {
  close?.();
  const next = pages[name()] ?? overview;
  const moved = next !== current;
  current = next;
  close = current.open?.(parameters(), draw) ?? null;
  draw();
  if (moved) {
    scrollTo(0, 0);
  }
}

function draw() {
  const { ensemble, lostAt } = state;
  const lost = lostAt > 0;
  document.body.classList.toggle("lost", lost);
  document.title = ensemble ? `${ensemble.condition === "well" && !lost ? "" : "! "}${current.title} · ${ensemble.ensemble}` : "GrainKeeper";
  show(document.getElementById("top"),
    h("a", { class: "name", href: "#/" }, ensemble ? [!lost && sign(ensemble.condition, 12), said(ensemble.ensemble)] : "GrainKeeper"),
    h("nav", { "aria-label": "Pages" }, Object.entries(pages).map(([path, page]) =>
      h("a", { key: path, href: addressOf(path), "aria-current": page === current && "page" },
        icon(path), page.title))),
    h("div", { class: "from" },
      ensemble && h("span", { class: "seen" }, h("span", null, "seen from "), `server ${ensemble.self}, ${clock(ensemble.at)}`),
      signIn.render(open)));
  const link = document.getElementById("link");
  link.hidden = !lost;
  show(link, lost && (ensemble
    ? `Server ${ensemble.self}, which serves this page, has not responded since ${clock(lostAt)}. This is its last known state; the other servers may continue to work. The page reconnects automatically.`
    : "The server does not respond. The page loads automatically as soon as it does."));
  if (ensemble) {
    show(document.getElementById("page"), current.render(state));
    current.drawn?.();
  }
}

// The refresh interval in ms while the ensemble is healthy and a page other than the first one is open. Only the first page shows the present leader.
const rest = 3000;

every(1000, async () => {
  if (current !== overview && state.ensemble?.condition === "well" && !state.lostAt && Date.now() - state.askedAt < rest) {
    return;
  }
  try {
    state.askedAt = Date.now();
    state.ensemble = withStateNames(await ask("/api/ensemble"));
    state.lostAt = 0;
  } catch {
    state.lostAt ||= Date.now();
  }
  draw();
});
addEventListener("hashchange", open);
open();
