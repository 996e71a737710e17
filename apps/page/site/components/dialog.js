// The one dialog in front of the page. The browser keeps the focus in it, and gives it back afterwards.
import { h, redraw } from '../lib/view.js';
import { icon } from './icons.js';

let shown = null;

/** Takes the place of the dialog that is open. `content` is called at each redraw. Returns what closes this one. */
export function openDialog(title, content) {
  const mine = { title, content };
  closeDialog();
  shown = mine;
  return () => shown === mine && closeDialog();
}

export function closeDialog() {
  document.querySelector('dialog')?.close();
  shown = null;
  redraw();
}

export const hasDialog = () => shown !== null;

export const dialog = () => shown && h('dialog', {
  key: shown,
  'aria-label': shown.title,
  mount: element => element.showModal(),
  oncancel: closeDialog,
}, h('h2', shown.title), shown.content(),
h('button.plain.close', { 'aria-label': 'Close', onclick: closeDialog }, icon('close')));
