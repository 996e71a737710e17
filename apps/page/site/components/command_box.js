// A command line or a token, with a button that copies it.
import { h, redraw } from '../lib/view.js';

let copied = '';

async function copy(text, shown) {
  try {
    await navigator.clipboard.writeText(text);
    copied = text;
  } catch {
    getSelection().selectAllChildren(shown);
  }
  redraw();
}

/** A line may end between words, and not behind a dash. Only the beginning of a long one is in view. */
const unbroken = text => [
  text.slice(0, 400).split(/(\S*-\S*)/).map((part, i) => i % 2 ? h('span', part) : part), text.slice(400)];

export const commandBox = text => h('div.command',
  h('pre', { tabindex: -1 }, unbroken(text)),
  h('button.plain.small', { type: 'button', onclick: ({ target }) => copy(text, target.previousSibling) },
    copied === text ? 'Copied' : 'Copy'));
