// The screen for a single node: its problems, its load, its VMs and pools, and its maintenance.
import { nodeActions } from '../actions/nodes.js';
import { actionButton, changeMenu } from '../components/buttons.js';
import { eventList, linesOfEvents } from '../components/events.js';
import { issueCard, objectHeading } from '../components/heading.js';
import { messageView } from '../components/message.js';
import { nodeStatsCard } from '../components/stats.js';
import { vmCard } from '../components/table.js';
import { taskCard } from '../components/tasks.js';
import { card, labelTexts, meter, propertyList, stateBadge, tags, withNote } from '../components/widgets.js';
import { fullName, nodes, tasks, vmState } from '../data/cluster.js';
import { forecastText } from '../data/forecast.js';
import { allOf, nodeIssues } from '../data/issues.js';
import { cachedQuery } from '../data/query.js';
import { clock, plural, size, sizeOf } from '../lib/format.js';
import { link, vmLink } from '../lib/route.js';
import { h } from '../lib/view.js';
import { leftoverCard, poolCard } from './storage.js';

const HISTORY_MAX = 10;
const PARENT = { title: 'Nodes', href: link(['nodes']) };
const ROLES = { follower: 'voter', learner: 'does not vote' };

export function nodeScreen(name) {
  const node = nodes().find(one => one.name === name || String(one.id) === name);
  if (!node) {
    return { title: name, content: [objectHeading(PARENT, name), h('p.notice.idle', 'This node does not exist.')] };
  }
  const actions = nodeActions(node);
  const main = actions.splice(0, node.draining ? 1 : 2);
  const isHere = item => item.node === node.id;
  const role = node.member?.role;
  return {
    title: node.name,
    content: [
      objectHeading(PARENT, node.name,
        h('p.subtitle', stateBadge(node.state), role && h('span.muted', `· ${ROLES[role] ?? role}`)),
        h('div.buttons', main.map(one => actionButton(one, '')), changeMenu('More', actions))),
      issueCard(issuesOf(node)),
      taskCard(tasks()?.filter(task => isHere(task) || task.to === node.id)),
      h('div.columns',
        h('div.stack', role !== 'witness' && nodeStatsCard(node), vms(node), poolCard(node),
          leftoverCard([node]), history(node)),
        h('div.stack', maintenance(node), capacity(node), details(node))),
    ],
  };
}

function issuesOf(node) {
  const { id, name, failureForecast: forecast } = node;
  const ifItFails = forecast?.ok === false && nodes().length > 1 && `if it fails: ${forecastText(forecast)}`;
  return allOf(nodeIssues(id), [ifItFails && { state: 'unprotected', name, text: ifItFails }]);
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
}, { terms: `node:${node.id}`, fields: 'name,tenant,node,phase,health,vcpus,memory_bytes' });

function history({ id, name }) {
  const result = cachedQuery('event list', { node: id, kind: 'node', n: HISTORY_MAX }).value;
  return result && card('History', h('a', { href: link(['activity'], { only: 'nodes', text: name }) }, 'All events'),
    eventList(linesOfEvents(result, HISTORY_MAX), { showSubject: false }));
}

const maintenance = node => card('Maintenance', null, propertyList([
  ['If it fails', node.failureForecast && forecastText(node.failureForecast)],
  ['Replicas', node.keeps_replicas_until_ms && `stay here until ${clock(node.keeps_replicas_until_ms)}`],
  ['Drained', node.drained_vms && `${plural(node.drained_vms, 'VM')} can migrate back`],
  ['Patching', node.has_maintenance_hook ? 'a hook is installed'
    : withNote('no hook', 'needed for "Patch and reboot"')],
]));

function allocation({ allocated, capacity }, title, key) {
  const text = key === 'vcpus' ? `${allocated[key]} of ${capacity[key]}` : sizeOf(allocated[key], capacity[key]);
  return capacity[key] > 0 && meter(title, allocated[key], capacity[key], text);
}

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
