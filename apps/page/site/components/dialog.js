// The modal dialog; only one is shown at a time. The browser keeps the focus inside it and restores the focus on close.
// A form from which another dialog is opened comes back afterwards, with its input.
import { h, redraw } from '../lib/view.js';
import { icon } from './icons.js';

const WAITING_MAX = 4;

/** The last one is shown. */
let stack = [];

function show(dialogs) {
  if (dialogs.at(-1) !== stack.at(-1)) document.querySelector('dialog')?.close();
  stack = dialogs;
  redraw();
}

/** Opens a dialog. `content` is called on every redraw. Returns a function that closes it. */
export function openDialog(title, content, { isForm = false } = {}) {
  const opened = { title, content, isForm };
  show([...stack.filter(one => one.isForm).slice(-WAITING_MAX), opened]);
  return () => show(stack.filter(one => one !== opened));
}

export const closeAllDialogs = () => show([]);

export const hasDialog = () => stack.length > 0;

export function dialog() {
  const current = stack.at(-1);
  const close = () => show(stack.filter(one => one !== current));
  return current && h('dialog', {
    key: current,
    'aria-label': current.title,
    mount: element => element.showModal(),
    oncancel: close,
  }, h('h2', current.title), current.content(),
  h('button.plain.close', { 'aria-label': 'Close', onclick: close }, icon('close')));
}
