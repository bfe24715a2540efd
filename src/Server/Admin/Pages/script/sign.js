// Each condition has its own shape, so that the user need not distinguish colours.

import { h } from "./dom.js";

const shapes = {
  well: ["circle", { cx: 8, cy: 8, r: 6 }],
  passing: ["path", { d: "M8 2a6 6 0 1 0 6 6", fill: "none", "stroke-width": 3 }],
  weakened: ["path", { d: "M8 1.5L15 14H1z" }],
  down: ["path", { d: "M2 2H14V14H2z" }],
  aborted: ["path", { d: "M2 2L14 14M14 2L2 14", fill: "none", "stroke-width": 3.5 }],
};

/** The symbol of a condition, which is shown next to its name. */
export const sign = (condition, size = 16) => {
  const [name, shape] = shapes[condition] ?? shapes.passing;
  return h("svg", { class: `sign ${condition}`, viewBox: "0 0 16 16", width: size, height: size, "aria-hidden": "true" }, h(name, shape));
};

const conditions = {
  leading: "well", following: "well", observing: "well", witness: "well",
  looking: "passing", "catching up": "passing", loading: "passing", damaged: "weakened", down: "down",
};

// The JSON keeps its own words for these states, because programs may compare them.
const names = { away: "down", silent: "down", electing: "looking" };

/** The ensemble, with the names of states that gk and the demo use too (ServerStateName.cs). */
export const withStateNames = ensemble =>
  ({ ...ensemble, servers: ensemble.servers.map(s => ({ ...s, state: names[s.state] ?? s.state })) });

/** The condition for a server's state. */
export const conditionOf = state => conditions[state] ?? "passing";
