// The common parts of the pages that show the reports of gk locks, top, du and sessions.

import { h, said } from "./dom.js";
import { missing } from "./format.js";
import { ask, every } from "./server.js";

/** The address of a page. */
export const link = (page, tree, more = {}) =>
  `#/${page}?${new URLSearchParams({ ...(tree !== "root" && { tree }), ...more })}`;

// The names of all trees, and how many of them a page shows without a click.
let trees = [];
const mostTrees = 8;

/** Keeps state.report up to date with the page's parameters. Returns a function that stops this. */
export function follow(state, route, parameters, draw) {
  let ended = false;
  const query = Object.fromEntries(parameters);
  Object.assign(state, { tree: query.tree ?? "root", query, report: null, problem: null });
  const stop = every(3000, async () => {
    const result = await ask(`${route}?${parameters}`, { timeLimit: 30_000 }).then(
      report => ({ report, problem: null }),
      problem => problem.status && { report: null, problem: problem.message, isMissing: problem.status === 404 });
    if (!ended) {
      Object.assign(state, result);
      draw();
    }
  });
  const stopTrees = every(3000, async () => {
    trees = await ask("/api/trees").then(answer => answer.trees.map(t => t.name), () => trees);
    draw();
  });
  return () => {
    ended = true;
    stop();
    stopTrees();
  };
}

/** Why a report is missing or incomplete. Its first warnings are those about the silent servers. */
export const problems = ({ report, problem, isMissing, tree }) => [
  problem && [problem, isMissing && trees.length > 1
    && [" This page shows only the tree ", said(tree), ": choose another one above."]],
  report?.silent.length > 0 && `${missing(report.silent)} to this query, so details of clients may be missing.`,
  ...(report?.warnings.slice(report.silent.length).map(text => `${text[0].toUpperCase()}${text.slice(1)}.`) ?? []),
].filter(Boolean).map(text => h("p", { class: "problem" }, text));

/** The heading of a page, with its tree, and links to the same query in the others. */
export function head(page, { tree, query }, title, ...rest) {
  const same = Object.fromEntries(Object.entries(query).filter(([name]) => name !== "tree"));
  const choice = h("nav", { class: "choice", "aria-label": "Tree" }, "Tree", [...new Set([...trees, tree])].map(name =>
    h("a", { key: name, href: link(page, name, same), "aria-current": name === tree && "true" }, said(name))));
  return h("header", { class: "head" }, h("h1", null, title), rest, h("div", { class: "tree" },
    trees.length > mostTrees ? h("details", null, h("summary", null, "Tree ", said(tree)), choice) : choice));
}

/** A form that sets one parameter of a page. */
export const search = (page, { tree, query }, name, label) => h("form", {
  role: "search",
  key: `${page} ${query[name]}`,
  onsubmit: event => {
    event.preventDefault();
    location.hash = link(page, tree, { [name]: event.target.elements.text.value.trim() });
  },
}, h("input", { name: "text", type: "search", value: query[name], placeholder: label, "aria-label": label }),
h("button", null, "Find"));

/** A table. A column has a name, a function for its cell, and optionally a class. */
export const table = (label, columns, rows) => h("table", { class: "report", "aria-label": label },
  h("thead", null, h("tr", null,
    columns.map(([name, , kind]) => h("th", { scope: "col", class: kind }, name)))),
  h("tbody", null, rows.map((row, i) => h("tr", null,
    columns.map(([name, cell, kind]) => h("td", { class: kind, "data-name": name }, cell(row, i)))))));

export const sessionLink = (tree, id) => h("a", { href: link("sessions", tree, { id }) }, h("code", null, id));

/** What a client states about itself. */
export function claimed(client) {
  const { application, host, processId } = client?.claimed ?? {};
  return application
    ? [h("b", null, said(application)), " ", host && h("small", null, said(host), processId && `, pid ${processId}`)]
    : h("span", { class: "soft" }, "no name");
}

/** What its server has verified. */
export const verified = client => client
  ? [said(client.identities.join(", ") || "anonymous"), " ", h("small", null, client.address ?? "through Orleans")]
  : h("span", { class: "soft" }, "unknown");

/** The columns for the client of a row. */
export const clientColumns = [["client (claimed)", r => claimed(r.client)], ["identity", r => verified(r.client)]];

/** Offers more rows. */
export const more = (page, { tree, query }, shown, total) => total > shown && h("p", { class: "more" },
  h("a", { href: link(page, tree, { ...query, most: Math.min(5 * shown, 10_000) }) }, "Show more"));
