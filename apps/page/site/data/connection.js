// Who the user is, and whether the page is up to date.
//
// The node's stream of events says when something has changed, and its pulse tells silence from death. The page never
// applies an event: it asks again for what it shows (query.js). So a stream that was away for a day just begins anew.
import { redraw } from '../lib/view.js';
import { address, change, read } from './api.js';
import { commands, loadCommands } from './commands.js';

const SILENCE_MS = 6000;     // three pulses
const LEADERLESS_MS = 3000;  // an election takes less
const GATHER_MS = 100;       // events that come so close together cause one redraw

export const live = {
  who: undefined,  // the answer of `whoami`; null: nobody has signed in; undefined: not known yet
  changes: 0,      // grows when an answer may have become another one
  leader: 0,
  node: 0,         // that serves the page
};

let stream = null;
let begunAt = 0;
let heardAt = 0;
let ledAt = 0;       // the last pulse with a leader
let lostAt = 0;      // the first of the pulses without one
let trustedUntil = Date.now() + SILENCE_MS;
let skewMs = 0;
let isGathering = false;

/** By the node's clock: the user's may be wrong. */
export const now = () => Date.now() + skewMs;

/** Null while the page is up to date. Otherwise why it is not, and when it last was (0: never). */
export function trouble() {
  const since = ledAt && ledAt + skewMs;
  if (Date.now() > trustedUntil) return { silent: true, title: 'This host does not answer', since };
  if (lostAt && heardAt - lostAt >= LEADERLESS_MS) return { silent: false, title: 'This host has no majority', since };
  return null;
}

export function changed() {
  live.changes++;
  if (isGathering) return;
  isGathering = true;
  setTimeout(() => {
    isGathering = false;
    redraw();
  }, GATHER_MS);
}

function hear() {
  heardAt = Date.now();
  trustedUntil = heardAt + SILENCE_MS;
}

function takePulse({ node, leader, time_ms }) {
  if (heardAt < begunAt || leader !== live.leader) changed();
  hear();
  Object.assign(live, { node, leader });
  skewMs = time_ms - heardAt;
  lostAt = leader ? 0 : lostAt || heardAt;
  if (leader) ledAt = heardAt;
}

function hangUp() {
  stream?.close();
  stream = null;
}

async function connect() {
  hangUp();
  const begun = begunAt = Date.now();
  try {
    live.who = await read('whoami', { stale: true });
    await loadCommands();
  } catch (failure) {
    if (failure.code === 'unauthenticated') signedOut();
  }
  redraw();
  if (!live.who || !commands.size || begun !== begunAt || document.hidden) return;
  stream = new EventSource(address('event follow'));
  stream.addEventListener('pulse', event => takePulse(JSON.parse(event.data)));
  stream.addEventListener('event', () => {
    hear();
    changed();
  });
  stream.onerror = hangUp;
}

/** Nothing that one user has seen stays in the page for the next. */
function signedOut() {
  if (live.who) location.reload();
  live.who = live.who ? undefined : null;  // nobody is to type into a page that is about to go
  commands.clear();
}

export async function signIn(token) {
  await change('login', { token });
  trustedUntil = Date.now() + SILENCE_MS;
  await connect();
}

export const signOut = () => change('logout', {}).then(signedOut);

function tick() {
  if (document.hidden || live.who === null) return;
  const quietMs = Date.now() - Math.max(heardAt, begunAt);
  if (quietMs > (stream || heardAt < begunAt ? SILENCE_MS : 1000)) connect();
  redraw();
}

export function begin() {
  setInterval(tick, 1000);
  // A browser has six connections to a host: a tab that nobody sees gives its own back.
  document.addEventListener('visibilitychange', () => {
    if (document.hidden) return hangUp();
    trustedUntil = Date.now() + 1000;
    return connect();
  });
  connect();
}
