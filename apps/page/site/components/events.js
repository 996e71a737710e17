// Events as lines, the newest first: when, what about, what, who.
import { fullName, hostName, withHostNames } from '../data/cluster.js';
import { GAP_MS, bursts } from '../lib/bursts.js';
import { clock, count } from '../lib/format.js';
import { link, vmLink } from '../lib/route.js';
import { h } from '../lib/view.js';
import { icon } from './icons.js';
import { prose } from './message.js';
import { nothing } from './widgets.js';

const known = new WeakMap();

/** The lines for an answer of `event list -n N`. A burst at the edge of a full answer may have begun earlier. */
export function linesOfEvents(answer, n) {
  const { events: all } = answer;
  const isCut = events => all.length >= n && events.at(-1).time_ms - all[0].time_ms <= GAP_MS;
  if (!known.has(answer)) known.set(answer, bursts(all.toReversed()).map(events => ({ events, isCut: isCut(events) })));
  return known.get(answer);
}

/** Not `named`: all are about one thing. */
export const eventList = (lines, { named = true } = {}) => !lines.length ? nothing('Nothing has happened.')
  : h('ol.events', lines.map(one => line(one, named)));

function line({ events, isCut }, named) {
  const [event] = events;
  const differ = events.some(other => whatOf(other) !== whatOf(event));
  return h('li', { class: event.error && 'bad' },
    h('time', { title: new Date(event.time_ms).toLocaleString() }, clock(event.time_ms)),
    named && h('span.about.cut', events.length > 1 ? many(events, isCut) : subject(event)),
    h('span.what', event.error && icon('barred'),
      differ && h('span.quiet', `${subjectOf(event)}, for one: `),
      prose(whatOf(event)),
      events.length === 1 && event.output?.length > 0 && h('pre.output', event.output.join('\n'))),
    h('span.who.quiet', withHostNames(event.who ?? '')));
}

const nounOf = ({ kind }) => kind.split('.')[0];

/** The text of an event of the stream is "SUBJECT: WHAT". In a VM's own history it has no subject, and no kind. */
const subjectOf = ({ kind, text }) => kind ? text.slice(0, Math.max(0, text.indexOf(': '))) : '';
const whatOf = event => subjectOf(event) ? event.text.slice(subjectOf(event).length + 2) : event.text;

const many = (events, isCut) =>
  h('b', isCut && 'at least ', count(new Set(events.map(fullName)).size, nounOf(events[0]).replace('vm', 'VM')));

function subject(event) {
  const noun = nounOf(event);
  if (noun === 'vm' && event.name) return h('a', { href: vmLink(event) }, fullName(event));
  if (noun === 'node' && event.node) return h('a', { href: link(['hosts']) }, hostName(event.node));
  return withHostNames(subjectOf(event));
}
