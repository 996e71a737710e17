// A cache of API responses that refreshes itself. On every redraw, a screen queries the data it needs and gets the most
// recent response:
//
//     const { value, failure } = cachedQuery('vm show', { name });
//
// The request is repeated when the cluster has changed or the response has become too old, but only while a screen
// still queries it. The pause after each response grows with the response time, so a busy node gets fewer requests.
import { redraw } from '../lib/view.js';
import { read, readAll } from './api.js';
import { commands } from './commands.js';
import { connection, outage, readWho, signedOut } from './connection.js';

const CACHE_MAX_ENTRIES = 40;
const PAUSE_MIN_MS = 250;
const PAUSE_MAX_MS = 5000;
const RETRY_MS = 2000;
const ROLES_POLL_MS = 3000;
/** These errors clear the cached response. After other errors, the response is kept and the request is retried. */
const PERMANENT_ERRORS = ['not_found', 'permission_denied', 'invalid_argument', 'invalid_state', 'unsupported'];

/** Ordered from the least recently used entry to the most recently used. */
const cache = new Map();

/**
 * Returns the cache entry, and refreshes it if necessary. `everyMs` polls for data that changes without an event.
 * An `isCostly` query is repeated after the user's own commands, but not after other changes. An `isLocal` query
 * is also repeated while the node has no majority. A new `version` ignores earlier responses. A list is read whole,
 * unless `values` limit it.
 */
export function cachedQuery(command, values = {}, options = {}) {
  const isWindow = 'limit' in values || 'n' in values;
  const { everyMs = 30000, isCostly = false, isLocal = false, get = isWindow ? read : readAll } = options;
  const key = JSON.stringify([command, values, options.version]);
  const entry = cache.get(key) ?? { value: null, failure: null, busy: false, changes: -1, commands: -1, at: 0 };
  cache.delete(key);
  cache.set(key, entry);
  if (cache.size > CACHE_MAX_ENTRIES) cache.delete(cache.keys().next().value);
  const maxAgeMs = hasTransientError(entry) && !isCostly ? RETRY_MS : everyMs;
  const hasChanged = isCostly ? entry.commands !== connection.commands : entry.changes !== connection.changes;
  const needsRefresh = hasChanged || Date.now() - entry.at > maxAgeMs;
  const problem = outage();
  if (needsRefresh && !entry.busy && !(problem && (problem.silent || (entry.value && !isLocal)))) {
    const stale = problem && commands.get(command)?.fields.some(field => field.name === 'stale');
    refresh(entry, () => get(command, stale ? { ...values, stale } : values));
  }
  return entry;
}

/** Keeps `connection.who` current. It is polled, because a user may not see the event that changes their role. */
export function followRoles() {
  cachedQuery('whoami', {}, { everyMs: ROLES_POLL_MS, isCostly: true, get: readWho });
}

export const hasTransientError = ({ failure }) => failure !== null && !PERMANENT_ERRORS.includes(failure.code);

async function refresh(entry, get) {
  const startedAt = Date.now();
  Object.assign(entry, { busy: true, changes: connection.changes, commands: connection.commands });
  try {
    Object.assign(entry, { value: await get(), failure: null });
  } catch (failure) {
    if (failure.code === 'unauthenticated' && connection.who) signedOut();
    entry.failure = failure;
    if (!hasTransientError(entry)) entry.value = null;
  }
  entry.at = Date.now();
  redraw();
  setTimeout(() => {
    entry.busy = false;
    if (entry.changes !== connection.changes) redraw();
  }, Math.min(PAUSE_MAX_MS, PAUSE_MIN_MS + 3 * (entry.at - startedAt)));
}
