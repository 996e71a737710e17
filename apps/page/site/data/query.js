// Answers that keep themselves fresh. A screen names what it needs each time it is drawn, and gets the last answer:
//
//     const { value, failure } = asked('vm show', { name });
//
// The question is asked again after a change in the cluster, and when the answer has grown old. What no screen names is
// not asked. After each answer there is a pause of some times as long as it took: a busy node is asked less often.
import { redraw } from '../lib/view.js';
import { read } from './api.js';
import { commands } from './commands.js';
import { live, trouble } from './connection.js';

const KEPT_MAX = 40;
const PAUSE_MIN_MS = 250;
const PAUSE_MAX_MS = 5000;
const RETRY_MS = 2000;
/** These say that there is no such thing for this user. After any other failure the last answer stays. */
const FINAL = ['not_found', 'permission_denied', 'invalid_argument', 'invalid_state', 'unsupported'];

/** The least recently used first. */
const kept = new Map();

/** `everyMs` is for what changes without an event. */
export function asked(command, values = {}, { everyMs = 30000, get = read } = {}) {
  const key = JSON.stringify([command, values]);
  const entry = kept.get(key) ?? { value: null, failure: null, busy: false, changes: -1, at: 0 };
  kept.delete(key);
  kept.set(key, entry);
  if (kept.size > KEPT_MAX) kept.delete(kept.keys().next().value);
  const isOld = entry.changes !== live.changes || Date.now() - entry.at > (isPassing(entry) ? RETRY_MS : everyMs);
  const problem = trouble();
  if (isOld && !entry.busy && !(problem && (problem.silent || entry.value))) {
    const stale = problem && commands.get(command)?.fields.some(field => field.name === 'stale');
    refresh(entry, () => get(command, stale ? { ...values, stale } : values));
  }
  return entry;
}

export const isPassing = ({ failure }) => failure !== null && !FINAL.includes(failure.code);

async function refresh(entry, get) {
  const begun = Date.now();
  Object.assign(entry, { busy: true, changes: live.changes });
  try {
    Object.assign(entry, { value: await get(), failure: null });
  } catch (failure) {
    entry.failure = failure;
    if (!isPassing(entry)) entry.value = null;
  }
  entry.at = Date.now();
  redraw();
  setTimeout(() => {
    entry.busy = false;
    if (entry.changes !== live.changes) redraw();
  }, Math.min(PAUSE_MAX_MS, PAUSE_MIN_MS + 3 * (entry.at - begun)));
}
