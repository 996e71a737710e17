// What the node says, for a person: hosts by their names, and commands that can be run from here.
import { withHostNames } from '../data/cluster.js';
import { parseCommand } from '../data/commands.js';
import { mayRun } from '../data/permissions.js';
import { capital } from '../lib/format.js';
import { h, redraw } from '../lib/view.js';
import { openForm } from './form.js';

/** A command between backticks opens its form, filled in. */
export const prose = text => withHostNames(text).split(/`([^`]+)`/).map((part, i) => {
  if (i % 2 === 0) return part;
  const { command, values } = parseCommand(part) ?? {};
  if (!command || !mayRun(command)) return h('code', part);
  return h('button.inline', { type: 'button', onclick: () => openForm(command.name, { values }) }, h('code', part));
});

/** Only a word that is surely no name gets a capital. */
export const sentence = text => prose(/^(no|the|there|it|its|an?|this|you) /.test(text) ? capital(text) : text);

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
