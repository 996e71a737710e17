// The Activity screen: running tasks, deleted VMs that can be restored, and the event log.
import { undelete } from '../actions/vms.js';
import { action, actionButton, changeButton } from '../components/buttons.js';
import { errorNotice } from '../components/error_notice.js';
import { eventList, linesOfEvents } from '../components/events.js';
import { taskCard } from '../components/tasks.js';
import { card, emptyNote } from '../components/widgets.js';
import { fullName, tasks, vmParams } from '../data/cluster.js';
import { isOperator } from '../data/permissions.js';
import { cachedQuery } from '../data/query.js';
import { clock, plural } from '../lib/format.js';
import { currentRoute, updateQuery, vmLink } from '../lib/route.js';
import { h } from '../lib/view.js';

const EVENTS_MAX = 3000;
const LINES_MAX = 200;
const DELETED_MAX = 10;
const FILTERS = { '': ['All', {}], refused: ['Rejected', { failed: true }], nodes: ['Nodes', { kind: 'node' }] };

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
      events(),
    ],
  };
}

const trash = deleted => card('Deleted VMs that can be restored',
  deleted.length > DELETED_MAX && h('small', `the latest ${DELETED_MAX}`),
  h('ul.items', deleted.slice(0, DELETED_MAX).map(vm => h('li', { key: vm.id },
    h('div', h('a', { href: vmLink(vm) }, fullName(vm)), ' ',
      h('small', `deleted ${clock(vm.deleted_ms)}, kept until ${clock(vm.kept_until_ms)}`)),
    isOperator(vm.tenant) && changeButton('Undelete', () => undelete(vm), 'small'),
    actionButton(action('Delete permanently', 'trash delete', ['operator', vm.tenant], {
      of: fullName(vm), targets: [{ ...vmParams(vm), id: vm.id }], without: ['tenant'], danger: true,
    }), 'small plain')))));

function events() {
  const only = Object.hasOwn(FILTERS, currentRoute().query.only) ? currentRoute().query.only : '';
  const { value, failure } = cachedQuery('event list', { n: EVENTS_MAX, ...FILTERS[only][1] });
  const lines = value ? linesOfEvents(value, EVENTS_MAX) : [];
  const choices = Object.entries(FILTERS).map(([key, [title]]) =>
    h('button.plain.small', { 'aria-pressed': key === only, onclick: () => updateQuery({ only: key }) }, title));
  return card('Events', choices,
    value ? eventList(lines.slice(0, LINES_MAX)) : failure && errorNotice(failure),
    (lines.length > LINES_MAX || value?.events.length >= EVENTS_MAX) &&
      emptyNote('Only recent events are shown. Use ', h('code', 'blixard event list'), ' to see all stored events.'));
}
