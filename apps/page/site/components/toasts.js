// What came of the last changes, each with its command. Good news goes away by itself; a refusal stays.
import { h, redraw } from '../lib/view.js';
import { icon } from './icons.js';

const SHOWN_MAX = 3;
/** A test on a slow machine makes it longer. */
export const goodNews = { shownMs: 8000 };

let shown = [];

function remove(one) {
  shown = shown.filter(other => other !== one);
  redraw();
}

function removeUnlessInUse(one) {
  if (document.querySelector('.toasts:is(:hover, :focus-within)')) setTimeout(removeUnlessInUse, 1000, one);
  else remove(one);
}

/** @param {(close: () => void) => any} content */
export function toast(content, { stays = false } = {}) {
  const one = { content };
  shown = [...shown, one].slice(-SHOWN_MAX);
  if (!stays) setTimeout(removeUnlessInUse, goodNews.shownMs, one);
  redraw();
}

export const toasts = () => h('div.toasts', { role: 'status' }, shown.map(one => h('div.toast', { key: one },
  one.content(() => remove(one)),
  h('button.plain.close', { 'aria-label': 'Close', onclick: () => remove(one) }, icon('close')))));
