// Small things that all screens show alike: states, meters, labels, cards.
import { link } from '../lib/route.js';
import { h } from '../lib/view.js';
import { icon } from './icons.js';

/** Each state has a word, a shape and a colour: any one of them is enough. */
const LOOKS = [
  ['good', 'runs', 'running'],
  ['good', 'fine', 'ready'],
  ['busy', 'turns', 'scheduled starting stopping deleting joining draining leaving recovering'],
  ['warn', 'waits', 'pending'],
  ['warn', 'barred', 'cordoned degraded expiring'],
  ['idle', 'paused', 'paused suspended'],
  ['idle', 'stopped', 'stopped left deleted'],
];

/** A state that is not listed is trouble: failed, down, unreachable, disk_full. */
export function state(word) {
  const [tone, shape] = LOOKS.find(([, , words]) => words.split(' ').includes(word)) ?? ['bad', 'alarm'];
  return mark(tone, shape, word);
}

export const mark = (tone, shape, ...text) => h('span.state', { class: tone }, icon(shape), ...text);

export function meter(name, part, whole, text) {
  const share = whole ? Math.min(1, part / whole) : 0;
  return h('span.meter',
    h('span.track', { role: 'meter', 'aria-label': name, 'aria-valuenow': Math.round(share * 100) },
      h('span', { style: { width: `${share * 100}%` } })),
    h('small', text));
}

export const labelTexts = labels => Object.entries(labels ?? {}).map(([key, value]) => `${key}=${value}`);

/** Each leads to the VMs that have it. */
export const labelLinks = (labels, tabindex = 0) =>
  labelTexts(labels).map(text => h('a.label', { href: link(['vms'], { q: text }), tabindex }, text));

/** `beside` stands right of the title. */
export const card = (title, beside, ...content) =>
  h('section.card', { key: title, 'aria-label': title }, h('header', h('h2', title), beside), ...content);

export const nothing = (...text) => h('p.nothing', ...text);

/** Rows of a name and a value. A row without a value is left out. */
export const pairs = rows => h('dl.pairs', rows.filter(([, value]) => value && value.length !== 0)
  .map(([name, value]) => h('div', { key: name }, h('dt', name), h('dd', value))));
