// Renders messages from the node, which are written for a terminal, in the terms of the web UI. Node ids become names,
// flags become the labels of their fields, and quoted commands become buttons.
import { withNodeNames } from '../data/cluster.js';
import { commands, parseCommand } from '../data/commands.js';
import { mayRun } from '../data/permissions.js';
import { fieldText, withLabels } from '../data/terms.js';
import { capitalize, shortList } from '../lib/format.js';
import { h } from '../lib/view.js';

/** A button's form shows these, and its label need not. */
const UNSPOKEN = ['tenant', 'wait', 'yes'];

let openForm = null;

/** Sets the function that opens a command's form. Forms contain messages, so importing form.js would be a cycle. */
export function setFormOpener(opener) {
  openForm = opener;
}

/** Returns "vm set web with “Memory” 2G" for `vm set web --memory 2G`. */
function commandText({ command, values }) {
  const given = command.fields.filter(({ name }) => name in values);
  const flags = given.filter(field => field.flag && !UNSPOKEN.includes(field.name))
    .map(field => [fieldText(field), field.isSwitch ? [] : values[field.name]].flat().join(' '));
  return [command.name, ...given.filter(field => !field.flag).flatMap(field => values[field.name]),
    ...flags.length ? ['with', shortList(flags, flags.length)] : []].join(' ');
}

/** What is quoted but is no command of the web UI is meant for a terminal, and stays as it is. */
const partsOf = (text, commandName, commandView) => withNodeNames(text).split(/`([^`]+)`/).map((part, i) => {
  if (i % 2 === 0) return withLabels(part, commands.get(commandName)?.fields ?? []);
  const parsed = parseCommand(part);
  return parsed ? commandView(parsed) : h('code', part);
});

const commandName = parsed => h('i', commandText(parsed));

function commandButton(parsed) {
  const { command, values } = parsed;
  return !mayRun(command, values.tenant) ? commandName(parsed)
    : h('button.inline', { type: 'button', onclick: () => openForm(command.name, { values }) }, commandText(parsed));
}

/** `about` is the command whose flags the message may name. */
export const messageView = (text, about = '') => partsOf(text, about, commandButton);

/** Like messageView(), without buttons: for a text that can quote a guest, or that is itself a label. */
export const inertMessageView = (text, about = '') => partsOf(text, about, commandName);

/** Like messageView(), but capitalises the first word if it is a common word rather than a name. */
export const sentenceView = (text, about = '') =>
  messageView(/^(no|the|there|it|its|an?|this|you) /.test(text) ? capitalize(text) : text, about);

/** Renders the warnings and notes that came with a result (api.js), if any. */
export function remarksView(result) {
  const { warnings = [], notes = [], command = '' } = result?.remarks ?? {};
  return result?.remarks && h('div.notice.remarks', { class: warnings.length ? 'warn' : 'idle', role: 'note' },
    [...new Set([...warnings, ...notes])].map(text => h('p', sentenceView(text, command))));
}
