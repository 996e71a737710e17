// What has happened to many things at once is one line.

export const GAP_MS = 10000;
const MANY = 5;

/** Each line is a list of events. Events and lines have the newest first. */
export function bursts(events) {
  const open = new Map();
  const burstOf = new Map();
  for (const event of events) {
    const key = JSON.stringify([event.kind, event.who, event.error]);
    if (!open.has(key) || open.get(key).events.at(-1).time_ms - event.time_ms > GAP_MS) {
      open.set(key, { events: [], names: new Set() });
    }
    open.get(key).events.push(event);
    open.get(key).names.add(`${event.tenant}/${event.name}`);
    burstOf.set(event, open.get(key));
  }
  return events.flatMap(event => {
    const burst = burstOf.get(event);
    if (burst.names.size < MANY) return [[event]];
    return burst.events[0] === event ? [burst.events] : [];
  });
}
