// The Overview screen: cluster health, failover capacity, issues that need attention, and recent events.
import { eventList, linesOfEvents } from '../components/events.js';
import { issueCard, statusHeading } from '../components/heading.js';
import { tableView } from '../components/table.js';
import { taskCard } from '../components/tasks.js';
import { badge, card } from '../components/widgets.js';
import { nodeName, nodes, status, tasks } from '../data/cluster.js';
import { outage } from '../data/connection.js';
import { clusterIssues } from '../data/issues.js';
import { cachedQuery } from '../data/query.js';
import { searchVms } from '../data/vm_search.js';
import { number, plural, shortList, size } from '../lib/format.js';
import { h } from '../lib/view.js';
import { nextSteps } from './next_steps.js';
import { NODE_COLUMNS, freeCapacity, mostUrgentFirst } from './nodes.js';

const EVENTS_MAX = 30;
const NODES_MAX = 8;

export function overview() {
  // Every search returns the counts of all VMs. One with few matches is cheaper for the node.
  const counts = searchVms('failed', { fields: 'name', limit: 1 }).value;
  const members = nodes();
  const events = cachedQuery('event list', { n: EVENTS_MAX }).value;
  const issues = clusterIssues();
  const isEmpty = counts?.states.length === 0;
  const allWell = status()?.one_host?.ok === false ? 'No current issues' : 'Everything is healthy';
  return {
    title: 'Overview',
    content: [
      statusHeading(issues, isEmpty ? 'Ready for your first VM' : allWell),
      h('div.tiles', failoverTile(members), vmsTile(counts), capacityTile(members)),
      issueCard(issues),
      nextSteps(isEmpty),
      taskCard(tasks()?.filter(task => !task.part_of)),
      card('Nodes', h('a', { href: '#/nodes' }, 'All nodes'),
        tableView({ columns: NODE_COLUMNS, nameOf: node => node.name }, mostUrgentFirst(members).slice(0, NODES_MAX))),
      events && card('Recent events', h('a', { href: '#/activity' }, 'All activity'),
        eventList(linesOfEvents(events, EVENTS_MAX).slice(0, 6))),
    ],
  };
}

const tile = (href, question, answer, detail) =>
  h('a.card.tile', { href }, h('small', question), h('b', answer), h('span.muted', detail));

function failoverTile(nodes) {
  const reserve = status()?.one_host;
  const answer = (...rest) => tile('#/nodes', 'Can one node fail safely?', ...rest);
  if (nodes.length === 1) return answer(badge('idle', 'blocked', 'No'), 'the cluster has only one node');
  if (outage()) return answer('Unknown', 'this node has no contact with a majority');
  if (!reserve?.nodes.length) return answer('Not known yet', '');
  if (reserve.ok) return answer(badge('good', 'check', 'Yes'), 'its VMs would start on other nodes');
  const critical = reserve.nodes.filter(one => !one.ok);
  if (critical.some(one => !one.majority)) {
    return answer(badge('bad', 'warning', 'No'), 'the cluster would lose its majority');
  }
  const atRisk = critical.find(one => one.risk);
  if (atRisk) return answer(badge('warn', 'warning', 'At risk'), `if ${nodeName(atRisk.node)} failed, ${atRisk.risk}`);
  const names = critical.length === nodes.length ? 'any node'
    : shortList(critical.map(one => nodeName(one.node)), 2, 'or');
  return answer(badge('warn', 'warning', 'Some VMs would wait'), `if ${names} failed`);
}

function vmsTile(counts) {
  if (outage()?.silent) return tile('#/vms', 'VMs', 'Unknown', '');
  if (outage()) return tile('#/vms', 'VMs', badge('bad', 'paused', 'Frozen'), 'on every node that has no majority');
  if (!counts) return tile('#/vms', 'VMs', 'Not known yet', '');
  const running = counts.states.find(({ state }) => state === 'running')?.count ?? 0;
  const others = counts.states.filter(({ state }) => state !== 'running')
    .map(({ state, count }) => `${number(count)} ${state}`);
  return tile('#/vms', 'VMs', `${number(running)} running`, others.join(', ') || (running ? 'all VMs' : 'none yet'));
}

function capacityTile(nodes) {
  if (outage()) return tile('#/nodes', 'Not allocated', 'Unknown', '');
  const { memory, vcpus, largest } = freeCapacity(nodes);
  return tile('#/nodes', 'Not allocated', `${size(memory)} of memory`,
    `${plural(vcpus, 'vCPU')}; at most ${size(largest)} on one node`);
}
