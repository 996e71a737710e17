// Small components that all screens use: state badges, meters, labels and cards.
import { number } from '../lib/format.js';
import { link } from '../lib/route.js';
import { h } from '../lib/view.js';
import { icon } from './icons.js';

/** The colour and icon of each state. The state's name is always shown too, so colour is never the only cue. */
const STATE_STYLES = [
  ['good', 'play', 'running'],
  ['good', 'check', 'ready ok done'],
  ['busy', 'spinner', 'scheduled starting stopping deleting joining draining leaving recovering'],
  ['warn', 'clock', 'pending'],
  ['warn', 'blocked', 'cordoned degraded expiring filling full unused open unprotected unconfined warning lossy'],
  ['warn', 'warning', 'local'],
  ['idle', 'paused', 'paused suspended frozen'],
  ['idle', 'stopped', 'stopped left deleted new unknown info silenced never cancelled drained exempt'],
];

const styleOf = state => STATE_STYLES.find(([, , names]) => names.split(' ').includes(state)) ?? ['bad', 'warning'];

export const isError = state => styleOf(state)[0] === 'bad';

/** Renders a state. Any state that is not listed above is shown as an error: failed, down, unreachable, disk_full. */
export function stateBadge(name) {
  const [tone, iconName] = styleOf(name);
  return badge(tone, iconName, name);
}

export const badge = (tone, iconName, ...text) => h('span.state', { class: tone }, icon(iconName), ...text);

export function meter(name, part, whole, text) {
  const share = whole ? Math.min(1, part / whole) : 0;
  return h('span.meter',
    h('span.track', { role: 'meter', 'aria-label': name, 'aria-valuenow': Math.round(share * 100) },
      h('span', { style: { width: `${share * 100}%` } })),
    h('small', text));
}

export const labelTexts = labels => Object.entries(labels ?? {}).map(([key, value]) => `${key}=${value}`);

export const tags = texts => texts.map(text => h('span.label', text));

/** Renders labels as links, each to a search for the VMs with that label. */
export const labelLinks = (labels, tabindex = 0) =>
  labelTexts(labels).map(text => h('a.label', { href: link(['vms'], { q: text }), tabindex }, text));

/** `headerItems` are shown to the right of the title. */
export const card = (title, headerItems, ...content) =>
  h('section.card', { key: title, 'aria-label': title }, h('header', h('h2', title), headerItems), ...content);

/** Renders a value above a smaller explanation. */
export const withNote = (value, note) => [h('p', value), note && h('small', note)];

export const emptyNote = (...text) => h('p.empty', ...text);

/** How many items of each list the user has asked for on this screen. */
const revealed = new Map();
addEventListener('hashchange', () => revealed.clear());

/** Returns the first `count` items of a list, and a button that doubles that number until all are shown. */
export function firstOf(key, items, count) {
  const shown = items.slice(0, revealed.get(key) ?? count);
  const onclick = () => revealed.set(key, 2 * shown.length);
  const more = shown.length < items.length && h('p.more', { key: `more-${key}` },
    h('button.plain.small', { type: 'button', onclick }, 'Show more'),
    h('small', `${number(shown.length)} of ${number(items.length)}`));
  return { shown, more };
}

/** Renders [name, value] rows, and omits those without a value. */
export const propertyList = rows => h('dl.properties', rows.filter(([, value]) => value && value.length !== 0)
  .map(([name, value]) => h('div', { key: name }, h('dt', name), h('dd', value))));
