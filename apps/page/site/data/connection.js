// Tracks the signed-in user and the connection to the node.
//
// The node's event stream signals changes, and its periodic `pulse` event distinguishes an idle cluster from a lost
// connection. The web UI never applies events to its data; it only repeats its queries (query.js). A stream can
// therefore simply be reopened after an interruption of any length.
import { redraw } from '../lib/view.js';
import { change, readLocally, streamUrl } from './api.js';
import { commands, loadCommands } from './commands.js';
import { setSessionKey, watchSessionKey } from './session.js';

const SILENCE_MS = 6000;     // three pulses
const LEADERLESS_MS = 3000;  // longer than a normal election

export const connection = {
  who: undefined,  // the result of `whoami`; null if signed out; undefined until the first response
  failure: null,   // why the last attempt to connect failed
  changes: 0,      // incremented whenever cached responses may be out of date
  commands: 0,     // incremented whenever the user has run a command
  leader: 0,
  node: 0,         // the node that serves the web UI
};

/** Without TLS, nobody signs in: the node serves only its owner. */
export const hasTls = () => location.protocol === 'https:';

let stream = null;
let connectStartedAt = 0;
let receivedAt = 0;
let leaderSeenAt = 0;  // the time of the last pulse that reported a leader
let leaderLostAt = 0;  // the time of the first pulse since then without a leader, or 0
let aliveUntil = Date.now() + SILENCE_MS;
let skewMs = 0;

/** Returns the current time by the node's clock, because the browser's clock may be wrong. */
export const now = () => Date.now() + skewMs;

/**
 * Returns null while the data is current. Otherwise returns the reason, and in `since` the time at which the data was
 * last current (0 if it never was).
 */
export function outage() {
  const since = leaderSeenAt && leaderSeenAt + skewMs;
  if (connection.who?.roles.length === 0) return null;  // such a user gets no stream
  if (Date.now() > aliveUntil) return { silent: true, title: 'This node is not responding', since };
  if (leaderLostAt && receivedAt - leaderLostAt >= LEADERLESS_MS) {
    return { silent: false, title: 'This node has no majority', since };
  }
  return null;
}

function invalidateQueries() {
  connection.changes++;
  redraw();
}

export function onCommandSent() {
  connection.commands++;
  invalidateQueries();
}

function markAlive() {
  receivedAt = Date.now();
  aliveUntil = receivedAt + SILENCE_MS;
}

function onPulse({ node, leader, time_ms }) {
  if (receivedAt < connectStartedAt || leader !== connection.leader) invalidateQueries();
  markAlive();
  Object.assign(connection, { node, leader });
  skewMs = time_ms - receivedAt;
  leaderLostAt = leader ? 0 : leaderLostAt || receivedAt;
  if (leader) leaderSeenAt = receivedAt;
}

function disconnect() {
  stream?.close();
  stream = null;
}

/** With other roles, the user sees other objects, so that even costly queries are repeated. */
export async function readWho() {
  const who = await readLocally('whoami');
  const hasChanged = connection.who && JSON.stringify(who.roles) !== JSON.stringify(connection.who.roles);
  connection.who = who;
  if (!hasChanged) return;
  aliveUntil = Date.now() + SILENCE_MS;
  connectStartedAt = 0;  // a user who had no role has no stream yet
  onCommandSent();
}

async function connect() {
  disconnect();
  const startedAt = connectStartedAt = Date.now();
  try {
    await readWho();
    await loadCommands();
  } catch (failure) {
    connection.failure = failure;
    if (failure.code === 'unauthenticated') signedOut();
  }
  redraw();
  if (!connection.who?.roles.length || !commands.size || startedAt !== connectStartedAt || document.hidden) return;
  stream = new EventSource(streamUrl('event follow', { coalesce: true }));
  stream.addEventListener('pulse', event => onPulse(JSON.parse(event.data)));
  stream.addEventListener('change', () => {
    markAlive();
    invalidateQueries();
  });
  stream.onerror = disconnect;
}

/** Reloads the page after a sign-out, so that the next user cannot see the previous user's data. */
export function signedOut() {
  if (connection.who) location.reload();
  connection.who = connection.who ? undefined : null;  // hide the sign-in form while the page reloads
  commands.clear();
}

export async function signIn(token) {
  await change('login', { token });
  aliveUntil = Date.now() + SILENCE_MS;
  await connect();
}

/** Without its key the session is worthless, so this browser is signed out even if the node does not answer. */
export async function signOut() {
  try {
    await change('logout', {});
  } finally {
    setSessionKey(null);
    signedOut();
  }
}

function tick() {
  if (document.hidden || connection.who === null) return;
  const quietMs = Date.now() - Math.max(receivedAt, connectStartedAt);
  if (quietMs > (stream || receivedAt < connectStartedAt ? SILENCE_MS : 1000)) connect();
  redraw();
}

export function startConnection() {
  setInterval(tick, 1000);
  watchSessionKey(() => location.reload());
  // Browsers allow only six connections per server, so a hidden tab closes its stream.
  document.addEventListener('visibilitychange', () => {
    if (document.hidden) return disconnect();
    aliveUntil = Date.now() + 1000;
    return connect();
  });
  connect();
}
