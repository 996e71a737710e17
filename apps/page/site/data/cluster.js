// The data that all screens share: the nodes, the cluster status and the tasks. Each accessor returns null until its
// first response arrives.
import { read } from './api.js';
import { outage } from './connection.js';
import { cachedQuery, hasTransientError } from './query.js';
import { displayTerm } from './terms.js';

const TOP_TIMEOUT_MS = 2000;  // how long `node top` waits for a node

/** Most screens need only the names of the nodes, which rarely change. */
const nodeList = (isCostly = true) => cachedQuery('node list', {}, { everyMs: 10000, isCostly });

export const hasNodeNames = () => nodeList().value !== null;
export const statusQuery = () => cachedQuery('cluster status', {}, { everyMs: 2000, isLocal: true });
export const status = () => statusQuery().value;
export const pools = () => cachedQuery('pool list').value?.pools ?? null;

/** Listing tasks scans all VMs, so it is polled often only while there is progress to show. */
export function tasks() {
  const pollEvery = everyMs => cachedQuery('task list', {}, { everyMs }).value?.tasks ?? null;
  const known = pollEvery(10000);
  return known?.length ? pollEvery(3000) : known;
}

export const finishedTasksQuery = () => cachedQuery('task list', {}, { everyMs: 10000 });

const nodeTop = () => cachedQuery('node top', {}, { everyMs: 5000, isCostly: true, isLocal: true });

/** Returns the statistics of the nodes that respond, by node id. */
export const nodeUsage = () => new Map(nodeTop().value?.nodes.map(node => [node.node, node]));

/** Without a majority, returns the ids of the nodes that this one cannot reach. Returns null if that is not known. */
export function unreachableNodes() {
  const { value, failure, at } = nodeTop();
  const isCurrent = value && !failure && outage()?.silent === false && at > outage().since + 2 * TOP_TIMEOUT_MS;
  return isCurrent ? value.missing.map(({ node }) => node) : null;
}

const readVmUsage = async command => new Map((await read(command)).vms.map(vm => [fullName(vm), vm.figures]));

/** Maps the full names of the `running` VMs to their statistics. The more there are, the less often it is polled. */
export const vmUsage = running => !running ? null
  : cachedQuery('vm top', {}, { everyMs: Math.max(5000, 5 * running), isCostly: true, get: readVmUsage }).value;

/** Returns the error with which the cluster currently fails queries, or null. */
export const queryFailure = () => hasTransientError(nodeList()) || !hasNodeNames() ? nodeList().failure : null;

/** Returns the nodes, combined with their entries in `cluster status`. `state` is worded as in the CLI's tables. */
export function nodes() {
  const all = nodeList(false).value?.nodes;
  if (!all) return null;
  const members = new Map(status()?.nodes.map(member => [member.id, member]));
  const forecasts = new Map(status()?.one_host?.nodes.map(forecast => [forecast.node, forecast]));
  return all.filter(node => node.state !== 'left').map(node => {
    const member = members.get(node.id);
    const state = member?.state || node.state;
    const drain = node.drained ? 'drained' : 'draining';
    const shown = state === 'draining' ? 'leaving' : state === 'cordoned' && node.draining ? drain : state;
    const failureForecast = forecasts.get(node.id);
    const current = outage() ? stateInOutage(node.id, shown) : shown;
    return { ...node, name: nodeName(node.id), state: current, member, failureForecast };
  });
}

/** The stored states are out of date during an outage. Returns `ifReachable` only for a node that still responds. */
function stateInOutage(nodeId, ifReachable) {
  if (unreachableNodes()?.includes(nodeId)) return 'unreachable';
  return unreachableNodes() && nodeTop().value.nodes.some(({ node }) => node === nodeId) ? ifReachable : 'unknown';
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

export const tenantParam = ({ tenant }) => tenant && tenant !== 'default' ? { tenant } : {};

/** Returns the request parameters that identify a VM, or another object that belongs to a tenant. */
export const vmParams = (vm, member = 'name') => ({ [member]: vm.name, ...tenantParam(vm) });

/** Returns the VM's phase, or a special case of running: 'unhealthy', and during an outage 'frozen' or 'unknown'. */
export function vmState(vm) {
  if (vm.phase !== 'running') return vm.phase;
  if (outage()) return stateInOutage(vm.node, 'frozen').replace('unreachable', 'unknown');
  return displayTerm(vm.health?.state) === 'unhealthy' ? 'unhealthy' : vm.phase;
}

export const vmSince = vm => vmState(vm) === 'unhealthy' ? vm.health.since_ms : vm.phase_ms;

export const vmReason = vm => withNodeNames(vm.reason || (vm.health?.reason ?? ''));

/** Returns "before" for the snapshot "web@before". */
export const shortName = snapshot => snapshot.name.split('@').at(-1);
