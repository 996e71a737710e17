// Lifecycle actions on one or many VMs: start, stop, restart, pause, suspend, resume and delete.
import { openForm, runOrAsk } from '../components/form.js';
import { notifyDone } from '../components/run.js';
import { Failure, NAME_REUSED, read, readAll } from '../data/api.js';
import { fullName, vmParams } from '../data/cluster.js';
import { capitalize, plural, shortList } from '../lib/format.js';
import { currentRoute, link, listLink, navigate, vmLink } from '../lib/route.js';

/** For each action, a predicate that is true if the action would have an effect on the VM. */
export const APPLIES = {
  start: vm => vm.desired === 'stopped' || vm.phase === 'failed',
  resume: vm => ['paused', 'suspended'].includes(vm.phase),
  restart: vm => ['running', 'paused'].includes(vm.phase),
  pause: vm => vm.phase === 'running',
  suspend: vm => ['running', 'paused'].includes(vm.phase) && vm.backend === 'qemu',
  stop: vm => !['stopped', 'deleting'].includes(vm.phase),
  delete: () => true,  // --force and --now also apply to a deletion in progress
};

const subject = vms => vms.length === 1 ? fullName(vms[0]) : plural(vms.length, 'VM');

/** Builds one request per tenant, because a command applies to only one. Raises the timeout for many VMs. */
function byTenant(vms) {
  return [...new Set(vms.map(vm => vm.tenant))].map(tenant => ({
    ...vmParams({ tenant, name: vms.filter(vm => vm.tenant === tenant).map(vm => vm.name) }),
    ...vms.length > 100 && { timeout: 300 },
  }));
}

/**
 * Commands name their VMs, and a name can pass to another VM while a form is open. For a single VM, the cluster then
 * checks the revision that this returns.
 */
async function checkIdentities(vms) {
  const current = vms.length === 1 ? [await read('vm show', vmParams(vms[0]))]
    : (await readAll('vm list', { fields: 'id,name,tenant' })).vms;
  const ids = new Map(current.map(vm => [fullName(vm), vm.id]));
  if (vms.some(vm => (ids.get(fullName(vm)) ?? vm.id) !== vm.id)) {
    throw new Failure({ op: 'fail', error: { code: 'conflict', message: NAME_REUSED } });
  }
  return vms.length === 1 ? current[0].revision : null;
}

export const runVmAction = (verb, vms) => runOrAsk(`vm ${verb}`, byTenant(vms), `${subject(vms)}: ${verb} requested`, {
  title: `${capitalize(verb)} ${subject(vms)}?`,
  text: vms.length > 1 ? shortList(vms.map(fullName), 8) : '',
  button: capitalize(verb),
  without: ['label', 'tenant'],
  precondition: () => checkIdentities(vms),
  ...verb === 'delete' && { done: (result, line) => onDeleted(vms, result, line) },
});

/** A guest whose disk is kept may still be shutting down. */
function onDeleted(vms, result, line) {
  const undo = vms.length === 1 && result.to_trash ? { title: 'Undo', run: () => undelete(result) } : undefined;
  notifyDone(`${subject(vms)}: deletion requested`, line, undo);
  if (link(currentRoute().path) === vmLink(vms[0])) navigate(listLink());
}

/** Passes `id` because the trash can contain several VMs with the same name. */
export const undelete = vm => openForm('vm undelete', {
  title: `Restore ${fullName(vm)} from the trash?`,
  button: 'Undelete',
  targets: [{ ...vmParams(vm), id: vm.id }],
  without: ['tenant'],
  done: (restored, line) => {
    notifyDone(`${fullName(restored)}: restored from the trash`, line);
    navigate(vmLink(restored));
  },
});

/** The node sorts only each page of `trash list`. */
export const newestDeletedFirst = ({ vms }) => vms.toSorted((a, b) => b.deleted_ms - a.deleted_ms);
