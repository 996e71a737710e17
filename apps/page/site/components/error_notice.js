// Explains why a command failed, or why a VM cannot be placed on any node.
import { nodeName } from '../data/cluster.js';
import { shortList } from '../lib/format.js';
import { h } from '../lib/view.js';
import { messageView, sentenceView } from './message.js';
import { firstOf } from './widgets.js';

const LINES_MAX = 8;

/** Lists why each node rejected a VM. Nodes with the same reasons share a line. */
export function rejections(rejected) {
  const nodesByReasons = new Map();
  for (const { node, reasons } of rejected) {
    const key = reasons.join('\n');
    nodesByReasons.set(key, [...nodesByReasons.get(key) ?? [], nodeName(node)]);
  }
  return lines([...nodesByReasons].map(([reasons, names]) =>
    [shortList(names), reasons.split('\n').map(reason => h('p', messageView(reason, 'vm create')))]));
}

function lines(rows) {
  const { shown, more } = firstOf('reasons', rows, LINES_MAX);
  return rows.length > 0 &&
    [h('dl.reasons', shown.map(([name, reason]) => h('div', h('dt', name), h('dd', reason)))), more];
}

/** @param {Partial<import('../data/api.js').Failure>} failure */
export function errorNotice({ message, hint, result, mayHaveHappened, command }) {
  const failed = result?.vms?.filter(one => one.error) ?? [];
  const rejected = result?.rejected ?? [];
  const advice = result?.fix || hint;
  const reasonOf = ({ name, error }) =>
    [name, messageView([error.message, error.hint].filter(Boolean).join('; '), command)];
  return h('div.notice', { class: mayHaveHappened ? 'warn' : 'bad', role: 'alert' },
    h('h3', sentenceView(rejected.length ? message.split('\n')[0] : message, command)),
    mayHaveHappened && h('p', 'The command may still have been applied.'),
    rejections(rejected),
    failed.length > 0 && result.vms.length > 1 && lines(failed.map(reasonOf)),
    advice && h('p', result?.fix && h('b', 'Suggested fix: '),
      sentenceView(advice, result?.fix ? 'vm create' : command)));
}
