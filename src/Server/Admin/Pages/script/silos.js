// The grains of each silo, with their roles. They are pinned to it, and their roles follow from those of its replicas.

import { h, said } from "./dom.js";
import { count } from "./format.js";
import { ask, every } from "./server.js";
import { conditionOf, sign } from "./sign.js";

const shown = 3;
let trees = [];

/** Keeps the roles in the trees other than root up to date. Returns a function that stops this. */
export const followTrees = draw => every(2000, async () => {
  trees = await ask("/api/trees").then(answer => answer.trees.filter(t => t.name !== "root"), () => trees);
  draw();
});

export const silos = ensemble => h("section", { class: "part" },
  h("h2", null, "Silos and their grains"),
  h("ul", { class: "silos" }, ensemble.servers.map(s => h("li", { key: s.id },
    h("h3", null, sign(conditionOf(s.state), 10), ` silo of server ${s.id}`),
    s.state === "down" ? h("p", { class: "soft" }, "It is down.") : grainsOf(s)))));

const role = (name, of, style) => of.length > 0 && h("dd", { class: style }, `${name} `,
  of.slice(0, shown).map((tree, i) => [i > 0 && ", ", said(tree.name)]),
  of.length > shown && ` and ${count(of.length - shown)} more`);

const grain = (name, ...roles) =>
  h("div", null, h("dt", null, name), roles.some(Boolean) ? roles : h("dd", null, "idle"));

function grainsOf({ id, state, serves, votes }) {
  const root = { name: "root", leader: state === "leading" && id, serving: serves || state === "witness" ? [id] : [] };
  const all = [root, ...trees];
  const served = all.filter(t => t.serving.includes(id));
  const waiting = all.filter(t => !t.serving.includes(id));
  const led = served.filter(t => t.leader === id);
  const followed = served.filter(t => t.leader !== id);
  const stateIn = tree => tree === root ? state
    : tree.damaged.includes(id) ? "damaged"
      : !tree.leader || state === "looking" ? "looking" : "catching up";
  return h("dl", null,
    grain("FastLeaderElectionGrain",
      role("leading", led, "leads"), role(votes ? "following" : "observing", followed),
      ...["looking", "catching up", "loading", "damaged"]
        .map(name => role(`${name} in`, waiting.filter(t => stateIn(t) === name)))),
    grain("ZNodeTreeGrain",
      role("proposes for", led, "leads"), role(state === "witness" ? "logs" : "replicates", followed),
      role("does not serve", waiting)),
    grain("TransactionGrain", role("runs commits for", led, "leads")),
    grain("AcceptorGrain", votes && h("dd", null, "stores Paxos Commit's votes")));
}
