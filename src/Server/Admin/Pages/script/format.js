// Formats numbers and times.

const grouped = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });

/** An integer with separated thousands; a dash for null. */
export const count = value => value === null || value === undefined ? "–" : grouped.format(value).replaceAll(",", "\u202f");

/** A number with its noun. */
export const counted = (value, noun) => `${count(value)} ${noun}${value === 1 ? "" : "s"}`;

/** A number of bytes. */
export function size(bytes) {
  const unit = Math.min(Math.floor(Math.log2(Math.max(bytes, 1)) / 10), 4);
  const value = bytes / 1024 ** unit;
  return `${value.toFixed(unit > 0 && value < 10 ? 1 : 0)} ${["B", "KiB", "MiB", "GiB", "TiB"][unit]}`;
}

/** A duration. */
export function duration(milliseconds) {
  const seconds = Math.floor(milliseconds / 1000);
  if (seconds < 1) {
    return `${Math.round(milliseconds)} ms`;
  }
  if (seconds < 120) {
    return `${seconds} s`;
  }
  const minutes = Math.floor(seconds / 60);
  return minutes < 120 ? `${minutes} min` : minutes < 2880 ? `${Math.floor(minutes / 60)} h` : `${Math.floor(minutes / 1440)} days`;
}

/** The time of day, in this machine's time zone. */
export const clock = milliseconds => new Date(milliseconds).toLocaleTimeString("en-GB");

/** A date and time, in this machine's time zone; "today" for the present date. */
export const moment = milliseconds => {
  const day = new Date(milliseconds).toLocaleDateString("sv-SE");
  return milliseconds > 0 ? `${day === new Date().toLocaleDateString("sv-SE") ? "today" : day} ${clock(milliseconds)}` : "–";
};

/** A text that names the servers that do not respond. */
export const missing = servers => servers.length === 1 ? `Server ${servers[0]} does not respond` : `Servers ${servers.slice(0, -1).join(", ")} and ${servers.at(-1)} do not respond`;
