// Shows what a command stops or destroys, and the warnings of its dry run. The sentences are the node's, so they are
// the same as in a terminal.
import { change } from '../data/api.js';
import { listed } from '../data/choices.js';
import { declaredHarm } from '../data/commands.js';
import { connection } from '../data/connection.js';
import { h } from '../lib/view.js';
import { messageView, remarksView } from './message.js';

/** As in a terminal, only so many of the named VMs are tried. */
const TRIED_MAX = 20;

/** Returns the VMs that the requests name, if the command takes several. */
export const namesIn = requests => requests.flatMap(({ name }) => Array.isArray(name) ? name : []);

/** Makes a dry run of each request. Returns the last result, with the consequences of all. */
export async function tryAll(command, requests) {
  const sentences = [];
  const remarks = { warnings: [], notes: [], command };
  let left = TRIED_MAX;
  let result;
  for (const values of requests) {
    const name = namesIn([values]).slice(0, left);
    result = await change(command, { ...values, ...name.length > 0 && { name }, dry_run: true });
    sentences.push(...result.consequences?.sentences ?? []);
    for (const kind of ['warnings', 'notes']) remarks[kind].push(...result.remarks?.[kind] ?? []);
    if ((left -= name.length || 1) <= 0) break;
  }
  if (namesIn(requests).length > TRIED_MAX) sentences.push(`Only the first ${TRIED_MAX} VMs are listed.`);
  const hasRemarks = remarks.warnings.length + remarks.notes.length > 0;
  return { ...result, consequences: { sentences }, remarks: hasRemarks && remarks };
}

/** Returns a sentence if the command takes away the signed-in user's own access. */
function ownAccessWarning(command, values, tried) {
  const { name, token, roles, session, as_anybody: hasDefaultRoles } = connection.who;
  if (token && (command === 'token revoke' && values.id === token || tried?.revoked?.some(({ id }) => id === token))) {
    return 'You are signed in with a token that this revokes, so you will be signed out.';
  }
  if (!/^access (grant|revoke|delete|offboard)/.test(command)) return '';
  const { groups = [] } = session && listed('token list', 'tokens').find(({ id }) => id === token) || {};
  if (![name, hasDefaultRoles && '*', ...groups.map(group => `group:${group}`)].includes(values.name)) return '';
  const isLowered = command === 'access grant' && values.role && values.role !== 'admin' &&
    roles.some(({ role, tenant }) => role === 'admin' && tenant === (values.tenant || 'default'));
  return isLowered || command !== 'access grant'
    ? 'This is your own access. You may not be able to get it back without another admin.' : '';
}

/** `tried` is the result of the command's dry run, if there is one yet. */
export function consequencesView({ command, values }, tried) {
  const declared = declaredHarm(command, values);
  const sentences = new Set([declared?.sentence, ...tried?.consequences?.sentences ?? []]);
  const own = ownAccessWarning(command, values, tried);
  return [
    own && h('div.notice.bad', { role: 'alert' }, h('h3', own)),
    declared && h('div.notice.consequences', {
      class: declared.kind === 'destroys' ? 'bad' : 'warn',
      role: 'note',
      'aria-live': 'polite',
    }, [...sentences].map(sentence => h('p', messageView(sentence, command)))),
    remarksView(tried),
  ];
}
