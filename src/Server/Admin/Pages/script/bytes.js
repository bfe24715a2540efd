// Functions for node data, which can be arbitrary bytes.

/** Decodes base64. */
export const bytesOf = text => Uint8Array.from(atob(text), c => c.charCodeAt(0));

/** Whether bytes are readable text. If they are only a part of the data, the last character may be incomplete. */
export function looksLikeText(bytes, isPart = false) {
  try {
    const text = new TextDecoder("utf-8", { fatal: true }).decode(bytes, { stream: isPart });
    return !/[\u0000-\u0008\u000e-\u001f\u007f]/u.test(text);
  } catch {
    return false;
  }
}

/** Formats bytes like hexdump: offset, 16 bytes, and their ASCII characters. */
export function hexOf(bytes) {
  const lines = [];
  for (let at = 0; at < bytes.length; at += 16) {
    const part = [...bytes.subarray(at, at + 16)];
    const hex = part.map(b => b.toString(16).padStart(2, "0")).join(" ");
    lines.push(`${at.toString(16).padStart(6, "0")}  ${hex.padEnd(47)}  ${part.map(b => b >= 32 && b < 127 ? String.fromCharCode(b) : ".").join("")}`);
  }
  return lines.join("\n");
}

/** Saves a blob as a file. The file name contains only safe characters, regardless of the node's name. */
export function save(blob, name) {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(blob);
  link.download = name.replace(/[^A-Za-z0-9_-]+/g, "_").slice(0, 80) + ".data";
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 10_000);
}
