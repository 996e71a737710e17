// The data that all screens share: the VMs, the nodes, the cluster status and the tasks. Each accessor returns null
// until its first response arrives.
import { naturalCompare } from '../lib/format.js';
import { read } from './api.js';
import { cachedQuery, hasTransientError } from './query.js';
import { displayTerm } from './terms.js';

const VM_FIELDS = 'id,name,tenant,desired,phase,phase_ms,node,reason,vcpus,memory_bytes,labels,nics,disks,health,' +
  'reported_addresses';
const PAGES_MAX = 5;

async function allPages(command, values) {
  let page = await read(command, values);
  let all = page.vms;
  for (let pages = 1; page.truncated && pages < PAGES_MAX; pages++) {
    page = await read(command, { ...values, after: page.next });
    all = all.concat(page.vms);
  }
  return { vms: all.sort((a, b) => naturalCompare(fullName(a), fullName(b))), truncated: page.truncated };
}

const vmList = () => cachedQuery('vm list', { fields: VM_FIELDS }, { get: allPages });
const nodeList = () => cachedQuery('node list', {}, { everyMs: 10000 });

export const vms = () => vmList().value?.vms ?? null;
export const hasMoreVms = () => Boolean(vmList().value?.truncated);
export const status = () => cachedQuery('cluster status', {}, { everyMs: 5000 }).value;
export const tasks = () => cachedQuery('task list', { limit: 200 }, { everyMs: 3000 }).value?.tasks ?? null;

/** Returns the error that keeps the VM list from being updated, or null. */
export const listFailure = () => hasTransientError(vmList()) || !vms() ? vmList().failure : null;

/** Returns the nodes, combined with their entries in `cluster status`. `state` is worded as in the CLI's tables. */
export function nodes() {
  const all = nodeList().value?.nodes;
  if (!all) return null;
  const members = new Map(status()?.nodes.map(member => [member.id, member]));
  const forecasts = new Map(status()?.one_host?.nodes.map(forecast => [forecast.node, forecast]));
  return all.filter(node => node.state !== 'left').map(node => {
    const member = members.get(node.id);
    const state = member?.state || node.state;
    const shown = state === 'draining' ? 'leaving' : state === 'cordoned' && node.draining ? 'draining' : state;
    return { ...node, name: nodeName(node.id), state: shown, member, failureForecast: forecasts.get(node.id) };
  });
}

let nameCache = { source: null, names: new Map() };

/** Maps node ids to names. A name that several nodes share maps to '', because it is ambiguous in commands. */
function nodeNames() {
  const all = nodeList().value?.nodes;
  const hasUniqueName = node =>
    !all.some(other => other !== node && other.name === node.name && other.state !== 'left');
  if (all !== nameCache.source) {
    nameCache = { source: all, names: new Map(all?.map(node => [node.id, hasUniqueName(node) ? node.name : ''])) };
  }
  return nameCache.names;
}

export const nodeName = id => id ? nodeNames().get(id) || `node-${id}` : '';

/** Replaces "node 2" or "node rack-7" in a message with the node's display name. Leaves commands in backticks alone. */
export const withNodeNames = text => text.replace(/`[^`]*`|\bnode ([\w.-]*\w)/g, (all, word) =>
  nodeNames().has(Number(word)) ? nodeName(Number(word)) : [...nodeNames().values()].includes(word) ? word : all);

export const fullName = ({ tenant, name }) => tenant && tenant !== 'default' ? `${tenant}/${name}` : name;

/** Returns the request parameters that identify a VM. */
export const vmParams = ({ tenant, name }, member = 'name') =>
  ({ [member]: name, ...tenant && tenant !== 'default' && { tenant } });

/** Returns the VM's phase, or 'unhealthy' if the VM is running but fails its health check. */
export const vmState = vm =>
  vm.phase === 'running' && displayTerm(vm.health?.state) === 'unhealthy' ? 'unhealthy' : vm.phase;

export const vmSince = vm => vmState(vm) === 'unhealthy' ? vm.health.since_ms : vm.phase_ms;

export const vmReason = vm => withNodeNames(vm.reason || (vm.health?.reason ?? ''));
