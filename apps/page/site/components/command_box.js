// Shows a command line or a token, with a button that copies it to the clipboard.
import { h, redraw } from '../lib/view.js';

let copied = '';

async function copy(text, element) {
  try {
    await navigator.clipboard.writeText(text);
    copied = text;
  } catch {
    getSelection().selectAllChildren(element);
  }
  redraw();
}

/** Prevents line breaks after a hyphen, which would split flags. Only the visible start of a long text needs this. */
const keepFlagsTogether = text => [
  text.slice(0, 400).split(/(\S*-\S*)/).map((part, i) => i % 2 ? h('span', part) : part), text.slice(400)];

export const commandBox = text => h('div.command',
  h('pre', { tabindex: 0 }, keepFlagsTogether(text)),
  h('button.plain.small', { type: 'button', onclick: ({ target }) => copy(text, target.previousSibling) },
    copied === text ? 'Copied' : 'Copy'));
