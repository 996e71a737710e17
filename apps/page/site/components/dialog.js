// The modal dialog; only one is open at a time. The browser keeps the focus inside it and restores the focus on close.
import { h, redraw } from '../lib/view.js';
import { icon } from './icons.js';

let current = null;

/** Opens a dialog, replacing any open one. `content` is called on every redraw. Returns a function that closes it. */
export function openDialog(title, content) {
  const opened = { title, content };
  closeDialog();
  current = opened;
  return () => current === opened && closeDialog();
}

export function closeDialog() {
  document.querySelector('dialog')?.close();
  current = null;
  redraw();
}

export const hasDialog = () => current !== null;

export const dialog = () => current && h('dialog', {
  key: current,
  'aria-label': current.title,
  mount: element => element.showModal(),
  oncancel: closeDialog,
}, h('h2', current.title), current.content(),
h('button.plain.close', { 'aria-label': 'Close', onclick: closeDialog }, icon('close')));
