// Why something was not done, or why a VM has no host.
import { hostName } from '../data/cluster.js';
import { some } from '../lib/format.js';
import { h } from '../lib/view.js';
import { prose, sentence } from './message.js';

const LINES_MAX = 8;

/** Host by host; those with the same reasons share a line. */
export function rejections(rejected) {
  const hostsOf = new Map();
  for (const { node, reasons } of rejected) {
    const key = reasons.join('\n');
    hostsOf.set(key, [...hostsOf.get(key) ?? [], hostName(node)]);
  }
  return lines([...hostsOf].map(([reasons, names]) =>
    [some(names), reasons.split('\n').map(reason => h('p', prose(reason)))]));
}

const lines = rows => rows.length > 0 && h('dl.reasons',
  rows.slice(0, LINES_MAX).map(([name, why]) => h('div', h('dt', name), h('dd', why))),
  rows.length > LINES_MAX && h('div', h('dt', `${rows.length - LINES_MAX} more`)));

/** @param {import('../data/api.js').Failure} failure */
export function refusal({ message, hint, result, mayHaveHappened }) {
  const failed = result?.vms?.filter(one => one.error) ?? [];
  const rejected = result?.rejected ?? [];
  const advice = result?.fix || hint;
  return h('div.notice', { class: mayHaveHappened ? 'warn' : 'bad', role: 'alert' },
    h('h3', sentence(rejected.length ? message.split('\n')[0] : message)),
    mayHaveHappened && h('p', 'It may have been done all the same.'),
    rejections(rejected),
    failed.length > 0 && result.vms.length > 1 && lines(failed.map(one => [one.name, prose(one.error.message)])),
    advice && h('p', result?.fix && h('b', 'What would help: '), sentence(advice)));
}
