// Requests to the server that serves this page.

const timeLimit = 4000;
const kept = "grainkeeper-authorization";
const keptRights = "grainkeeper-administrator";

/** The credentials of this tab; null if there are none. */
export const authorization = () => sessionStorage.getItem(kept);

/** Whether the credentials are those of the administrator, who may make changes. */
export const isAdministrator = () => sessionStorage.getItem(keptRights) === "yes";

/** The name of a user who is signed in with a password, and is not the administrator; otherwise null. */
export const userName = () => authorization() && !isAdministrator() ? authorization().slice(7).split(":")[0] : null;

// Header values consist of bytes, so the text is encoded in UTF-8.
// Authorization remains free for a proxy.
const headersOf = text =>
  text ? { "X-GrainKeeper-Authorization": String.fromCharCode(...new TextEncoder().encode(text)) } : {};

/** The headers of every request. */
export const headers = () => headersOf(authorization());

/** Verifies new credentials and uses them from now on. Returns the reason of a refusal, or null. */
export async function prove(text) {
  if (text) {
    try {
      const who = await ask("/api/who", { headers: headersOf(text) });
      sessionStorage.setItem(keptRights, who.isAdministrator ? "yes" : "no");
    } catch (error) {
      return error.message;
    }
    sessionStorage.setItem(kept, text);
  } else {
    sessionStorage.removeItem(kept);
    sessionStorage.removeItem(keptRights);
  }
  return null;
}

/** Requests data from a path below the page's own folder. Rejects with an Error whose "status" is the HTTP status, or undefined without a response. */
export async function ask(path, options = {}) {
  const limit = AbortSignal.timeout(options.timeLimit ?? timeLimit);
  const response = await fetch(`.${path}`, { cache: "no-store", headers: headers(), ...options, signal: options.signal ? AbortSignal.any([limit, options.signal]) : limit });
  if (!response.ok) {
    const error = new Error((await response.text()).trim() || response.statusText);
    error.status = response.status;
    throw error;
  }
  return response.json();
}

/** Changes something. Rejects like ask. Other pages cannot send such a request: it needs credentials that only this tab has, and a content type that forms cannot send. */
export const change = (path, parameters, data = new Uint8Array()) =>
  ask(`${path}?${new URLSearchParams(parameters)}`, { method: "POST", headers: { ...headers(), "Content-Type": "application/octet-stream" }, body: data, timeLimit: 15_000 });

/** Whether a failed change may still have been made. A proxy reports a lost response as 502 or 504. */
export const isUncertain = problem => !problem.status || problem.status === 502 || problem.status === 504;

/** Why a change has failed, or that its result is unknown. */
export const reasonOf = (problem, possibly = "The change may have been made") => isUncertain(problem)
  ? `${possibly}: no response has arrived. Check that before you try again.` : problem.message;

/** Calls a function periodically while the page is visible, and at once when it becomes visible again. Calls do not overlap. Returns a function that stops this. */
export function every(milliseconds, look) {
  let timer;
  let ended = false;
  let under = false;
  const run = async () => {
    clearTimeout(timer);
    if (under || document.hidden || ended) {
      return;
    }
    under = true;
    try {
      await look();
    } finally {
      under = false;
      if (!ended) {
        timer = setTimeout(run, milliseconds);
      }
    }
  };
  document.addEventListener("visibilitychange", run);
  run();
  return () => {
    ended = true;
    clearTimeout(timer);
    document.removeEventListener("visibilitychange", run);
  };
}
