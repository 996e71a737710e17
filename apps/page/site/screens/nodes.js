// The Nodes screen: each node's state, capacity and usage, with buttons to drain or cordon it.
import { drain, invite, migrateBack, runNodeCommand } from '../actions/nodes.js';
import { changeButton } from '../components/buttons.js';
import { messageView } from '../components/message.js';
import { taskList } from '../components/tasks.js';
import { card, labelTexts, meter, propertyList, stateBadge } from '../components/widgets.js';
import { nodes, tasks, vms } from '../data/cluster.js';
import { connection } from '../data/connection.js';
import { forecastText } from '../data/forecast.js';
import { hasRole } from '../data/permissions.js';
import { cachedQuery } from '../data/query.js';
import { plural, size, sizeOf } from '../lib/format.js';
import { link } from '../lib/route.js';
import { h } from '../lib/view.js';
import { freeCapacity } from './overview.js';

export function nodesScreen() {
  const all = nodes();
  const ready = all.filter(node => node.state === 'ready').length;
  const { memory, vcpus } = freeCapacity(all);
  const drains = tasks()?.filter(task => task.kind === 'drain') ?? [];
  const usage = new Map(cachedQuery('node top', {}, { everyMs: 5000 }).value?.nodes.map(node => [node.node, node]));
  const vmsOn = new Map();
  for (const { node } of vms()) vmsOn.set(node, (vmsOn.get(node) ?? 0) + 1);
  return {
    title: 'Nodes',
    content: [
      h('header.title',
        h('div',
          h('h1', `${ready === all.length ? '' : `${ready} of `}${plural(all.length, 'node')} ready`),
          h('p.subtitle.muted', `Free capacity: ${size(memory)} of memory and ${plural(vcpus, 'vCPU')}`)),
        hasRole('admin', '*') && changeButton('Add a node', invite)),
      drains.length > 0 && card('Running tasks', null, taskList(drains)),
      h('div.node-cards', all.map(node => nodeCard(node, vmsOn.get(node.id) ?? 0, usage.get(node.id)))),
    ],
  };
}

function usageLines({ figures: stats, cpus, memory_bytes }) {
  return [
    'cpu' in stats && cpus && `${Math.round(100 * stats.cpu / cpus)} % of ${plural(cpus, 'CPU')}`,
    'host_memory_bytes' in stats && memory_bytes && sizeOf(stats.host_memory_bytes, memory_bytes),
  ].filter(Boolean).map(text => h('p', text));
}

function nodeCard(node, vmCount, usage) {
  const { name, allocated, capacity, failureForecast } = node;
  const allocationRow = (title, key, text) =>
    [title, capacity[key] > 0 && meter(title, allocated[key], capacity[key], text(allocated[key], capacity[key]))];
  return h('section.card.node', { key: node.id, 'aria-label': name },
    h('header', h('h2', name, node.id === connection.leader && h('span.label', 'leader')), stateBadge(node.state)),
    propertyList([
      ['VMs', h('a', { href: link(['vms'], { q: name }) }, plural(vmCount, 'VM'))],
      allocationRow('vCPUs', 'vcpus', (part, whole) => `${part} of ${whole}`),
      allocationRow('Memory', 'memory_bytes', sizeOf),
      allocationRow('Disk', 'disk_bytes', sizeOf),
      ['Usage', usage ? usageLines(usage) : h('span.muted', 'no data')],
      ['If it fails', failureForecast && forecastText(failureForecast)],
      ['Labels', labelTexts(node.labels).map(text => h('span.label', text))],
      ['Network', node.backends.includes('qemu') && node.network_reason && messageView(node.network_reason)],
      ['QEMU', node.qemu && [node.qemu.version, node.qemu.cpus[0]].filter(Boolean).join(', ')],
      ['Address', h('code', node.address)],
      ['Version', node.version],
    ]),
    h('footer.buttons', node.draining ? changeButton('Undrain', () => runNodeCommand('undrain', node), 'small') : [
      changeButton('Drain', () => drain(node), 'small'),
      node.cordoned ? changeButton('Uncordon', () => runNodeCommand('uncordon', node), 'small')
        : changeButton('Cordon', () => runNodeCommand('cordon', node), 'small'),
    ], node.drained_vms > 0 && changeButton('Migrate VMs back', () => migrateBack(node), 'small')));
}
