// Renders messages from the node. Node ids are replaced with names, and quoted commands become buttons.
import { withNodeNames } from '../data/cluster.js';
import { parseCommand } from '../data/commands.js';
import { mayRun } from '../data/permissions.js';
import { capitalize } from '../lib/format.js';
import { h } from '../lib/view.js';

let openForm = null;

/** Sets the function that opens a command's form. Forms contain messages, so importing form.js would be a cycle. */
export function setFormOpener(opener) {
  openForm = opener;
}

/** Renders a message. A command in backticks becomes a button that opens the prefilled form. */
export const messageView = text => withNodeNames(text).split(/`([^`]+)`/).map((part, i) => {
  if (i % 2 === 0) return part;
  const { command, values } = parseCommand(part) ?? {};
  if (!command || !mayRun(command)) return h('code', part);
  return h('button.inline', { type: 'button', onclick: () => openForm(command.name, { values }) }, h('code', part));
});

/** Like messageView(), but capitalises the first word if it is a common word rather than a name. */
export const sentenceView = text =>
  messageView(/^(no|the|there|it|its|an?|this|you) /.test(text) ? capitalize(text) : text);
