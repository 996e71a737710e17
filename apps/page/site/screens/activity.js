// The Activity screen: running and finished tasks, deleted VMs that can be restored, and the event log. The node
// filters events by user and time; the browser filters them by text, and tasks by all three.
import { newestDeletedFirst, undelete } from '../actions/vms.js';
import { action, taskAction } from '../components/buttons.js';
import { errorNotice } from '../components/error_notice.js';
import { eventList, linesOfEvents } from '../components/events.js';
import { tabs } from '../components/heading.js';
import { messageView } from '../components/message.js';
import { listCard } from '../components/table.js';
import { stepsButton, taskCard } from '../components/tasks.js';
import { timeView } from '../components/time.js';
import { card, emptyNote, firstOf, stateBadge, withNote } from '../components/widgets.js';
import { readAll } from '../data/api.js';
import { finishedTasksQuery, fullName, tasks, vmParams, withNodeNames } from '../data/cluster.js';
import { now } from '../data/connection.js';
import { cachedQuery } from '../data/query.js';
import { clock, duration, number, plural } from '../lib/format.js';
import { currentRoute, updateQuery, vmLink } from '../lib/route.js';
import { h, redraw } from '../lib/view.js';

const EVENTS_MAX = 3000;
const EVENTS_PAGE_SIZE = 10000;
const ALL_EVENTS_MS = 300000;  // all stored events can be tens of megabytes
const LINES_MAX = 200;
const DELETED_PAGE_SIZE = 5;
const FILTERS = { '': ['All', {}], refused: ['Rejected', { failed: true }], nodes: ['Nodes', { kind: 'node' }] };
const UNITS_MS = { ms: 1, s: 1e3, m: 6e4, h: 36e5, d: 864e5 };
const PERIODS = { '': 'Any time', '15m': 'Last 15m', '1h': 'Last 1h', '24h': 'Last 24h', '7d': 'Last 7d' };

const knownUsers = new Set();
const filtered = new WeakMap();

export function activity() {
  const runningTasks = tasks() ?? [];
  const deleted = cachedQuery('trash list');
  return {
    title: 'Activity',
    content: [
      h('header.title',
        h('h1', runningTasks.length ? plural(runningTasks.length, 'running task') : 'No running tasks')),
      taskCard(runningTasks),
      deleted.value?.vms.length > 0 && trash(deleted),
      filterBar(),
      tabs({ Events: events, 'Finished tasks': finishedTasks }, ['text', 'by', 'since']),
    ],
  };
}

const trash = entry => listCard({
  title: 'Deleted VMs',
  columns: {
    VM: vm => h('a', { href: vmLink(vm) }, fullName(vm)),
    Deleted: vm => [timeView(vm.deleted_ms), vm.by && h('span.muted', ` by ${withNodeNames(vm.by)}`)],
    Expires: vm => vm.kept_until_ms ? timeView(vm.kept_until_ms) : 'never',
  },
  nameOf: fullName,
  actions: vm => [
    taskAction('Undelete', 'vm undelete', ['operator', vm.tenant], () => undelete(vm)),
    action('Delete permanently', 'trash delete', ['operator', vm.tenant],
      { of: fullName(vm), targets: [{ ...vmParams(vm), id: vm.id }], without: ['tenant'] }),
  ],
  pageSize: DELETED_PAGE_SIZE,
}, entry, newestDeletedFirst);

function filterBar() {
  const { query } = currentRoute();
  const props = (name, label) => {
    const onchange = ({ target }) => updateQuery({ [name]: target.value, finished_tasks_from: '' });
    return { 'aria-label': label, value: query[name] ?? '', onchange, oninput: onchange };
  };
  const select = (name, label, titles) => h('select', props(name, label),
    [...new Set([...titles.keys(), query[name] ?? ''])]
      .map(value => h('option', { value }, titles.get(value) ?? value)));
  const users = [...knownUsers].sort().map(user => [user, withNodeNames(user)]);
  return h('div.filters', { key: 'filters' },
    h('input', { ...props('text', 'Filter by text'), type: 'search', placeholder: 'Filter by text or date' }),
    select('by', 'Filter by user', new Map(Object.entries({ '': 'Any user', ...Object.fromEntries(users) }))),
    select('since', 'Filter by time', new Map(Object.entries(PERIODS))));
}

/** Queries events. `matches` is the part of the result that contains the words of the text filter. */
function filteredEvents(values) {
  const { text = '', by, since, all } = currentRoute().query;
  const { value, failure } = !all ? cachedQuery('event list', { n: EVENTS_MAX, by, since, ...values })
    : cachedQuery('event list', { from: 0, n: EVENTS_PAGE_SIZE, by, since, ...values },
      { get: readAll, isCostly: true, everyMs: ALL_EVENTS_MS });
  if (value && filtered.get(value)?.text !== text) {
    const words = text.toLowerCase().split(/\s+/).filter(Boolean);
    const textOf = event => withNodeNames(`${clock(event.time_ms)} ${event.kind} ${event.who} ${event.text}`);
    const events = value.events.filter(event => words.every(word => textOf(event).toLowerCase().includes(word)));
    filtered.set(value, { text, events });
    for (const { who } of value.events) if (who) knownUsers.add(who);
    redraw();  // for the list of users
  }
  return { value, failure, matches: value && filtered.get(value) };
}

const olderEventsNote = () => emptyNote(`Only the newest ${number(EVENTS_MAX)} events were searched. `,
  h('button.inline', { onclick: () => updateQuery({ all: 'yes' }) }, 'Load all events'));

function finishedTasks() {
  const { text = '', by, since = '' } = currentRoute().query;
  const words = text.toLowerCase().split(/\s+/).filter(Boolean);
  const [, count, unit] = since.match(/^(\d+)(\w+)$/) ?? [];
  const matches = task => (!by || task.by === by) && !(now() - task.ended_ms > Number(count) * UNITS_MS[unit]) &&
    words.every(word => withNodeNames(`${clock(task.ended_ms)} ${task.what} ${task.state} ${task.by}`)
      .toLowerCase().includes(word));
  const entry = finishedTasksQuery();
  for (const task of entry.value?.finished ?? []) if (task.by) knownUsers.add(task.by);
  return listCard({
    title: 'Finished tasks',
    columns: {
      Task: ({ what, error }) => withNote(messageView(what), error && messageView(error.message)),
      Result: ({ state }) => stateBadge(state),
      Finished: ({ ended_ms }) => h('time', clock(ended_ms)),
      Duration: ({ since_ms, ended_ms }) => since_ms && duration(ended_ms - since_ms),
      User: task => withNodeNames(task.by),
      Steps: stepsButton,
    },
    nameOf: ({ id, what }) => `${id} ${what}`,
    hasFilter: false,
    empty: 'No finished tasks.',
  }, entry, ({ finished = [] }) => finished.filter(matches));
}

function events() {
  const only = Object.hasOwn(FILTERS, currentRoute().query.only) ? currentRoute().query.only : '';
  const { value, failure, matches } = filteredEvents(FILTERS[only][1]);
  const isWhole = Boolean(currentRoute().query.all) || value?.events.length < EVENTS_MAX;
  const lines = value ? linesOfEvents(matches, isWhole ? Infinity : EVENTS_MAX) : [];
  const { shown, more } = firstOf('events', lines, LINES_MAX);
  const choices = Object.entries(FILTERS).map(([key, [title]]) =>
    h('button.plain.small', { 'aria-pressed': key === only, onclick: () => updateQuery({ only: key }) }, title));
  return card('Events', choices,
    value ? [eventList(shown), more || !isWhole && olderEventsNote()] : failure && errorNotice(failure));
}
