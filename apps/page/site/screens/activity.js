// The Activity screen: running and finished tasks, deleted VMs that can be restored, and the event log. The node
// filters events by user and time; the browser filters them by text, and tasks by all three.
import { undelete } from '../actions/vms.js';
import { action, actionButton, changeButton } from '../components/buttons.js';
import { errorNotice } from '../components/error_notice.js';
import { eventList, linesOfEvents } from '../components/events.js';
import { tabs } from '../components/heading.js';
import { messageView } from '../components/message.js';
import { listCard } from '../components/table.js';
import { stepsButton, taskCard } from '../components/tasks.js';
import { timeView } from '../components/time.js';
import { card, emptyNote, stateBadge, withNote } from '../components/widgets.js';
import { finishedTasksQuery, fullName, tasks, vmParams, withNodeNames } from '../data/cluster.js';
import { now } from '../data/connection.js';
import { isOperator } from '../data/permissions.js';
import { cachedQuery } from '../data/query.js';
import { clock, duration, plural } from '../lib/format.js';
import { currentRoute, updateQuery, vmLink } from '../lib/route.js';
import { h, redraw } from '../lib/view.js';

const EVENTS_MAX = 3000;
const LINES_MAX = 200;
const DELETED_MAX = 10;
const FILTERS = { '': ['All', {}], refused: ['Rejected', { failed: true }], nodes: ['Nodes', { kind: 'node' }] };
const UNITS_MS = { ms: 1, s: 1e3, m: 6e4, h: 36e5, d: 864e5 };
const PERIODS = { '': 'Any time', '15m': 'Last 15m', '1h': 'Last 1h', '24h': 'Last 24h', '7d': 'Last 7d' };

const knownUsers = new Set();
const filtered = new WeakMap();

export function activity() {
  const runningTasks = tasks() ?? [];
  const deleted = cachedQuery('trash list', { limit: DELETED_MAX + 1 }).value?.vms ?? [];
  return {
    title: 'Activity',
    content: [
      h('header.title',
        h('h1', runningTasks.length ? plural(runningTasks.length, 'running task') : 'No running tasks')),
      taskCard(runningTasks),
      deleted.length > 0 && trash(deleted),
      filterBar(),
      tabs({ Events: events, 'Finished tasks': finishedTasks }, ['text', 'by', 'since']),
    ],
  };
}

const trash = deleted => card('Deleted VMs that can be restored',
  deleted.length > DELETED_MAX && h('small', `the latest ${DELETED_MAX}`),
  h('ul.items', deleted.slice(0, DELETED_MAX).map(vm => h('li', { key: vm.id },
    h('div', h('a', { href: vmLink(vm) }, fullName(vm)), ' ',
      h('small', 'deleted ', timeView(vm.deleted_ms), ', expires ', timeView(vm.kept_until_ms))),
    isOperator(vm.tenant) && changeButton('Undelete', () => undelete(vm), 'small'),
    actionButton(action('Delete permanently', 'trash delete', ['operator', vm.tenant], {
      of: fullName(vm), targets: [{ ...vmParams(vm), id: vm.id }], without: ['tenant'],
    }), 'small plain')))));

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
  const { text = '', by, since } = currentRoute().query;
  const { value, failure } = cachedQuery('event list', { n: EVENTS_MAX, by, since, ...values });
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

const truncationNote = () =>
  emptyNote('Only recent events are shown. Use ', h('code', 'blixard event list'), ' to see all stored events.');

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
  const lines = value ? linesOfEvents(matches, EVENTS_MAX) : [];
  const choices = Object.entries(FILTERS).map(([key, [title]]) =>
    h('button.plain.small', { 'aria-pressed': key === only, onclick: () => updateQuery({ only: key }) }, title));
  return card('Events', choices,
    value ? eventList(lines.slice(0, LINES_MAX)) : failure && errorNotice(failure),
    (lines.length > LINES_MAX || value?.events.length >= EVENTS_MAX) && truncationNote());
}
