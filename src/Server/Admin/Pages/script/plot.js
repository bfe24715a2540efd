// Plots of the last minutes. All plots of a page share the selected time, so the user can see what happened at the same moment.

import { h } from "./dom.js";
import { clock } from "./format.js";

const high = 132;
const top = 14;
const bottom = 18;
const longest = 600_000;
const shortest = 120_000;

const niceTop = most => {
  const unit = 10 ** Math.floor(Math.log10(Math.max(most, 1)));
  return [1, 2, 4, 5, 10].map(f => f * unit).find(v => v >= most) ?? 10 * unit;
};

/** A linear scale from 0. */
export function even(values) {
  const most = niceTop(Math.max(4, ...values));
  return { at: value => value / most, ticks: [most / 2, most] };
}

/** A logarithmic scale, for times in ms. */
export function tenfold(values) {
  const least = Math.min(0.1, ...values.filter(v => v > 0));
  const [low, top] = [Math.floor(Math.log10(least)), Math.max(1, Math.ceil(Math.log10(Math.max(1, ...values)) - 0.001))];
  return { at: value => Math.max(0, (Math.log10(Math.max(value, 10 ** low)) - low) / (top - low)), ticks: Array.from({ length: top - low }, (_, i) => 10 ** (low + i + 1)) };
}

/**
 * Draws a plot.
 * points: [{ at }], the oldest first. areas: [{ color, low, high }], functions of a point, where a null low means 0. lines: [{ color, value }]. scale: even or tenfold, for all values. label: formats the value of a tick.
 * looked: the index of the selected point, or null; look(index) is called when the selection changes. said: the values of the selected point, for screen readers.
 */
export function plot({ name, points, areas, lines, scale, label, width, looked, look, said }) {
  const end = points.at(-1).at;
  const span = Math.min(longest, Math.max(shortest, end - points[0].at));
  const x = at => Math.round((1 - (end - at) / span) * (width - 1) * 10) / 10;
  const values = points.flatMap(p => [...lines.map(l => l.value(p)), ...areas.map(a => a.high(p))]).filter(v => v !== undefined && v !== null);
  const { at, ticks } = scale(values);
  const y = value => Math.round((top + (1 - at(value)) * (high - top - bottom)) * 10) / 10;
  const floor = high - bottom;
  const parts = ticks.map(tick => h("line", { class: "tick", x1: 0, x2: width, y1: y(tick), y2: y(tick) }));
  parts.push(...leaders(points, x, width, floor), ...minutes(end, span, x, width));
  for (const { color, low, high: upper } of areas) {
    parts.push(runs(points, upper).map(run => h("path", {
      class: `area ${color}`,
      d: `M${run.map(p => `${x(p.at)} ${y(upper(p))}`).join("L")}L${[...run].reverse().map(p => `${x(p.at)} ${low ? y(low(p)) : floor}`).join("L")}Z`,
    })));
  }
  for (const { color, value } of lines) {
    parts.push(runs(points, value).map(run => h("path", { class: `line ${color}`, d: `M${run.map(p => `${x(p.at)} ${y(value(p))}`).join("L")}${run.length === 1 ? "h1.5" : ""}` })));
  }
  parts.push(ticks.map(tick => h("text", { x: 0, y: y(tick) - 3 }, label(tick))), h("line", { class: "floor", x1: 0, x2: width, y1: floor, y2: floor }));
  const point = looked === null ? null : points[looked];
  if (point) {
    const beside = x(point.at) < width / 2;
    parts.push(h("line", { class: "looked", x1: x(point.at), x2: x(point.at), y1: top - 8, y2: floor }),
      lines.filter(l => (l.value(point) ?? null) !== null).map(l => h("circle", { class: `dot ${l.color}`, cx: x(point.at), cy: y(l.value(point)), r: 3 })),
      h("text", { class: "looked-text", x: x(point.at) + (beside ? 5 : -5), y: top - 1, "text-anchor": beside ? "start" : "end" }, clock(point.at)));
  }
  const pointed = event => {
    const box = event.currentTarget.getBoundingClientRect();
    const when = end - (1 - (event.clientX - box.left) / box.width) * span;
    const near = points.reduce((best, p, i) => Math.abs(p.at - when) < Math.abs(points[best].at - when) ? i : best, 0);
    look(near);
  };
  const keyed = event => {
    const from = looked ?? points.length - 1;
    const to = { ArrowLeft: from - 1, ArrowRight: from + 1, PageDown: from - 15, PageUp: from + 15, Home: 0, End: points.length - 1, Escape: null }[event.key];
    if (to !== undefined) {
      look(to === null ? null : Math.min(points.length - 1, Math.max(0, to)));
      event.preventDefault();
    }
  };
  return h("div", {
    class: "plot", tabindex: 0, role: "slider", "aria-label": `${name}: moment`, "aria-valuemin": 0, "aria-valuemax": points.length - 1, "aria-valuenow": looked ?? points.length - 1, "aria-valuetext": said,
    onpointermove: pointed, onpointerdown: pointed, onpointerleave: () => look(null), onkeydown: keyed, onblur: () => look(null),
  }, h("svg", { viewBox: `0 0 ${width} ${high}`, width, height: high, "aria-hidden": "true" }, parts));
}

// Groups consecutive points that have a value. The line is interrupted between the groups.
function runs(points, value) {
  const found = [];
  let before = null;
  for (const p of points) {
    if ((value(p) ?? null) === null) {
      continue;
    }
    if (before && p.at - before.at < 5000) {
      found.at(-1).push(p);
    } else {
      found.push([p]);
    }
    before = p;
  }
  return found;
}

// Marks the times without a leader, and the new leaders: they explain most anomalies in a plot.
function leaders(points, x, width, floor) {
  const parts = [];
  let before = null;
  let lost = null;
  let free = -Infinity;
  for (const p of points) {
    const leader = p.leader ?? null;
    if (leader === null) {
      lost ??= p.at - 2000;
    } else {
      if (lost !== null && before !== null) {
        parts.push(h("rect", { class: "leaderless", x: x(lost), y: top, width: Math.max(2, x(p.at - 2000) - x(lost)), height: floor - top }));
      }
      if (before !== null && before !== leader && x(p.at) > free) {
        const end = x(p.at) > width - 60;
        parts.push(h("line", { class: "change", x1: x(p.at - 2000), x2: x(p.at - 2000), y1: top, y2: floor }),
          h("text", { class: "change-text", x: x(p.at - 2000) + (end ? -4 : 4), y: top + 9, "text-anchor": end ? "end" : "start" }, `${leader} leads`));
        free = x(p.at) + 50;
      }
      [before, lost] = [leader, null];
    }
  }
  if (lost !== null && before !== null) {
    parts.push(h("rect", { class: "leaderless", x: x(lost), y: top, width: Math.max(2, width - x(lost)), height: floor - top }));
  }
  return parts;
}

function minutes(end, span, x, width) {
  const every = Math.ceil(span / 60_000 / (width < 300 ? 3 : 5)) * 60_000;
  const parts = [];
  for (let at = Math.floor(end / every) * every; at > end - span; at -= every) {
    if (x(at) > 14 && x(at) < width - 14) {
      parts.push(h("text", { class: "minute", x: x(at), y: high - 4, "text-anchor": "middle" }, clock(at).slice(0, 5)));
    }
  }
  return parts;
}
