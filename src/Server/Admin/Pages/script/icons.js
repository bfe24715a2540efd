// Icons of the pages, for the navigation bar at the bottom of a phone's screen.

import { h } from "./dom.js";

const drawn = {
  "": "M10 3.5a2 2 0 1 0 .01 0M4 12.500a2 2 0 1 0 .01 0M16 12.500a2 2 0 1 0 .01 0M8.900 7.300l-3.600 5.300M11.100 7.300l3.600 5.300M6.200 14.500h7.600",
  trees: "M7.500 2.500h5v4h-5zM2.500 13.500h5v4h-5zM12.500 13.500h5v4h-5zM10 6.500v3.500M5 13.500v-3.500h10v3.500",
  nodes: "M3 4.500h14M6.500 10h10.500M6.500 15.500h10.500M3 4.500v11M3 10h1.500M3 15.500h1.500",
  locks: "M4.500 9h11v8h-11zM7 9v-3a3 3 0 0 1 6 0v3",
  top: "M3 4.500h14M3 10h9M3 15.500h4",
  sessions: "M7 6.500h-1a3.500 3.500 0 0 0 0 7h2.500a3.500 3.500 0 0 0 3.400-2.700M13 13.500h1a3.500 3.500 0 0 0 0-7h-2.500a3.500 3.500 0 0 0-3.400 2.700",
  transactions: "M3 10.500l4.500 4.500 9.500-10",
  messages: "M4 3v14M16 3v14M4.500 7h10M12 4.500l3 2.500-3 2.500M15.500 13h-10M8 10.500l-3 2.500 3 2.500",
};

/** The icon of a page. */
export const icon = page => h("svg", { class: "icon", viewBox: "0 0 20 20", width: 20, height: 20, "aria-hidden": "true" }, h("path", { d: drawn[page] }));
