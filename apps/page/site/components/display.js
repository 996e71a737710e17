// A VM's graphical screen. Operators get a live VNC session over a WebSocket; the client library, noVNC, is loaded on
// first use. Viewers get a screenshot every few seconds. A hidden tab requests neither.
import { apiFetch, apiUrl, streamUrl } from '../data/api.js';
import { vmParams, withNodeNames } from '../data/cluster.js';
import { isOperator } from '../data/permissions.js';
import { capitalize } from '../lib/format.js';
import { typeText, untypable } from '../lib/keystrokes.js';
import { h, redraw } from '../lib/view.js';
import { card } from './widgets.js';

const RETRY_MAX_MS = 10000;
const SCREENSHOT_INTERVAL_MS = 2000;
const NOT_CONNECTED = 'Not connected. Retrying…';

let isLarge = false;
let note = '';
/** The text in the field for typing, or null while that is closed. */
let draft = null;
/** The noVNC connection while it is established, otherwise null. */
let viewer = null;

function setNote(text) {
  note = text && capitalize(withNodeNames(text));
  redraw();
}

/** `switchButton` switches to the VM's text console. */
export function displayCard(vm, switchButton) {
  const isLive = isOperator(vm.tenant);
  const hint = isLive ? h('span.key-hint', h('kbd', 'Ctrl ]'), ' releases the keyboard') : 'Updated every 2 s';
  const content = card('Screen', [
    h('small.truncate', { role: 'status' }, note || hint),
    isLive && h('button.plain.small', { key: 'keys', disabled: !viewer, onclick: sendCtrlAltDel }, 'Ctrl-Alt-Del'),
    isLive && h('button.plain.small',
      { key: 'type', 'aria-pressed': draft !== null, onclick: () => { draft = draft === null ? '' : null; } },
      'Type text'),
    switchButton,
    h('button.plain.small', { key: 'size', onclick: () => { isLarge = !isLarge; } }, isLarge ? 'Shrink' : 'Expand'),
  ], draft !== null && typingField(),
  h('div.screen', h('div', { key: `${vm.id} ${isLive}`, mount: element => attach(element, vm, isLive) })));
  return h('div.console.display', { key: 'display', class: isLarge && 'large' }, content);
}

/** A real text field takes pasted text, and opens a phone's keyboard. Closing it stops the typing. */
function typingField() {
  const session = viewer;
  const missing = untypable(draft);
  const type = text => typeText(session, text, () => viewer === session && draft !== null);
  const send = end => {
    type(draft + end);
    draft = '';
  };
  const button = (title, onclick) => h('button.small',
    { disabled: !session || missing.length > 0, onclick, onmousedown: event => event.preventDefault() }, title);
  return h('div.typing',
    h('textarea', {
      'aria-label': 'Text to type',
      rows: 2,
      autocomplete: 'off',
      autocapitalize: 'off',
      autocorrect: 'off',
      spellcheck: 'false',
      value: draft,
      mount: element => element.focus(),
      oninput: ({ target }) => { draft = target.value; },
    }),
    h('div.buttons', button('Type', () => send('')), button('Type and Enter', () => send('\n')),
      button('Tab', () => send('\t')), button('Backspace', () => type('\b')),
      h('small', { role: 'status' }, missing.length ? `A US keyboard has no key for ${missing.join(' ')}`
        : 'The guest must use the US keyboard layout.')));
}

export const focusDisplay = () => viewer?.focus();

function sendCtrlAltDel() {
  viewer?.sendCtrlAltDel();
  viewer?.focus();
}

function attach(element, vm, isLive) {
  const mounted = new AbortController();
  let session = new AbortController();
  isLarge = false;
  draft = null;
  note = '';
  const restartSession = () => {
    session.abort();
    session = new AbortController();
    if (!document.hidden) (isLive ? showLive : showScreenshots)(element, vm, session.signal);
  };
  document.addEventListener('visibilitychange', restartSession, { signal: mounted.signal });
  // Listen in the capture phase, because noVNC consumes every key.
  element.addEventListener('keydown', event => {
    if (!event.ctrlKey || event.key !== ']') return;
    event.stopPropagation();
    viewer?.sendKey(0xffe3, 'ControlLeft', false);
    viewer?.sendKey(0xffe4, 'ControlRight', false);
    element.closest('.card').querySelector('button:last-of-type').focus();
  }, { capture: true, signal: mounted.signal });
  restartSession();
  return () => {
    mounted.abort();
    session.abort();
  };
}

const sleep = ms => new Promise(resolve => { setTimeout(resolve, ms); });

/** Returns { screenshot }, or { reason } if the request failed. */
async function fetchScreenshot(vm, signal) {
  try {
    const response = await apiFetch(apiUrl('vm screen', vmParams(vm)), { signal });
    if (response.ok) return { screenshot: await createImageBitmap(await response.blob()) };
    const { message, hint } = (await response.json()).error;
    return { reason: hint ? `${message}: ${hint.replaceAll('`', '')}` : message };
  } catch {
    return { reason: NOT_CONNECTED };
  }
}

async function showScreenshots(element, vm, signal) {
  const canvas = element.appendChild(document.createElement('canvas'));
  canvas.className = 'screenshot';
  signal.addEventListener('abort', () => canvas.remove());
  while (!signal.aborted) {
    const { screenshot, reason = '' } = await fetchScreenshot(vm, signal);
    if (signal.aborted) return;
    if (screenshot) {
      const { width, height } = screenshot;
      Object.assign(canvas, { width, height }).getContext('2d').drawImage(screenshot, 0, 0);
      screenshot.close();
    }
    canvas.classList.toggle('outdated', !screenshot);
    setNote(reason);
    await sleep(SCREENSHOT_INTERVAL_MS);
  }
}

/** Reconnects until `signal` is aborted, because a VNC session ends whenever the VM restarts or migrates. */
async function showLive(element, vm, signal) {
  // @ts-ignore: this file is generated by the build
  const library = await import('../novnc.js').catch(() => setNote('The viewer could not be loaded. Reload the page.'));
  let hadFocus = false;
  for (let failures = 0; library && !signal.aborted; failures++) {
    const end = await connect(library.RFB, element, vm, signal, hadFocus);
    if (signal.aborted) return;
    if (end.wasConnected) ({ hadFocus } = end);
    if (end.wasConnected) failures = 0;
    // Browsers do not expose why a WebSocket was rejected, so request a screenshot to get the error message.
    const reason = end.reason || (await fetchScreenshot(vm, signal)).reason || NOT_CONNECTED;
    if (!signal.aborted) setNote(reason);
    await sleep(Math.min(RETRY_MAX_MS, 500 * 2 ** failures));
  }
}

/** Opens one VNC session. The promise resolves when the session has ended. */
function connect(RFB, element, vm, signal, takesFocus) {
  const socket = new WebSocket(location.origin.replace(/^http/, 'ws') + streamUrl('vm screen', vmParams(vm)));
  let wasConnected = false;
  const disconnect = () => rfb.disconnect();
  // Register this listener before noVNC's, because noVNC removes its canvas on close, and the focus is then lost.
  const ended = new Promise(resolve => {
    socket.addEventListener('close', ({ reason }) => {
      signal.removeEventListener('abort', disconnect);
      if (viewer === rfb) viewer = null;
      resolve({ reason, wasConnected, hadFocus: element.contains(document.activeElement) });
    });
  });
  const rfb = Object.assign(new RFB(element, socket), { scaleViewport: true, background: 'none' });
  rfb.addEventListener('connect', () => {
    wasConnected = true;
    viewer = rfb;
    if (takesFocus && document.activeElement === document.body) rfb.focus();
    setNote('');
  });
  signal.addEventListener('abort', disconnect);
  return ended;
}
