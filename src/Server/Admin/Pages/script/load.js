// The client load of the last ten minutes. The servers keep it, so that a new page can show it at once.

import { ask, every } from "./server.js";

const span = 600_000;
const step = 2000;
// Recent points are requested again, because a slow server may have responded too late.
const overlap = 4 * step;

const sum = point => point ? point.reads + point.updates : 0;

/** The points of the last ten minutes, the present rate of each server, and the time that the user has selected; null for now. */
export const load = { points: [], rates: {}, lookedAt: null };

/** Updates the load while the page is open. Returns a function that stops this. */
export function follow(draw) {
  return every(step, async () => {
    const last = load.points.at(-1)?.at;
    try {
      const { points, rates } = await ask(last ? `/api/load?after=${last - overlap}` : "/api/load");
      const first = points[0]?.at ?? Infinity;
      const end = points.at(-1)?.at ?? last;
      // A server loses its samples when it stops, so a point may now be less complete than before. In that case the earlier point is kept.
      const seen = new Map(load.points.map(p => [p.at, p]));
      const fuller = points.map(p => sum(seen.get(p.at)) > sum(p) ? seen.get(p.at) : p);
      Object.assign(load, { points: [...load.points.filter(p => p.at < first && p.at > end - span), ...fuller], rates });
      draw();
    } catch {
      // The header of the page reports that the server does not respond.
    }
  });
}
