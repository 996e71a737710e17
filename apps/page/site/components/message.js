// What the node says, for a person: hosts by their names, and commands that can be run from here.
import { withHostNames } from '../data/cluster.js';
import { parseCommand } from '../data/commands.js';
import { mayRun } from '../data/permissions.js';
import { capital } from '../lib/format.js';
import { h } from '../lib/view.js';

let openForm = null;

/** Sets the function that opens a command's form. Forms contain messages, so importing form.js would be a cycle. */
export function setFormOpener(opener) {
  openForm = opener;
}

/** A command between backticks opens its form, filled in. */
export const prose = text => withHostNames(text).split(/`([^`]+)`/).map((part, i) => {
  if (i % 2 === 0) return part;
  const { command, values } = parseCommand(part) ?? {};
  if (!command || !mayRun(command)) return h('code', part);
  return h('button.inline', { type: 'button', onclick: () => openForm(command.name, { values }) }, h('code', part));
});

/** Only a word that is surely no name gets a capital. */
export const sentence = text => prose(/^(no|the|there|it|its|an?|this|you) /.test(text) ? capital(text) : text);
