// Shows what a command stops or destroys. The sentences are the node's, so they are the same as in a terminal.
import { change } from '../data/api.js';
import { declaredHarm } from '../data/commands.js';
import { h } from '../lib/view.js';
import { messageView } from './message.js';

/** As in a terminal, only so many of the named VMs are tried. */
const TRIED_MAX = 20;

/** Returns the VMs that the requests name, if the command takes several. */
export const namesIn = requests => requests.flatMap(({ name }) => Array.isArray(name) ? name : []);

/** Makes a dry run of each request. Returns the last result, with the consequences of all. */
export async function tryAll(command, requests) {
  const sentences = [];
  let left = TRIED_MAX;
  let result;
  for (const values of requests) {
    const name = namesIn([values]).slice(0, left);
    result = await change(command, { ...values, ...name.length > 0 && { name }, dry_run: true });
    sentences.push(...result.consequences?.sentences ?? []);
    if ((left -= name.length || 1) <= 0) break;
  }
  if (namesIn(requests).length > TRIED_MAX) sentences.push(`Only the first ${TRIED_MAX} VMs are listed.`);
  return { ...result, consequences: { sentences } };
}

/** `tried` is the result of the command's dry run, if there is one yet. */
export function consequencesView({ command, values }, tried) {
  const declared = declaredHarm(command, values);
  const sentences = new Set([declared?.sentence, ...tried?.consequences?.sentences ?? []]);
  return declared && h('div.notice.consequences', {
    class: declared.kind === 'destroys' ? 'bad' : 'warn',
    role: 'note',
    'aria-live': 'polite',
  }, [...sentences].map(sentence => h('p', messageView(sentence))));
}
