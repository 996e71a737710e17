// Which VMs the backup policies select, their backups, and a policy's settings in words.
import { plural, shortList } from '../lib/format.js';
import { link } from '../lib/route.js';
import { read } from './api.js';
import { fullName, vmParams } from './cluster.js';
import { cachedQuery } from './query.js';
import { searchVms } from './vm_search.js';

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
  return byVm;
}

/** Maps the full name of each VM to its status in every backup policy that selects it. Null while it is loading. */
export const backupCoverage = (options = {}) => cachedQuery('policy show', {}, { get: readCoverage, ...options }).value;

export const needsNoBackup = ({ labels }) => labels.backup === 'none';

/** Returns the state of a VM that no backup policy selects. */
export const stateWithoutPolicy = vm => needsNoBackup(vm) ? 'exempt' : 'unprotected';

/** Returns the reasons why a policy's work for one VM has failed or was skipped. */
export const notesOf = ({ trouble, warning }) => [trouble, warning].filter(Boolean);

export const countVmsWithDisks = () => searchVms('has:disk', { fields: 'id', limit: 1 }).value?.matching;

/** Reading a backup target runs restic, which takes seconds. */
export const TARGET_QUERY = { isCostly: true, everyMs: 60000 };

export const backupsOf = vm => cachedQuery('backup list', { ...vmParams(vm, 'vm'), timeout: 60 }, TARGET_QUERY);

/** Returns an empty string for a good backup. */
export const doubtAbout = ({ good, suspect, damaged, local }) =>
  damaged ? 'damaged' : !good ? 'not verified' : suspect ? 'suspect' : local ? 'local' : '';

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
