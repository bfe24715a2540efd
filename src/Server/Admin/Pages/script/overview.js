// The first page: the health of the ensemble, its leader, problems and remedies; then the servers and their load.

import { h } from "./dom.js";
import { count, duration, size } from "./format.js";
import { conditionOf, sign } from "./sign.js";
import { follow, load } from "./load.js";
import { plots } from "./plots.js";
import { drawing } from "./drawing.js";
import { followTrees, silos } from "./silos.js";

const names = { well: "Healthy", passing: "Recovering", weakened: "Degraded", down: "Down" };

export const title = "Ensemble";

let draw = () => {};

export function open(parameters, redraw) {
  draw = redraw;
  const stops = [follow(redraw), followTrees(redraw)];
  return () => stops.forEach(stop => stop());
}

export function render({ ensemble }) {
  const width = document.getElementById("page").clientWidth;
  return [verdict(ensemble), silos(ensemble), servers(ensemble), plots(width, draw)];
}

const verdict = ensemble => h("section", { class: `verdict ${ensemble.condition}`, "aria-live": "polite" },
  h("div", null,
    h("p", { class: "condition" }, sign(ensemble.condition, 18), names[ensemble.condition]),
    h("h1", null, ensemble.summary.split(/(?<=\.) /).map(sentence => [h("span", null, sentence), " "])),
    findings(ensemble)),
  drawing(ensemble.servers));

const findings = ensemble => ensemble.findings.length > 0 && h("ol", { class: "findings", "aria-label": "Problems" },
  ensemble.findings.map(f => h("li", { key: f.what },
    sign(f.condition, 12),
    h("p", { class: "what" }, f.what),
    h("p", { class: "remedy" }, f.remedy))));

const columns = [
  ["epoch", "epoch", s => count(s.epoch)],
  ["last zxid", "zxid", s => s.zxid ?? "–"],
  ["behind", "lag", s => count(s.lag)],
  ["requests/s", "rate", s => s.serves ? count(load.rates[s.id]) : "–"],
  ["clients", "clients", s => count(s.connections)],
  ["waiting", "waiting", s => count(s.outstanding)],
  ["watches", "watches", s => count(s.watches)],
  ["nodes", "nodes", s => count(s.nodes)],
  ["data", "size", s => s.dataCapacity ? `${size(s.dataSize)} of ${size(s.dataCapacity)}` : "–"],
  ["version", "version", s => s.version ?? "–"],
];

const servers = ensemble => h("section", { class: "part" },
  h("h2", null, "Servers"),
  h("table", { class: "servers" },
    h("thead", null, h("tr", null, h("th", { scope: "col" }, "server"), h("th", { scope: "col" }, "state"), columns.map(([name, kind]) => h("th", { scope: "col", class: `number ${kind}` }, name)))),
    h("tbody", null, ensemble.servers.map(s => h("tr", { key: s.id, class: s.serves ? s.state : "apart" },
      h("th", { scope: "row" }, h("span", { class: "id" }, s.id), h("span", { class: "host" }, `${s.host}${s.clientPort ? `:${s.clientPort}` : ""}`)),
      h("td", { class: "state" }, sign(conditionOf(s.state), 10), h("span", null, s.state, s.awayFor !== undefined && h("small", null, ` for ${duration(s.awayFor)}`), !s.votes && h("small", null, " no vote"))),
      columns.map(([name, kind, text]) => h("td", { class: `number ${kind}`, "data-name": name }, text(s))))))));
