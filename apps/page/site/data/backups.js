// Which VMs the backup policies select, and how their last backups went.
import { plural } from '../lib/format.js';
import { link } from '../lib/route.js';
import { read } from './api.js';
import { fullName } from './cluster.js';
import { cachedQuery } from './query.js';
import { searchVms } from './vm_search.js';

async function readCoverage() {
  const byVm = new Map();
  for (const { name } of (await read('policy list')).policies.filter(policy => policy.do === 'backup')) {
    for (let page = { truncated: true, next: '', covers: [] }; page.truncated;) {
      page = await read('policy show', { name, after: page.next || null });
      for (const cover of page.covers.filter(({ is_disk }) => !is_disk)) {
        const vm = fullName({ tenant: cover.tenant, name: cover.vm });
        byVm.set(vm, [...byVm.get(vm) ?? [], cover]);
      }
    }
  }
  return byVm;
}

/** Maps the full name of each VM to its status in every backup policy that selects it. Null while it is loading. */
export const backupCoverage = (options = {}) => cachedQuery('policy show', {}, { get: readCoverage, ...options }).value;

export const countVmsWithDisks = (options = {}) =>
  searchVms('has:disk', { fields: 'id', limit: 1 }, options).value?.matching;

/** Returns the issues that the cluster's list of problems lacks, or null while they are loading. */
export function coverageIssues(options = {}) {
  const uncovered = countVmsWithDisks(options) - backupCoverage(options)?.size;
  const policies = cachedQuery('policy list', {}, options).value?.policies;
  if (Number.isNaN(uncovered) || !policies) return null;
  return [
    uncovered > 0 && { state: 'unprotected', name: plural(uncovered, 'VM'), text: 'selected by no backup policy' },
    ...policies.map(({ name, do: what, paused }) =>
      what === 'backup' && paused && { state: 'paused', name: `policy ${name}`, text: 'takes no backups' }),
  ].filter(Boolean).map(issue => ({ ...issue, href: link(['backups']) }));
}
