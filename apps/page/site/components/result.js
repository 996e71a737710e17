// Renders the result of a command that has no dedicated screen: text as text, lists as tables, and anything else as
// JSON.
import { nodeName } from '../data/cluster.js';
import { displayTerm } from '../data/terms.js';
import { clock, size } from '../lib/format.js';
import { h } from '../lib/view.js';
import { commandBox } from './command_box.js';
import { messageView, remarksView } from './message.js';
import { emptyNote, firstOf } from './widgets.js';

const ROWS_MAX = 200;
const COLUMNS_MAX = 10;

/** In other results, such as that of `whoami`, `token` is the id of a token and not its secret. */
const isNewToken = result => Boolean(result?.id && result.token);

/** Returns true if the result must be shown because it cannot be retrieved later. */
export const hasContent = result =>
  isNewToken(result) || ['invitations', 'exit_code', 'moves'].some(key => key in (result ?? {}));

const output = text => h('pre.output', { tabindex: 0 }, text);

export function resultView({ dry_run: isDryRun, remarks, consequences, log_index: _, runningTask: __, ...result }) {
  return [
    isDryRun && h('div.notice.idle', h('h3', 'This was a dry run. Nothing was changed.'),
      consequences?.sentences.map(sentence => h('p', messageView(sentence)))),
    remarksView({ remarks }),
    contentView(result),
  ];
}

/** One VM's row in the result of a command for several VMs. */
const outcomeOf = ({ name, result, error, warnings = [] }) => ({
  VM: name,
  outcome: error?.message ?? result?.desired ?? 'ok',
  remarks: [...result?.warnings ?? [], ...warnings],
});

function contentView(result) {
  if (isNewToken(result)) return [h('p', 'Copy the token now. It will not be shown again.'), commandBox(result.token)];
  if (result.invitations) {
    return [h('p', 'Run this command on the new host. It will not be shown again.'),
      result.invitations.map(({ token }) => commandBox(`sudo blixard join ${token}`))];
  }
  if ('exit_code' in result) {
    return [output(result.stdout + result.stderr), h('small', `Exit code ${result.exit_code}`)];
  }
  if (result.lines) return output(result.lines.join('\n'));
  if (result.text) return h('div.document', commandBox(result.text));
  if (result.moves) return result.moves.length ? table(result.moves) : emptyNote('The nodes are balanced.');
  if (result.vms?.[0]?.op) return table(result.vms.map(outcomeOf));
  if (result.backups) {
    return [table(result.backups.length ? result.backups : result.stores), result.notes.map(note => h('small', note))];
  }
  const items = ('next' in result || result.vms) && Object.values(result).find(Array.isArray);
  return items ? table(items, result.truncated) : output(JSON.stringify(result, null, 2));
}

const titleOf = key => displayTerm(key).replace(/_(ms|bytes)$/, '').replaceAll('_', ' ');

/** Formats a table cell. Null, 0 and false give an empty cell. */
function cell(key, value) {
  if (!value) return '';
  if (Array.isArray(value)) return value.map(one => cell(key, one)).join('; ');
  if (value instanceof Object) {
    return Object.entries(value).filter(([name, one]) => cell(name, one))
      .map(([name, one]) => `${titleOf(name)} ${cell(name, one)}`).join(', ');
  }
  if (typeof value === 'number' && ['node', 'from', 'to'].includes(key)) return nodeName(value);
  if (typeof value !== 'number') return key === 'state' ? displayTerm(String(value)) : String(value);
  return key.endsWith('_ms') ? clock(value) : key.endsWith('bytes') ? size(value) : String(value);
}

function table(items, truncated) {
  if (!items.length) return emptyNote('No results.');
  const keys = Object.keys(items[0]).filter(key => items.some(item => cell(key, item[key]))).slice(0, COLUMNS_MAX);
  const { shown, more } = firstOf('result', items, ROWS_MAX);
  return [
    h('div.card.scroll-x', { tabindex: 0 }, h('table',
      h('tr', keys.map(key => h('th', titleOf(key)))),
      shown.map(item => h('tr', keys.map(key => h('td', cell(key, item[key]))))))),
    more,
    truncated && h('small', 'There are more results. Raise the limit, or narrow the search.'),
  ];
}
