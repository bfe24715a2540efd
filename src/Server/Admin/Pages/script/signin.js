// Signs the user in with a token, or with a name and password. Only this tab stores the credentials. They are sent in a header of each request, which other pages cannot do.

import { h, said } from "./dom.js";
import { authorization, isAdministrator, prove, userName } from "./server.js";

let isOpen = false;
let problem = "";

/** Explains why the controls for an action are missing; nothing for the administrator. */
export const hint = action => !isAdministrator() && h("p", { class: "soft more hint" },
  userName() === null ? `Sign in as the administrator to ${action}.` : [
    `Only the administrator may ${action}. You are signed in as `, said(userName()),
    ", whose password the servers can check only against the ACL of each node."]);

/** Renders the control in the header of the page. */
export function render(changed) {
  const close = () => {
    isOpen = false;
    problem = "";
    changed();
  };
  if (authorization()) {
    return h("span", { class: "who", key: "who" },
       h("span", { class: "as" }, isAdministrator() ? "administrator" : said(userName()), " "),
       h("button", { class: "plain", onclick: () => { prove(null); close(); } }, "Sign out"));
  }
  const submit = async event => {
    event.preventDefault();
    const text = event.target.elements.proof.value.trim();
    problem = text && await prove(`Bearer ${text}`);
    if (problem && text.includes(":")) {
      problem = await prove(`digest ${text}`);
    }
    if (problem) {
      changed();
    } else {
      close();
    }
  };
  return h("span", { class: "who", key: "who" },
    h("button", { class: "plain", "aria-expanded": String(isOpen), onclick: () => { isOpen = !isOpen; changed(); document.querySelector(".signin input")?.focus(); } }, "Sign in"),
    isOpen && h("form", { class: "signin", onsubmit: submit, onkeydown: event => { if (event.key === "Escape") { close(); } } },
      h("label", null, "Token, or user:password",
        h("input", { name: "proof", type: "password", required: true, autocomplete: "off" })),
      h("button", null, "Sign in"),
      problem && h("p", { role: "alert" }, problem)));
}
