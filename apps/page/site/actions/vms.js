// What can be done to one VM or to a thousand alike: start, stop, restart, pause, suspend, resume, delete.
import { openForm } from '../components/form.js';
import { runNow, sayDone } from '../components/run.js';
import { fullName, reference } from '../data/cluster.js';
import { capital, count, some } from '../lib/format.js';
import { go, here, link, listLink, vmLink } from '../lib/route.js';

/** Whether a verb would change anything for that VM. */
export const APPLIES = {
  start: vm => vm.desired === 'stopped' || vm.phase === 'failed',
  resume: vm => ['paused', 'suspended'].includes(vm.phase),
  restart: vm => vm.phase === 'running',
  pause: vm => vm.phase === 'running',
  suspend: vm => ['running', 'paused'].includes(vm.phase) && vm.backend === 'qemu',
  stop: vm => !['stopped', 'deleting'].includes(vm.phase),
  delete: vm => vm.phase !== 'deleting',
};

const subject = vms => vms.length === 1 ? fullName(vms[0]) : count(vms.length, 'VM');

/** A command is for one tenant. For many VMs it may need more than the usual time. */
function byTenant(vms) {
  return [...new Set(vms.map(vm => vm.tenant))].map(tenant => ({
    ...reference({ tenant, name: vms.filter(vm => vm.tenant === tenant).map(vm => vm.name) }),
    ...vms.length > 100 && { timeout: 300 },
  }));
}

/** What interrupts a guest's work asks first. */
export function act(verb, vms) {
  const told = `${subject(vms)}: told to ${verb}`;
  if (['start', 'pause', 'suspend', 'resume'].includes(verb)) return runNow(`vm ${verb}`, byTenant(vms), told);
  const isDelete = verb === 'delete';
  return openForm(`vm ${verb}`, {
    title: `${capital(verb)} ${subject(vms)}?`,
    text: vms.length > 1 ? some(vms.map(fullName), 8) : '',
    button: capital(verb),
    targets: byTenant(vms),
    without: ['label', 'tenant'],
    danger: isDelete,
    confirm: isDelete && vms.length > 1 ? String(vms.length) : '',
    done: (_, line, values) => isDelete ? deleted(vms, line, values) : sayDone(told, line),
  });
}

function deleted(vms, line, { now }) {
  const undo = vms.length === 1 && !now ? { title: 'Undo', run: () => undelete(vms[0]) } : undefined;
  sayDone(`${subject(vms)}: deleted`, line, undo);
  if (link(here().path) === vmLink(vms[0])) go(listLink());
}

/** The trash may have several VMs of one name: `id` says which. */
export const undelete = vm => openForm('vm undelete', {
  title: `Take ${fullName(vm)} back?`,
  button: 'Undelete',
  targets: [{ ...reference(vm), id: vm.id }],
  without: ['tenant'],
  done: (back, line) => {
    sayDone(`${fullName(back)} is back`, line);
    go(vmLink(back));
  },
});
