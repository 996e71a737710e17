// The columns of the VM list. The node sorts by most of them. It cannot sort by usage, because each node measures only
// its own VMs, so the columns that have a `rank` are sorted here.
import { labelLinks, stateBadge } from '../components/widgets.js';
import { backupCoverage, stateWithoutPolicy } from '../data/backups.js';
import { fullName, nodeName, vmReason, vmSince, vmState, vmUsage } from '../data/cluster.js';
import { now } from '../data/connection.js';
import { clock, duration, naturalCompare, plural, roughSize, size } from '../lib/format.js';
import { vmLink } from '../lib/route.js';
import { h } from '../lib/view.js';

/** What the columns show besides the VMs. A part is null while it is loading. */
export const columnData = states => ({
  usage: vmUsage(states.filter(({ state }) => ['running', 'unhealthy'].includes(state))
    .reduce((sum, { count }) => sum + count, 0)),
  coverage: backupCoverage({ isCostly: true }),
});

const addressesOf = ({ nics, reported_addresses }) => [...new Set(
  [...nics.map(nic => nic.address), ...reported_addresses, ...nics.map(nic => nic.address6)].filter(Boolean))];

const figuresOf = (vm, { usage }) => vm.node && usage?.get(fullName(vm)) || {};
const cpuOf = (vm, data) => figuresOf(vm, data).cpu;
const memoryOf = (vm, data) => figuresOf(vm, data).guest_memory_bytes ?? figuresOf(vm, data).host_memory_bytes;

/** Returns the status in the policy with the newest backup. A VM without a disk has none. */
const backupOf = (vm, { coverage }) => coverage?.get(fullName(vm))?.reduce((a, b) => b.good_ms > a.good_ms ? b : a) ??
  (coverage && vm.disk_bytes > 0 ? { state: stateWithoutPolicy(vm, coverage), good_ms: -1 } : undefined);

function backupCell({ state = '', good_ms = 0 } = {}) {
  if (good_ms <= 0) return state && stateBadge(state);
  const title = `last successful backup: ${clock(good_ms)}`;
  return h('span', { title }, state === 'good' ? `${duration(now() - good_ms)} ago` : stateBadge(state));
}

const share = (used, total) => [used, h('span.muted', ` of ${total}`)];

/** Two lines hold this much on a phone. Names often differ only at their end, so the middle is left out. */
const NAME_MAX = 36;
const shortened = name =>
  name.length > NAME_MAX ? `${name.slice(0, NAME_MAX / 2 - 1)}…${name.slice(-NAME_MAX / 2)}` : name;

/**
 * `rank` is undefined for a VM without a value, which is then sorted by what it shows `otherwise`. `isDescending`
 * columns show the highest value first.
 */
export const COLUMNS = {
  name: {
    title: 'Name',
    cell: vm => h('a', { href: vmLink(vm), tabindex: -1, title: fullName(vm) }, shortened(fullName(vm))),
  },
  state: {
    title: 'State',
    cell: vm =>
      [stateBadge(vmState(vm)), vmState(vm) !== 'running' && h('small', { title: vmReason(vm) }, vmReason(vm))],
  },
  node: { title: 'Node', cell: vm => nodeName(vm.node) },
  address: {
    title: 'Address',
    cell: vm => h('span', { title: addressesOf(vm).join('\n') }, addressesOf(vm)[0]),
    rank: vm => addressesOf(vm)[0],
  },
  cpu: {
    title: 'CPU',
    cell: (vm, data) => cpuOf(vm, data) === undefined ? h('span.muted', plural(vm.vcpus, 'vCPU'))
      : share(cpuOf(vm, data).toFixed(2), vm.vcpus),
    rank: cpuOf,
    otherwise: vm => vm.vcpus,
    isDescending: true,
  },
  memory: {
    title: 'Memory',
    cell: (vm, data) => memoryOf(vm, data) === undefined ? h('span.muted', size(vm.memory_bytes))
      : share(roughSize(memoryOf(vm, data)), size(vm.memory_bytes)),
    rank: memoryOf,
    otherwise: vm => vm.memory_bytes,
    isDescending: true,
  },
  backup: {
    title: 'Last backup',
    cell: (vm, data) => backupCell(backupOf(vm, data)),
    rank: (vm, data) => backupOf(vm, data)?.good_ms,
  },
  labels: { title: 'Labels', cell: vm => labelLinks(vm.labels, -1) },
  since: { title: 'Since', cell: vm => vmSince(vm) > 0 && duration(now() - vmSince(vm)) },
};

let sorted = { inputs: [], vms: [] };

/** Sorts by a column that has a rank. VMs without a value come last, and equal ones keep their order. */
export function sortedBy(column, isReversed, vms, data) {
  const inputs = [column, isReversed, vms, data.usage, data.coverage];
  if (inputs.every((input, i) => input === sorted.inputs[i])) return sorted.vms;
  const sign = isReversed === Boolean(column.isDescending) ? 1 : -1;
  const order = (a, b) => sign * (typeof a === 'string' ? naturalCompare(a, b) : a - b);
  const compare = (a, b) => Number(a.rank === undefined) - Number(b.rank === undefined) ||
    order(a.rank ?? 0, b.rank ?? 0) || order(a.otherwise, b.otherwise);
  const ranked = vms.map(vm => ({ vm, rank: column.rank(vm, data), otherwise: column.otherwise?.(vm) ?? 0 }));
  sorted = { inputs, vms: ranked.sort(compare).map(({ vm }) => vm) };
  return sorted.vms;
}
