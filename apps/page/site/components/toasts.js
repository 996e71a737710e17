// Notifications about recent commands. A success disappears after a few seconds; errors and warnings stay until
// they are closed.
import { h, redraw } from '../lib/view.js';
import { icon } from './icons.js';

const SHOWN_MAX = 3;
const PERSISTENT_MAX = 20;
/** Exported so that tests can extend the duration on slow machines. */
export const toastSettings = { durationMs: 8000 };

let shown = [];

function remove(entry) {
  shown = shown.filter(other => other !== entry);
  redraw();
}

function removeUnlessInUse(entry) {
  if (document.querySelector('.toasts:is(:hover, :focus-within)')) setTimeout(removeUnlessInUse, 1000, entry);
  else remove(entry);
}

/** @param {(close: () => void) => any} content */
export function toast(content, { persistent = false } = {}) {
  const entry = { content, persistent };
  const all = [...shown, entry];
  const kept = [all.filter(one => !one.persistent).slice(-SHOWN_MAX),
    all.filter(one => one.persistent).slice(-PERSISTENT_MAX)].flat();
  shown = all.filter(one => kept.includes(one));
  if (!persistent) setTimeout(removeUnlessInUse, toastSettings.durationMs, entry);
  redraw();
}

export const toasts = () => h('div.toasts', { role: 'status' }, shown.map(entry => h('div.toast', { key: entry },
  entry.content(() => remove(entry)),
  h('button.plain.close', { 'aria-label': 'Close', onclick: () => remove(entry) }, icon('close')))));
