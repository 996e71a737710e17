// The answer of any command that has no screen of its own: lines as lines, a list as a table, the rest as its JSON.
import { clock, size } from '../lib/format.js';
import { h } from '../lib/view.js';
import { commandBox } from './command_box.js';
import { nothing } from './widgets.js';

const ROWS_MAX = 200;
const COLUMNS_MAX = 10;

/** Whether a change has answered with something that cannot be looked up later. */
export const hasContent = result => ['word', 'invitations', 'exit_code'].some(key => key in (result ?? {}));

const output = text => h('pre.output', { tabindex: 0 }, text);

export function resultView(result) {
  if (result.word) return [h('p', 'The word is shown only this once.'), commandBox(result.word)];
  if (result.invitations) {
    return [h('p', 'Run this on the new host. It is shown only this once.'),
      result.invitations.map(({ word }) => commandBox(`sudo blixard join ${word}`))];
  }
  if ('exit_code' in result) {
    return [output(result.stdout + result.stderr), h('small', `Exit code ${result.exit_code}`)];
  }
  if (result.lines) return output(result.lines.join('\n'));
  if (result.backups) {
    return [table(result.backups.length ? result.backups : result.stores), result.notes.map(note => h('small', note))];
  }
  const items = 'next' in result && Object.values(result).find(Array.isArray);
  return items ? table(items, result.truncated) : output(JSON.stringify(result, null, 2));
}

const titleOf = key => key.replace(/_(ms|bytes)$/, '').replaceAll('_', ' ');

/** Empty for nothing, zero and false. */
function cell(key, value) {
  if (!value) return '';
  if (Array.isArray(value)) return value.map(one => cell(key, one)).join('; ');
  if (value instanceof Object) {
    return Object.entries(value).filter(([name, one]) => cell(name, one))
      .map(([name, one]) => `${titleOf(name)} ${cell(name, one)}`).join(', ');
  }
  if (typeof value !== 'number') return String(value);
  return key.endsWith('_ms') ? clock(value) : key.endsWith('bytes') ? size(value) : String(value);
}

function table(items, truncated) {
  if (!items.length) return nothing('There are none.');
  const keys = Object.keys(items[0]).filter(key => items.some(item => cell(key, item[key]))).slice(0, COLUMNS_MAX);
  return [
    h('div.card.sideways', { tabindex: 0 }, h('table',
      h('tr', keys.map(key => h('th', titleOf(key)))),
      items.slice(0, ROWS_MAX).map(item => h('tr', keys.map(key => h('td', cell(key, item[key]))))))),
    (truncated || items.length > ROWS_MAX) && h('small', 'There are more. The command line shows all of them.'),
  ];
}
