// What every screen needs: all VMs, all hosts, the cluster's status, the tasks. Each is null until its first answer.
import { natural } from '../lib/format.js';
import { read } from './api.js';
import { asked, isPassing } from './query.js';

const VM_FIELDS = 'id,name,tenant,desired,phase,phase_ms,node,reason,vcpus,memory_bytes,labels,nics,disks,health';
const PAGES_MAX = 5;

async function allPages(command, values) {
  let page = await read(command, values);
  let all = page.vms;
  for (let pages = 1; page.truncated && pages < PAGES_MAX; pages++) {
    page = await read(command, { ...values, after: page.next });
    all = all.concat(page.vms);
  }
  return { vms: all.sort((a, b) => natural(fullName(a), fullName(b))), truncated: page.truncated };
}

const vmList = () => asked('vm list', { fields: VM_FIELDS }, { get: allPages });
const nodeList = () => asked('node list', {}, { everyMs: 10000 });

export const vms = () => vmList().value?.vms ?? null;
export const hasMoreVms = () => Boolean(vmList().value?.truncated);
export const status = () => asked('cluster status', {}, { everyMs: 5000 }).value;
export const tasks = () => asked('task list', { limit: 200 }, { everyMs: 3000 }).value?.tasks ?? null;

/** Why the list of VMs is not up to date, though the node answers; or null. */
export const listFailure = () => isPassing(vmList()) || !vms() ? vmList().failure : null;

/** With the words of the command line's tables for `state`, and what `cluster status` says of each. */
export function hosts() {
  const nodes = nodeList().value?.nodes;
  if (!nodes) return null;
  const members = new Map(status()?.nodes.map(member => [member.id, member]));
  const forecasts = new Map(status()?.one_host?.nodes.map(forecast => [forecast.node, forecast]));
  return nodes.filter(node => node.state !== 'left').map(node => {
    const member = members.get(node.id);
    const state = member?.state || node.state;
    const word = state === 'draining' ? 'leaving' : state === 'cordoned' && node.draining ? 'draining' : state;
    return { ...node, name: hostName(node.id), state: word, member, ifItFailed: forecasts.get(node.id) };
  });
}

let named = { nodes: null, names: new Map() };

/** Hosts that share a name go by their numbers: a command could not tell them apart. */
function names() {
  const nodes = nodeList().value?.nodes;
  const hasOwnName = node => !nodes.some(other => other !== node && other.name === node.name && other.state !== 'left');
  if (nodes !== named.nodes) {
    named = { nodes, names: new Map(nodes?.map(node => [node.id, hasOwnName(node) ? node.name : ''])) };
  }
  return named.names;
}

export const hostName = id => id ? names().get(id) || `node-${id}` : '';

/** "node 2" and "node rack-7" in a sentence become what the page calls that host. Commands stay as they are. */
export const withHostNames = text => text.replace(/`[^`]*`|\bnode ([\w.-]*\w)/g, (all, word) =>
  names().has(Number(word)) ? hostName(Number(word)) : [...names().values()].includes(word) ? word : all);

export const fullName = ({ tenant, name }) => tenant && tenant !== 'default' ? `${tenant}/${name}` : name;

/** The members of a request that name this VM. */
export const reference = ({ tenant, name }, member = 'name') =>
  ({ [member]: name, ...tenant && tenant !== 'default' && { tenant } });

/** Its phase, unless it runs and fails its health check. */
export const vmState = vm => vm.phase === 'running' && vm.health?.state === 'unwell' ? 'unwell' : vm.phase;

export const vmSince = vm => vmState(vm) === 'unwell' ? vm.health.since_ms : vm.phase_ms;

export const vmReason = vm => withHostNames(vm.reason || (vm.health?.reason ?? ''));
