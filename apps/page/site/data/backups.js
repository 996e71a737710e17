// Which VMs the backup policies select, their backups and snapshots, and a policy's settings in words.
import { capitalize, plural, shortList } from '../lib/format.js';
import { link } from '../lib/route.js';
import { read } from './api.js';
import { fullName, vmParams } from './cluster.js';
import { hasRole } from './permissions.js';
import { cachedQuery, hasTransientError } from './query.js';
import { searchVms } from './vm_search.js';

const ASKED_VMS_MAX = 100;

/** Returns the status of each of the policy's VMs and disks. */
export async function readCovers(name, tenant = null) {
  const covers = [];
  for (let page = { truncated: true, next: '', covers: [] }; page.truncated;) {
    page = await read('policy show', { name, tenant, after: page.next || null });
    covers.push(...page.covers);
  }
  return covers;
}

async function readCoverage() {
  const byVm = new Map();
  for (const { name, tenant } of (await read('policy list')).policies.filter(policy => policy.do === 'backup')) {
    for (const cover of (await readCovers(name, tenant)).filter(({ is_disk }) => !is_disk)) {
      const vm = fullName({ tenant: cover.tenant, name: cover.vm });
      byVm.set(vm, [...byVm.get(vm) ?? [], cover]);
    }
  }
  return Object.assign(byVm, { isPartial: !hasRole('viewer', '*') && !await addHiddenPolicies(byVm) });
}

/** A tenant's user cannot list the policies for all tenants, but its VMs name them. False means too many VMs. */
async function addHiddenPolicies(byVm) {
  const { vms, truncated } = await read('vm search', { term: 'has:disk', fields: 'name,tenant', limit: ASKED_VMS_MAX });
  for (const vm of vms) {
    const { policies } = await read('vm show', { ...vmParams(vm), fields: 'policies' })
      .catch(failure => failure.code === 'not_found' ? { policies: [] } : Promise.reject(failure));
    const covers = policies.filter(cover => cover.do === 'backup');
    if (covers.length) byVm.set(fullName(vm), covers);
  }
  return !truncated;
}

/** Maps the full name of each VM to its status in every backup policy that selects it. Null while it is loading. */
export const backupCoverage = (options = {}) => cachedQuery('policy show', {}, { get: readCoverage, ...options }).value;

export const needsNoBackup = ({ labels }) => labels.backup === 'none';

/** Returns the state of a VM that `coverage` lacks. */
export const stateWithoutPolicy = (vm, { isPartial }) =>
  needsNoBackup(vm) ? 'exempt' : isPartial ? 'unknown' : 'unprotected';

/** Returns the reasons why a policy's work for one VM has failed or was skipped. */
export const notesOf = ({ trouble, warning }) => [trouble, warning].filter(Boolean);

export const countVmsWithDisks = () => searchVms('has:disk', { fields: 'id', limit: 1 }).value?.matching;

/** Reading a backup target runs restic, which takes seconds. */
export const TARGET_QUERY = { isCostly: true, everyMs: 60000 };

/** The node marks backups that do not belong to the VM with this name, so the list is reread when that VM changes. */
export function backupsOf(named) {
  const subject = subjectOf(named);
  if (!subject) return { value: null, failure: null };
  const options = { ...TARGET_QUERY, version: subject.vm?.id };
  return cachedQuery('backup list', { ...vmParams(named, 'vm'), timeout: 60 }, options);
}

export const newestFirst = items => items.toSorted((a, b) => b.created_ms - a.created_ms);

/** Includes those of earlier VMs with its name, which the cluster marks. Undefined while they are loading. */
export function snapshotsOf({ tenant, name }) {
  const all = cachedQuery('snapshot list').value?.snapshots;
  return all && newestFirst(all.filter(one => one.snapshot_of === name && one.tenant === tenant));
}

/** Returns an empty string for a good backup of the present VM. */
export const doubtAbout = ({ good, suspect, damaged, local, earlier_vm }) => [
  earlier_vm && 'of an earlier VM',
  damaged ? 'damaged' : !good ? 'not verified' : suspect ? 'suspect' : local && 'local',
].filter(Boolean).join(', ');

/** Returns a backup's title in a list to choose from. A phone cuts off its end, so any doubt comes before the time. */
export const choiceText = (backup, time) => [capitalize(doubtAbout(backup)), time].filter(Boolean).join(': ');

/** Returns what the name of a backup stands for now: `vm`, a detached `disk`, or neither. Null while it is unknown. */
export function subjectOf(named) {
  const { value: vm, failure } = cachedQuery('vm show', vmParams(named));
  if (vm || !failure || hasTransientError({ failure })) return vm && { vm, disk: null };
  const disks = cachedQuery('disk list', { detached: true, tenant: named.tenant });
  const disk = disks.value?.disks.find(one => one.name === named.name);
  return disks.value || disks.failure ? { vm: null, disk } : null;
}

export const backupsLink = ({ tenant, name }) => link(['backups', tenant || 'default', name]);

export const filesLink = ({ tenant, name }, query = {}) => link(['backups', tenant || 'default', name, 'files'], query);

export function scheduleText({ at, on, zone, every_minutes: minutes }) {
  const days = { 'mon-fri': 'Monday to Friday', sun: 'on Sundays' }[on] ?? on;
  const interval = minutes % 60 ? `${minutes} minutes` : minutes === 60 ? 'hour' : `${minutes / 60} hours`;
  return `${days}${minutes ? `, every ${interval} from` : ' at'} ${at} ${zone}`;
}

/** Turns "24,7d" into "the last 24 and one a day for 7 days". */
export const retentionText = keep => shortList(keep.split(',').map(rule => {
  const period = { d: 'day', w: 'week', m: 'month', y: 'year' }[rule.at(-1)];
  return period ? `one a ${period} for ${plural(parseInt(rule), period)}` : `the last ${rule}`;
}), 5);
