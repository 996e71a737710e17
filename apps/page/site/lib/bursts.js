// Groups similar events that happen close together, so that a bulk operation takes one line in an event list.

/** The longest pause between two events of a burst. */
export const GAP_MS = 10000;
/** A burst is collapsed into one line if it affects at least this many objects. */
const MIN_OBJECTS = 5;

/** Returns one array of events for each line to show. Both the input and the result are ordered newest first. */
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
    if (burst.names.size < MIN_OBJECTS) return [[event]];
    return burst.events[0] === event ? [burst.events] : [];
  });
}
