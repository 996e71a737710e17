// The screen for a single node: its problems, its load, its VMs and pools, and its maintenance.
import { nodeActions } from '../actions/nodes.js';
import { actionButton, changeMenu } from '../components/buttons.js';
import { eventList, linesOfEvents } from '../components/events.js';
import { issueCard, objectHeading } from '../components/heading.js';
import { messageView } from '../components/message.js';
import { vmCard } from '../components/table.js';
import { taskCard } from '../components/tasks.js';
import { card, emptyNote, labelTexts, meter, propertyList, stateBadge, tags, withNote } from '../components/widgets.js';
import { fullName, nodeUsage, nodes, tasks, vmState } from '../data/cluster.js';
import { forecastText } from '../data/forecast.js';
import { allOf, nodeIssues } from '../data/issues.js';
import { cachedQuery } from '../data/query.js';
import { clock, plural, size, sizeOf } from '../lib/format.js';
import { link, vmLink } from '../lib/route.js';
import { h } from '../lib/view.js';
import { allocation } from './nodes.js';
import { leftoverCard, poolCard } from './storage.js';

const HISTORY_MAX = 10;
const PARENT = { title: 'Nodes', href: link(['nodes']) };
const ROLES = { follower: 'voter', learner: 'does not vote' };

export function nodeScreen(name) {
  const node = nodes().find(one => one.name === name || String(one.id) === name);
  if (!node) {
    return { title: name, content: [objectHeading(PARENT, name), h('p.notice.idle', 'This node does not exist.')] };
  }
  const [main, ...others] = nodeActions(node);
  const isHere = item => item.node === node.id;
  const role = node.member?.role;
  return {
    title: node.name,
    content: [
      objectHeading(PARENT, node.name,
        h('p.subtitle', stateBadge(node.state), role && h('span.muted', `· ${ROLES[role] ?? role}`)),
        h('div.buttons', actionButton(main, ''), changeMenu('More', others))),
      issueCard(issuesOf(node)),
      taskCard(tasks()?.filter(task => isHere(task) || task.to === node.id)),
      h('div.columns',
        h('div.stack', statistics(nodeUsage().get(node.id)), vms(node), poolCard(node), leftoverCard([node]),
          history(node)),
        h('div.stack', maintenance(node), capacity(node), details(node))),
    ],
  };
}

function issuesOf(node) {
  const { id, name, failureForecast: forecast } = node;
  const ifItFails = forecast?.ok === false && nodes().length > 1 && `if it fails: ${forecastText(forecast)}`;
  return allOf(nodeIssues(id), [ifItFails && { state: 'unprotected', name, text: ifItFails }]);
}

function statistics(usage) {
  if (!usage) return card('Statistics', null, emptyNote('The node is not reporting statistics.'));
  const { figures: now, cpus, memory_bytes, disk_bytes } = usage;
  const gauge = (title, part, whole, text) => h('figure', h('figcaption', h('small', title)),
    part == null || !whole ? h('span.muted', 'no data') : meter(title, part, whole, text(part, whole)));
  const { disk_read_bytes_per_second: read, disk_write_bytes_per_second: written } = now;
  return card('Statistics', h('small', 'of the whole host'), h('div.gauges',
    gauge('CPU', now.cpu, cpus, part => `${Math.round(100 * part / cpus)} % of ${plural(cpus, 'CPU')}`),
    gauge('Memory', now.host_memory_bytes, memory_bytes, sizeOf),
    gauge('Disk space', now.disk_stored_bytes, disk_bytes, sizeOf),
    h('figure', h('figcaption', h('small', 'Disk traffic')),
      h('small', read == null ? 'no data' : `${size(read)}/s read, ${size(written ?? 0)}/s written`))));
}

const vms = node => vmCard({
  title: 'VMs',
  columns: {
    VM: vm => h('a', { href: vmLink(vm) }, fullName(vm)),
    State: vm => stateBadge(vmState(vm)),
    Size: vm => `${plural(vm.vcpus, 'vCPU')}, ${size(vm.memory_bytes)}`,
  },
  nameOf: fullName,
  empty: 'No VMs are on this node.',
}, { terms: `node:${node.id}`, fields: 'name,tenant,phase,health,vcpus,memory_bytes' });

function history({ id }) {
  const result = cachedQuery('event list', { node: id, kind: 'node', n: HISTORY_MAX }).value;
  return result && card('History', null, eventList(linesOfEvents(result, HISTORY_MAX), { showSubject: false }));
}

const maintenance = node => card('Maintenance', null, propertyList([
  ['If it fails', node.failureForecast && forecastText(node.failureForecast)],
  ['Replicas', node.keeps_replicas_until_ms && `stay here until ${clock(node.keeps_replicas_until_ms)}`],
  ['Drained', node.drained_vms && `${plural(node.drained_vms, 'VM')} can migrate back`],
  ['Patching', node.has_maintenance_hook ? 'a hook is installed'
    : withNote('no hook', 'needed for "Patch and reboot"')],
]));

const capacity = node => card('Allocated to VMs', null, propertyList([
  ['vCPUs', allocation(node, 'vCPUs', 'vcpus')],
  ['Memory', allocation(node, 'Memory', 'memory_bytes')],
  ['Disk', allocation(node, 'Disk', 'disk_bytes')],
]));

const details = node => card('Details', null, propertyList([
  ['Address', h('code', node.address)],
  ['Labels', tags(labelTexts(node.labels))],
  ['Network', node.qemu && withNote(node.network, node.network_reason && messageView(node.network_reason))],
  ['QEMU', node.qemu && withNote(`${node.qemu.version} with ${node.accelerator.toUpperCase()}`, node.qemu.cpus[0])],
  ['Version', node.version],
]));
