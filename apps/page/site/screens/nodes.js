// Is there room, who leads, and may I drain this host?
import { bringBack, drain, invite, tell } from '../actions/nodes.js';
import { changeButton } from '../components/buttons.js';
import { prose } from '../components/message.js';
import { taskList } from '../components/tasks.js';
import { card, labelTexts, meter, pairs, state } from '../components/widgets.js';
import { hosts, tasks, vms } from '../data/cluster.js';
import { live } from '../data/connection.js';
import { forecastText } from '../data/issues.js';
import { hasRole } from '../data/permissions.js';
import { asked } from '../data/query.js';
import { count, size, sizeOf } from '../lib/format.js';
import { link } from '../lib/route.js';
import { h } from '../lib/view.js';
import { room } from './overview.js';

export function hostList() {
  const all = hosts();
  const ready = all.filter(host => host.state === 'ready').length;
  const { memory, vcpus } = room(all);
  const drains = tasks()?.filter(task => task.kind === 'drain') ?? [];
  const used = new Map(asked('node top', {}, { everyMs: 5000 }).value?.nodes.map(node => [node.node, node]));
  const vmsOn = new Map();
  for (const { node } of vms()) vmsOn.set(node, (vmsOn.get(node) ?? 0) + 1);
  return {
    title: 'Hosts',
    content: [
      h('header.title',
        h('div',
          h('h1', `${ready === all.length ? '' : `${ready} of `}${count(all.length, 'host')} ready`),
          h('p.standing.quiet', `There is room for ${size(memory)} of memory and ${count(vcpus, 'vCPU')}.`)),
        hasRole('admin', '*') && changeButton('Add a host', invite)),
      drains.length > 0 && card('Under way', null, taskList(drains)),
      h('div.host-cards', all.map(host => hostCard(host, vmsOn.get(host.id) ?? 0, used.get(host.id)))),
    ],
  };
}

function inUse({ figures, cpus, memory_bytes }) {
  return [
    'cpu' in figures && cpus && `${Math.round(100 * figures.cpu / cpus)} % of ${count(cpus, 'CPU')}`,
    'host_memory_bytes' in figures && memory_bytes && sizeOf(figures.host_memory_bytes, memory_bytes),
  ].filter(Boolean).map(text => h('p', text));
}

function hostCard(host, vmCount, used) {
  const { name, allocated, capacity, ifItFailed } = host;
  const given = (title, key, text) =>
    [title, capacity[key] > 0 && meter(title, allocated[key], capacity[key], text(allocated[key], capacity[key]))];
  return h('section.card.host', { key: host.id, 'aria-label': name },
    h('header', h('h2', name, host.id === live.leader && h('span.label', 'leader')), state(host.state)),
    pairs([
      ['VMs', h('a', { href: link(['vms'], { q: name }) }, count(vmCount, 'VM'))],
      given('vCPUs', 'vcpus', (part, whole) => `${part} of ${whole}`),
      given('Memory', 'memory_bytes', sizeOf),
      given('Disk', 'disk_bytes', sizeOf),
      ['In use now', used ? inUse(used) : h('span.quiet', 'not known')],
      ['If it failed', ifItFailed && forecastText(ifItFailed)],
      ['Labels', labelTexts(host.labels).map(text => h('span.label', text))],
      ['Network', host.backends.includes('qemu') && host.network_reason && prose(host.network_reason)],
      ['QEMU', host.qemu && [host.qemu.version, host.qemu.cpus[0]].filter(Boolean).join(', ')],
      ['Address', h('code', host.address)],
      ['Version', host.version],
    ]),
    h('footer.buttons', host.draining ? changeButton('Undrain', () => tell('undrain', host), 'small') : [
      changeButton('Drain', () => drain(host), 'small'),
      host.cordoned ? changeButton('Uncordon', () => tell('uncordon', host), 'small')
        : changeButton('Cordon', () => tell('cordon', host), 'small'),
    ], host.drained_vms > 0 && changeButton('Bring VMs back', () => bringBack(host), 'small')));
}
