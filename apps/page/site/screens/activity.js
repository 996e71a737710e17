// What is going on, who did what, and what can still be taken back.
import { undelete } from '../actions/vms.js';
import { changeButton } from '../components/buttons.js';
import { refusal } from '../components/error_notice.js';
import { eventList, linesOfEvents } from '../components/events.js';
import { taskList } from '../components/tasks.js';
import { card, nothing } from '../components/widgets.js';
import { fullName, tasks } from '../data/cluster.js';
import { operates } from '../data/permissions.js';
import { asked } from '../data/query.js';
import { clock, count } from '../lib/format.js';
import { here, refine, vmLink } from '../lib/route.js';
import { h } from '../lib/view.js';

const EVENTS_MAX = 3000;
const LINES_MAX = 200;
const DELETED_MAX = 10;
const FILTERS = { '': ['All', {}], refused: ['Refused', { failed: true }], hosts: ['Hosts', { kind: 'node' }] };

export function activity() {
  const underWay = tasks() ?? [];
  const deleted = asked('trash list', { limit: DELETED_MAX + 1 }).value?.vms ?? [];
  return {
    title: 'Activity',
    content: [
      h('header.title', h('h1', underWay.length ? `${count(underWay.length, 'task is', 'tasks are')} under way`
        : 'Nothing is under way')),
      underWay.length > 0 && card('Under way', null, taskList(underWay)),
      deleted.length > 0 && trash(deleted),
      events(),
    ],
  };
}

const trash = deleted => card('Deleted VMs that can be taken back',
  deleted.length > DELETED_MAX && h('small', `the last ${DELETED_MAX}`),
  h('ul.things', deleted.slice(0, DELETED_MAX).map(vm => h('li', { key: vm.id },
    h('div', h('a', { href: vmLink(vm) }, fullName(vm)), ' ',
      h('small', `deleted ${clock(vm.deleted_ms)}, kept until ${clock(vm.kept_until_ms)}`)),
    operates(vm.tenant) && changeButton('Undelete', () => undelete(vm), 'small')))));

function events() {
  const only = Object.hasOwn(FILTERS, here().query.only) ? here().query.only : '';
  const { value, failure } = asked('event list', { n: EVENTS_MAX, ...FILTERS[only][1] });
  const lines = value ? linesOfEvents(value, EVENTS_MAX) : [];
  const choices = Object.entries(FILTERS).map(([key, [title]]) =>
    h('button.plain.small', { 'aria-pressed': key === only, onclick: () => refine({ only: key }) }, title));
  return card('Events', choices,
    value ? eventList(lines.slice(0, LINES_MAX)) : failure && refusal(failure),
    (lines.length > LINES_MAX || value?.events.length >= EVENTS_MAX) &&
      nothing('These are the last ones. ', h('code', 'blixard event list'), ' has all that are kept.'));
}
