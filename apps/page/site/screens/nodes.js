// The Nodes screen: each node's state and capacity, and what its failure would mean.
import { clusterActions, invite, nodeActions } from '../actions/nodes.js';
import { actionButton, changeMenu } from '../components/buttons.js';
import { issueCard } from '../components/heading.js';
import { pathCards } from '../components/paths.js';
import { listCard } from '../components/table.js';
import { taskCard } from '../components/tasks.js';
import { badge, meter, stateBadge, tags } from '../components/widgets.js';
import { nodeUsage, nodes, pools, tasks } from '../data/cluster.js';
import { connection, outage } from '../data/connection.js';
import { forecastText } from '../data/forecast.js';
import { screenIssues } from '../data/issues.js';
import { number, plural, roughSize, size, sizeOf } from '../lib/format.js';
import { nodeLink } from '../lib/route.js';
import { h } from '../lib/view.js';

const TASK_KINDS = ['drain', 'maintenance', 'rebalance', 'removal', 'power-off'];

/** Renders how much of a resource the whole host uses. */
const usageColumn = (title, key, totalKey, text) => ({ id }) => {
  const { figures, [totalKey]: total } = nodeUsage().get(id) ?? {};
  return total > 0 && key in figures && meter(title, figures[key], total, text(figures[key], total));
};
const sizeUsed = (part, whole) => `${roughSize(part)} of ${roughSize(whole)}`;

/** A sum would hide a full pool, so a node with several shows the fullest. */
function diskUsed(node) {
  const own = pools()?.filter(pool => pool.node === node.id && pool.size_bytes > 0) ?? [];
  const share = pool => Number(pool.state === 'filling') + pool.used_bytes / pool.size_bytes;
  const [pool] = own.toSorted((a, b) => share(b) - share(a));
  // Other files can fill a pool's file system too, so its own usage would mislead.
  if (pool?.state === 'filling') return badge('warn', 'warning', `${pool.name}: over 90 %`);
  return own.length < 2 ? usageColumn('Disk used', 'disk_stored_bytes', 'disk_bytes', sizeUsed)(node)
    : meter('Disk used', pool.used_bytes, pool.size_bytes,
      `${pool.name}: ${sizeUsed(pool.used_bytes, pool.size_bytes)}`);
}

export const NODE_COLUMNS = {
  Node: ({ id, name, member }) => {
    const role = id === connection.leader ? 'leader' : member?.role === 'witness' && 'witness';
    return [h('a', { href: nodeLink(name) }, name), role && [' ', tags([role])]];
  },
  State: node => stateBadge(node.state),
  'CPU used': usageColumn('CPU used', 'cpu', 'cpus', (part, cpus) => `${part.toFixed(2)} of ${cpus}`),
  'Memory used': usageColumn('Memory used', 'host_memory_bytes', 'memory_bytes', sizeUsed),
  'Disk used': diskUsed,
  Allocated: ({ allocated, capacity }) => capacity.vcpus > 0 && [
    h('small.truncate', `${allocated.vcpus} of ${plural(capacity.vcpus, 'vCPU')}`),
    h('small.truncate', sizeOf(allocated.memory_bytes, capacity.memory_bytes)),
  ],
  'If it fails': ({ failureForecast: forecast }) =>
    forecast && !outage() && h('span', { class: forecast.ok && 'muted' }, forecastText(forecast)),
};

export function mostUrgentFirst(all) {
  const rank = node => node.state !== 'ready' ? 0 : node.failureForecast?.ok === false ? 1 : 2;
  return all.length > 8 ? all.toSorted((a, b) => rank(a) - rank(b)) : all;
}

/** Sums the unallocated capacity of the nodes that accept new VMs. */
export function freeCapacity(all) {
  const free = key => all.filter(node => node.state === 'ready')
    .map(node => Math.max(0, node.capacity[key] - node.allocated[key]));
  const total = key => free(key).reduce((a, b) => a + b, 0);
  return { memory: total('memory_bytes'), vcpus: total('vcpus'), largest: Math.max(0, ...free('memory_bytes')) };
}

export function nodesScreen() {
  const all = nodes();
  const ready = all.filter(node => node.state === 'ready').length;
  const readyText = `${ready === all.length ? '' : `${ready} of `}${plural(all.length, 'node')} ready`;
  const { memory, vcpus } = freeCapacity(all);
  const usage = nodeUsage();
  const { Node, State, ...others } = NODE_COLUMNS;
  const columns = { Node, State, VMs: ({ id }) => usage.has(id) && number(usage.get(id).vms), ...others };
  return {
    title: 'Nodes',
    content: [
      h('header.title',
        h('div',
          h('h1', outage()?.title ?? readyText),
          !outage() && h('p.subtitle.muted', `Not allocated: ${size(memory)} of memory and ${plural(vcpus, 'vCPU')}`)),
        h('div.buttons', actionButton(invite(), ''), changeMenu('Cluster', clusterActions()))),
      issueCard(screenIssues('nodes')),
      taskCard(tasks()?.filter(task => TASK_KINDS.includes(task.kind))),
      listCard({ title: 'Nodes', columns, nameOf: node => node.name, actions: nodeActions },
        { value: all }, mostUrgentFirst),
      pathCards(all.length),
    ],
  };
}
