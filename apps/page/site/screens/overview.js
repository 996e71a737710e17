// The Overview screen: cluster health, failover capacity, issues that need attention, and recent events.
import { openCreate } from '../actions/create.js';
import { changeButton } from '../components/buttons.js';
import { eventList, linesOfEvents } from '../components/events.js';
import { icon } from '../components/icons.js';
import { messageView } from '../components/message.js';
import { taskList } from '../components/tasks.js';
import { badge, card, meter, stateBadge } from '../components/widgets.js';
import { nodeName, nodes, status, tasks, vmState, vms } from '../data/cluster.js';
import { outage } from '../data/connection.js';
import { forecastText } from '../data/forecast.js';
import { findIssues } from '../data/issues.js';
import { cachedQuery } from '../data/query.js';
import { number, plural, shortList, size, sizeOf } from '../lib/format.js';
import { link } from '../lib/route.js';
import { h } from '../lib/view.js';

const EVENTS_MAX = 200;
const NODES_MAX = 8;
const ISSUES_MAX = 12;

export function overview() {
  const all = vms();
  const members = nodes();
  const events = cachedQuery('event list', { n: EVENTS_MAX }).value;
  const runningTasks = tasks()?.filter(task => !task.part_of) ?? [];
  const issues = findIssues(all, members, cachedQuery('policy list').value?.policies ?? []);
  return {
    title: 'Overview',
    content: [
      h('header.title', headline(all, issues)),
      h('div.tiles', failoverTile(members), vmsTile(all), capacityTile(members)),
      issues.length > 0 && card('Needs attention', issues.length > ISSUES_MAX && h('small', `the first ${ISSUES_MAX}`),
        h('ul.issues', issues.slice(0, ISSUES_MAX).map(issueRow))),
      runningTasks.length > 0 && card('Running tasks', null, taskList(runningTasks)),
      card('Nodes', h('a', { href: '#/nodes' }, 'All nodes'), nodeTable(members)),
      events && card('Recent events', h('a', { href: '#/activity' }, 'All activity'),
        eventList(linesOfEvents(events, EVENTS_MAX).slice(0, 6))),
    ],
  };
}

function headline(all, issues) {
  if (outage()) return h('h1', badge('idle', 'clock', 'The current state is unknown'));
  if (issues.length) {
    const tone = issues.every(({ state }) => state === 'pending') ? 'warn' : 'bad';
    return h('h1', badge(tone, 'warning', `${plural(issues.length, 'issue needs', 'issues need')} attention`));
  }
  const hasReserve = status()?.one_host?.ok !== false;
  if (all.length) return h('h1', badge('good', 'check', hasReserve ? 'Everything is healthy' : 'No current issues'));
  return [h('h1', badge('good', 'check', 'Ready for your first VM')), changeButton('Create a VM', () => openCreate())];
}

const tile = (href, question, answer, detail) =>
  h('a.card.tile', { href }, h('small', question), h('b', answer), h('span.muted', detail));

function failoverTile(nodes) {
  const reserve = status()?.one_host;
  const answer = (...rest) => tile('#/nodes', 'Can one node fail safely?', ...rest);
  if (nodes.length === 1) return answer(badge('idle', 'blocked', 'No'), 'the cluster has only one node');
  if (!reserve?.nodes.length) return answer('Not known yet', '');
  if (reserve.ok) return answer(badge('good', 'check', 'Yes'), 'its VMs would start on other nodes');
  const critical = reserve.nodes.filter(one => !one.ok);
  if (critical.some(one => !one.majority)) {
    return answer(badge('bad', 'warning', 'No'), 'the cluster would lose its majority');
  }
  const names = critical.length === nodes.length ? 'any node'
    : shortList(critical.map(one => nodeName(one.node)), 2, 'or');
  return answer(badge('warn', 'warning', 'Some VMs would wait'), `if ${names} failed`);
}

function vmsTile(all) {
  const counts = new Map([['running', 0]]);
  for (const vm of all) counts.set(vmState(vm), (counts.get(vmState(vm)) ?? 0) + 1);
  const [running, ...others] = [...counts].map(([state, n]) => `${number(n)} ${state}`);
  return tile('#/vms', 'VMs', running, others.join(', ') || (all.length ? 'all VMs' : 'none yet'));
}

/** Sums the unallocated capacity of the nodes that accept new VMs. */
export function freeCapacity(nodes) {
  const free = key => nodes.filter(node => node.state === 'ready')
    .map(node => Math.max(0, node.capacity[key] - node.allocated[key]));
  const total = key => free(key).reduce((a, b) => a + b, 0);
  return { memory: total('memory_bytes'), vcpus: total('vcpus'), largest: Math.max(0, ...free('memory_bytes')) };
}

function capacityTile(nodes) {
  const { memory, vcpus, largest } = freeCapacity(nodes);
  return tile('#/nodes', 'Free capacity', size(memory),
    `${plural(vcpus, 'vCPU')}; at most ${size(largest)} on one node`);
}

const issueRow = ({ state, name, text, href }) => h('li', h('a', { href },
  stateBadge(state), h('b.truncate', name), h('span.muted', messageView(text.replaceAll('`', ''))), icon('right')));

function nodeTable(nodes) {
  const isHealthy = node => Number(node.state === 'ready' && node.failureForecast?.ok !== false);
  const shown = nodes.length <= NODES_MAX ? nodes
    : nodes.toSorted((a, b) => isHealthy(a) - isHealthy(b)).slice(0, NODES_MAX);
  return h('table.nodes',
    h('tr', ['Node', 'State', 'vCPUs', 'Memory', 'If it fails'].map(title => h('th', title))),
    shown.map(({ id, name, state, allocated, capacity, failureForecast }) => h('tr', { key: id },
      h('td', h('a', { href: link(['vms'], { q: name }) }, name)),
      h('td', stateBadge(state)),
      h('td', meter('vCPUs', allocated.vcpus, capacity.vcpus, `${allocated.vcpus} of ${capacity.vcpus}`)),
      h('td', meter('Memory', allocated.memory_bytes, capacity.memory_bytes,
        sizeOf(allocated.memory_bytes, capacity.memory_bytes))),
      h('td', { class: failureForecast?.ok && 'muted' }, failureForecast && forecastText(failureForecast)))));
}
