// A VM's screen. Who may type gets it live: noVNC, loaded when the first one is shown, at one end of a WebSocket. Who
// may only look gets a picture every few seconds. A tab that is hidden asks for neither.
import { address } from '../data/api.js';
import { reference, withHostNames } from '../data/cluster.js';
import { operates } from '../data/permissions.js';
import { capital } from '../lib/format.js';
import { h, redraw } from '../lib/view.js';
import { card } from './widgets.js';

const RETRY_MAX_MS = 10000;
const PICTURE_EVERY_MS = 2000;
const NO_ANSWER = 'Not connected. Trying again…';

let isLarge = false;
let note = '';
/** noVNC's connection, while it is up. */
let viewer = null;

function say(text) {
  note = text && capital(withHostNames(text));
  redraw();
}

/** `other` leads to the VM's console. */
export function displayCard(vm, other) {
  const isLive = operates(vm.tenant);
  const usual = isLive ? h('span.keys', h('kbd', 'Ctrl ]'), ' leaves it') : 'A picture every 2 s';
  const shown = card('Screen', [
    h('small.cut', { role: 'status' }, note || usual),
    isLive && h('button.plain.small', { key: 'keys', disabled: !viewer, onclick: pressThreeKeys }, 'Ctrl-Alt-Del'),
    other,
    h('button.plain.small', { key: 'size', onclick: () => { isLarge = !isLarge; } }, isLarge ? 'Smaller' : 'Larger'),
  ], h('div.screen', h('div', { key: `${vm.id} ${isLive}`, mount: element => attach(element, vm, isLive) })));
  return h('div.console.display', { key: 'display', class: isLarge && 'large' }, shown);
}

export const focusDisplay = () => viewer?.focus();

function pressThreeKeys() {
  viewer?.sendCtrlAltDel();
  viewer?.focus();
}

function attach(element, vm, isLive) {
  const left = new AbortController();
  let shown = new AbortController();
  isLarge = false;
  note = '';
  const follow = () => {
    shown.abort();
    shown = new AbortController();
    if (!document.hidden) (isLive ? showLive : showPictures)(element, vm, shown.signal);
  };
  document.addEventListener('visibilitychange', follow, { signal: left.signal });
  // Before noVNC, which takes every key.
  element.addEventListener('keydown', event => {
    if (!event.ctrlKey || event.key !== ']') return;
    event.stopPropagation();
    viewer?.sendKey(0xffe3, 'ControlLeft', false);
    viewer?.sendKey(0xffe4, 'ControlRight', false);
    element.closest('.card').querySelector('button:last-of-type').focus();
  }, { capture: true, signal: left.signal });
  follow();
  return () => {
    left.abort();
    shown.abort();
  };
}

const pause = ms => new Promise(resolve => { setTimeout(resolve, ms); });

/** A picture, or why there is none. */
async function fetchPicture(vm, signal) {
  try {
    const response = await fetch(address('vm screen', reference(vm)), { signal });
    if (response.ok) return { picture: await createImageBitmap(await response.blob()) };
    const { message, hint } = (await response.json()).error;
    return { why: hint ? `${message}: ${hint.replaceAll('`', '')}` : message };
  } catch {
    return { why: NO_ANSWER };
  }
}

async function showPictures(element, vm, left) {
  const canvas = element.appendChild(document.createElement('canvas'));
  canvas.className = 'picture';
  left.addEventListener('abort', () => canvas.remove());
  while (!left.aborted) {
    const { picture, why = '' } = await fetchPicture(vm, left);
    if (left.aborted) return;
    if (picture) {
      Object.assign(canvas, { width: picture.width, height: picture.height }).getContext('2d').drawImage(picture, 0, 0);
      picture.close();
    }
    canvas.classList.toggle('old', !picture);
    say(why);
    await pause(PICTURE_EVERY_MS);
  }
}

/** Connects again and again until `left`: a viewer ends when its VM restarts or moves. */
async function showLive(element, vm, left) {
  // @ts-ignore: the build makes this file
  const library = await import('../novnc.js').catch(() => say('The viewer could not be loaded. Load the page again.'));
  let hadFocus = false;
  for (let failures = 0; library && !left.aborted; failures++) {
    const end = await connect(library.RFB, element, vm, left, hadFocus);
    if (left.aborted) return;
    if (end.wasUp) ({ hadFocus } = end);
    if (end.wasUp) failures = 0;
    // A browser does not tell why a WebSocket was refused.
    const why = end.reason || (await fetchPicture(vm, left)).why || NO_ANSWER;
    if (!left.aborted) say(why);
    await pause(Math.min(RETRY_MAX_MS, 500 * 2 ** failures));
  }
}

/** Resolves when the connection has ended. */
function connect(RFB, element, vm, left, takesFocus) {
  const socket = new WebSocket(location.origin.replace(/^http/, 'ws') + address('vm screen', reference(vm)));
  let wasUp = false;
  const leave = () => own.disconnect();
  // Before noVNC hears of it, and takes its canvas away.
  const ended = new Promise(resolve => {
    socket.addEventListener('close', ({ reason }) => {
      left.removeEventListener('abort', leave);
      if (viewer === own) viewer = null;
      resolve({ reason, wasUp, hadFocus: element.contains(document.activeElement) });
    });
  });
  const own = Object.assign(new RFB(element, socket), { scaleViewport: true, background: 'none' });
  own.addEventListener('connect', () => {
    wasUp = true;
    viewer = own;
    if (takesFocus && document.activeElement === document.body) own.focus();
    say('');
  });
  left.addEventListener('abort', leave);
  return ended;
}
