// The event list, newest first. Each line shows the time, the subject, what happened and who caused it.
import { fullName, nodeName, withNodeNames } from '../data/cluster.js';
import { GAP_MS, bursts } from '../lib/bursts.js';
import { clock, plural, size } from '../lib/format.js';
import { nodeLink, vmLink } from '../lib/route.js';
import { h } from '../lib/view.js';
import { icon } from './icons.js';
import { messageView } from './message.js';
import { emptyNote } from './widgets.js';

const lineCache = new WeakMap();

/**
 * Converts a result of `event list -n N` to lines. If the result reached the limit, a burst at its oldest end may be
 * incomplete, and is marked as truncated.
 */
export function linesOfEvents(result, n) {
  const { events: all } = result;
  const isTruncated = events => all.length >= n && events.at(-1).time_ms - all[0].time_ms <= GAP_MS;
  if (!lineCache.has(result)) {
    lineCache.set(result, bursts(all.toReversed()).map(events => ({ events, isTruncated: isTruncated(events) })));
  }
  return lineCache.get(result);
}

/** Pass `showSubject: false` if all events have the same subject. */
export const eventList = (lines, { showSubject = true } = {}) => !lines.length ? emptyNote('No events.')
  : h('ol.events', lines.map(one => line(one, showSubject)));

function line({ events, isTruncated }, showSubject) {
  const [event] = events;
  const descriptionsDiffer = events.some(other => descriptionOf(other) !== descriptionOf(event));
  return h('li', { class: event.error && 'bad' },
    h('time', { title: new Date(event.time_ms).toLocaleString() }, clock(event.time_ms)),
    showSubject && h('span.subject.truncate', events.length > 1 ? burstSubject(events, isTruncated) : subject(event)),
    h('span.description', event.error && icon('blocked'),
      descriptionsDiffer && h('span.muted', `for example ${subjectOf(event)}: `),
      messageView(descriptionOf(event)),
      events.length === 1 && event.output?.length > 0 && h('pre.output', event.output.join('\n')),
      events.length === 1 && event.changes?.length > 0 && h('pre.output', event.changes.map(changeText).join('\n'))),
    h('span.actor.muted', withNodeNames(event.who ?? '')));
}

function changeText({ setting, old, new: changed }) {
  const text = value => !value ? '(unset)' : setting.endsWith('_bytes') && /^\d+$/.test(value) ? size(+value) : value;
  return `${setting.replace(/_bytes$/, '')}: ${old === null ? 'changed' : `${text(old)} → ${text(changed)}`}`;
}

const resourceOf = ({ kind }) => kind.split('.')[0];

/** A cluster event's text is "SUBJECT: DESCRIPTION". Events from a VM's own history have no subject and no kind. */
const subjectOf = ({ kind, text }) => kind ? text.slice(0, Math.max(0, text.indexOf(': '))) : '';
const descriptionOf = event => subjectOf(event) ? event.text.slice(subjectOf(event).length + 2) : event.text;

const burstSubject = (events, isTruncated) => h('b', isTruncated && 'at least ',
  plural(new Set(events.map(fullName)).size, resourceOf(events[0]).replace('vm', 'VM')));

function subject(event) {
  const resource = resourceOf(event);
  if (resource === 'vm' && event.name) return h('a', { href: vmLink(event) }, fullName(event));
  if (resource === 'node' && event.node) return h('a', { href: nodeLink(nodeName(event.node)) }, nodeName(event.node));
  return withNodeNames(subjectOf(event));
}
