// Sequence charts in the style of the laboratory: a column for each party, arrows for messages, boxes for states, ■ for forced log writes, ◆ for decisions. Rows are in the order of events, with the time on the left.

import { h } from "./dom.js";

const line = 14;

// The approximate width of a text, relative to its font size. It assumes a wide font, so that other fonts fit as well.
const letter = c => c >= "\u2e80" ? 1 : "iljtfr.,:' ".includes(c) ? 0.38 : "mw".includes(c) ? 0.85 : c >= "0" && c <= "9" ? 0.63 : c >= "A" && c <= "Z" ? 0.7 : 0.6;
const widthOf = (text, size) => [...text].reduce((sum, c) => sum + letter(c), 0) * size;

// A short but unambiguous name of a party, for narrow columns.
const short = name => name.replace(/^coordinator$/, "coord").replace(/^acceptor /, "acc ").replace(/^(tree|grain|postgres)\./, "");

function cut(text, width, size) {
  while (text.length > 2 && widthOf(text, size) > width) {
    text = text.replace(/…?$/, "").slice(0, -1) + "…";
  }
  return text;
}

function broken(text, width, size, most) {
  const lines = [""];
  for (const word of text.split(" ")) {
    const longer = lines.at(-1) ? `${lines.at(-1)} ${word}` : word;
    if (lines.at(-1) && widthOf(longer, size) > width) {
      lines.push(word);
    } else {
      lines[lines.length - 1] = longer;
    }
  }
  if (lines.length > most) {
    lines.splice(most);
    lines[most - 1] += " …";
  }
  return lines.map(l => cut(l, width, size));
}

/** Adds an action of a party to the rows. It is merged into the last row if that has the same action at about the same time. */
export function noteIn(rows, { at, time, near }, { who, text, mark }) {
  const last = rows.at(-1);
  if (last?.text === text && time - last.time <= near && !last.who.includes(who)) {
    last.who.push(who);
  } else {
    rows.push({ at, time, who: [who], text, mark });
  }
}

/** Adds a state to the rows. It is merged into the last row if that row has only states of other parties, and their times differ by at most near. */
export function enter(rows, { at, time, near }, state) {
  const last = rows.at(-1);
  if (last?.states && time - last.time <= near && !last.states.some(s => s.who === state.who)) {
    last.states.push(state);
  } else {
    rows.push({ at, time, states: [state] });
  }
}

/**
 * Draws a chart.
 * cast: [{ name, role, grain }]; rows, in order:
 * { at, from, legs: [{ to, fate, lost, unconfirmed }], label, family }: a message to one or more parties;
 * { at, who: [], text, mark }: an action of some parties, where mark is log, decision, alarm or plain;
 * { at, states: [{ who, state, detail, mood }] }: new states of parties, where mood is leading, good, busy, bad or calm; { gap }: the description of an omission.
 */
export function chart(cast, rows, width) {
  const narrow = width < 600;
  const left = narrow ? 44 : 66;
  const column = Math.min(280, (width - left - 2) / cast.length);
  const whole = left + column * cast.length + 2;
  const size = narrow ? 10.5 : 12;
  const places = new Map(cast.map((c, i) => [c.name, left + column * (i + 0.5)]));
  const parts = [];
  let y = 6;
  let told = "";

  const plate = (text, style, middle, baseline) => {
    const wide = widthOf(text, size);
    const x = Math.min(Math.max(middle, left + wide / 2), Math.max(left + wide / 2, whole - wide / 2 - 2));
    parts.push(h("rect", { class: "plate", x: x - wide / 2 - 2, y: baseline - size + 1, width: wide + 4, height: size + 3 }), h("text", { class: style, x, y: baseline, "text-anchor": "middle", "font-size": size }, text));
  };

  const message = row => {
    const from = places.get(row.from);
    const legs = row.legs.filter(l => places.has(l.to)).sort((a, b) => Math.abs(places.get(b.to) - from) - Math.abs(places.get(a.to) - from));
    if (from === undefined || legs.length === 0) {
      return;
    }
    for (const text of broken(row.label, whole - left - 8, size, 3)) {
      plate(text, `label f-${row.family}`, (from + places.get(legs[0].to)) / 2, y + 12);
      y += line;
    }
    const top = y + 5;
    for (const leg of legs) {
      const to = places.get(leg.to);
      const side = Math.sign(to - from);
      const [x, end] = leg.lost ? [from + (to - from) * 0.8, top + 5.6] : [to, top + 7];
      parts.push(h("g", { class: leg.unconfirmed && "unconfirmed" },
        h("title", null, `${row.from} → ${leg.to}: ${row.label}${leg.fate ? ` (${leg.fate})` : ""}`),
        h("line", { class: leg.lost ? "arrow lost" : `arrow f-${row.family}`, x1: from, y1: top, x2: x - side * 2, y2: end }),
        leg.lost ? h("path", { class: "cross", d: `M${x - 4} ${end - 4}l8 8m0 -8l-8 8` }) : h("path", { class: `head f-${row.family}`, d: `M${x - side} ${end}l${-side * 8} -4.5l0 8z` })));
    }
    parts.push(h("circle", { class: `tail f-${row.family}`, cx: from, cy: top, r: 2.2 }));
    y += 21;
  };

  const note = row => {
    const marked = row.who.map(w => places.get(w)).filter(x => x !== undefined);
    if (marked.length === 0) {
      return;
    }
    const at = y + 8;
    const style = `mark n-${row.mark}`;
    parts.push(marked.map(x => row.mark === "log" ? h("path", { class: style, d: `M${x - 5} ${at - 5}h10v10h-10z` })
      : row.mark === "decision" || row.mark === "alarm" ? h("path", { class: style, d: `M${x} ${at - 7}l7 7l-7 7l-7 -7z` })
        : h("circle", { class: style, cx: x, cy: at, r: 3.5 })));
    const [first, last] = [Math.min(...marked), Math.max(...marked)];
    const right = whole - last >= first - left;
    for (const text of broken(row.text, (right ? whole - last - 14 : first - left - 14) * 0.94, size, 4)) {
      const wide = widthOf(text, size);
      parts.push(h("rect", { class: "plate", x: right ? last + 8 : first - wide - 12, y: y + 1, width: wide + 4, height: line }),
        h("text", { class: `note n-${row.mark}`, x: right ? last + 10 : first - 10, y: y + 12, "text-anchor": right ? "start" : "end", "font-size": size }, text));
      y += line;
    }
    y += 6;
  };

  const states = row => {
    const small = size - (narrow ? 2.2 : 1.8);
    const wide = column - (narrow ? 4 : 16);
    const boxes = row.states.filter(s => places.has(s.who)).map(s => ({ ...s, lines: s.detail ? broken(s.detail, wide - 6, small, 3) : [] }));
    for (const { who, state, mood, lines } of boxes) {
      const x = places.get(who);
      const large = Math.min(size - 1, (size - 1) * (wide - 6) / Math.max(1, widthOf(state, size - 1)));
      parts.push(h("g", null, h("title", null, `${who}: ${state} ${lines.join(" ")}`),
        h("rect", { class: `state m-${mood}`, x: x - wide / 2, y: y + 2, width: wide, height: 18 + lines.length * (small + 2.5), rx: 4 }),
        h("text", { class: "state-text", x, y: y + 14.5, "text-anchor": "middle", "font-size": large }, state),
        lines.map((l, i) => h("text", { class: "state-detail", x, y: y + 14 + (i + 1) * (small + 2.5), "text-anchor": "middle", "font-size": small }, l))));
    }
    y += 26 + Math.max(0, ...boxes.map(b => b.lines.length)) * (small + 2.5);
  };

  for (const row of rows) {
    if (row.gap) {
      parts.push(h("line", { class: "gap", x1: left, y1: y + 9, x2: whole - 2, y2: y + 9 }));
      plate(row.gap, "gap-text", (whole + left) / 2, y + 13);
      y += 24;
      continue;
    }
    if (row.at !== told) {
      parts.push(h("text", { class: "time", x: left - 8, y: y + 12, "text-anchor": "end", "font-size": narrow ? 8.5 : 10.5 }, row.at));
      told = row.at;
    }
    if (row.legs) {
      message(row);
    } else if (row.states) {
      states(row);
    } else {
      note(row);
    }
  }

  const high = narrow ? 44 : 53;
  const heads = cast.map(c => {
    const x = places.get(c.name);
    const large = narrow ? 10 : 13;
    const small = narrow ? 8 : 9.5;
    return h("g", null, h("title", null, `${c.name}, ${c.role}, ${c.grain}`),
      h("rect", { class: "name", x: x - column / 2 + 3, y: 3, width: column - 6, height: high - 6, rx: 3 }),
      h("text", { class: "name-text", x, y: narrow ? 15 : 18, "text-anchor": "middle", "font-size": large }, widthOf(c.name, large) > column - 10 ? cut(short(c.name), column - 10, large) : c.name),
      [c.grain, c.role].map((text, i) => h("text",
        { class: "role-text", x, y: narrow ? 26 + 10 * i : 31 + 12 * i, "text-anchor": "middle", "font-size": small },
        cut(text, column - 10, small))));
  });
  const lives = cast.map(c => h("line", { class: "life", x1: places.get(c.name), y1: 0, x2: places.get(c.name), y2: y + 8 }));
  const picture = (style, height, ...content) => h("svg", { class: style, viewBox: `0 0 ${whole} ${height}`, width: whole, height, "aria-hidden": "true" }, content);
  return h("div", { class: "sequence" }, picture("chart names", high, heads), picture("chart", y + 8, lives, parts));
}
