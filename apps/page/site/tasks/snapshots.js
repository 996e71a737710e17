// Takes a snapshot of a VM, and rolls a VM back to one.
import { checkbox, selectInput, textInput } from '../components/inputs.js';
import { notifyDone } from '../components/run.js';
import { openTask } from '../components/task_form.js';
import { timeText } from '../components/time.js';
import { badge } from '../components/widgets.js';
import { snapshotsOf } from '../data/backups.js';
import { fullName, shortName, tenantParam, vmParams } from '../data/cluster.js';
import { now } from '../data/connection.js';
import { cachedQuery } from '../data/query.js';
import { nameFrom, shortList } from '../lib/format.js';

/** Returns the time in UTC as a valid name: "2026-12-24-180000". */
export const timeName = () => new Date(now()).toISOString().slice(0, 19).replace('T', '-').replaceAll(':', '');

export const openSnapshot = vm =>
  openTask(`Take a snapshot: ${fullName(vm)}`, { name: timeName() }, form => snapshotPage(form, vm));

function snapshotPage(form, vm) {
  const name = nameFrom(form.state.name);
  return {
    body: [
      textInput(form, 'name', 'Name', {
        param: 'vm', required: true, wide: true, autofocus: true, help: 'Other VMs can use the same name.',
      }),
      vm.phase === 'running' &&
        checkbox(form, 'memory', 'Include the memory', 'A rollback then resumes the guest instead of booting it.'),
    ],
    button: 'Take the snapshot',
    isBlocked: !name,
    steps: [name && {
      command: 'snapshot create',
      values: { vm: `${vm.name}@${name}`, memory: form.state.memory, ...tenantParam(vm) },
      text: 'Taking the snapshot',
    }],
    summary: !name ? badge('warn', 'warning', 'The name needs Latin letters or digits.')
      : name !== form.state.name && badge('idle', 'check', `The snapshot will be called ${name}.`),
    done: (taken, line) => notifyDone(`Snapshot ${taken.name}: taken`, line),
  };
}

function newerDisks(vm, snapshot) {
  const newer = vm.disks.map(disk => disk.name)
    .filter(name => name && !snapshot.files.some(file => file.disk === name));
  return newer.length > 0 && badge('idle', 'storage', `Not in the snapshot, and left unchanged: ${shortList(newer)}.`);
}

export function openRollback(chosen) {
  const wanted = { tenant: chosen.tenant, name: chosen.snapshot_of };
  const state = { snapshot: chosen.name, keeps: true };
  openTask(`Roll back ${fullName(wanted)}`, state, form => {
    const vm = cachedQuery('vm show', vmParams(wanted)).value;
    const all = snapshotsOf(wanted)?.filter(one => !one.vm_deleted) ?? [];
    const snapshot = all.find(one => one.name === state.snapshot);
    const values = { ...vmParams(wanted, 'vm'), snapshot: state.snapshot, restart: true, discard: !state.keeps };
    const step = { command: 'snapshot restore', values, text: 'Rolling back' };
    return {
      body: [
        selectInput(form, 'snapshot', 'Go back to',
          all.map(one => ({ value: one.name, title: `${shortName(one)}, ${timeText(one.created_ms)}` })),
          { wide: true }),
        checkbox(form, 'keeps', 'Keep the present state as a snapshot',
          'You can then undo the rollback, for as long as the trash keeps VMs.'),
      ],
      button: 'Roll back',
      steps: [step],
      check: step,
      summary: form.checked.value && vm && snapshot && newerDisks(vm, snapshot),
      done: (_, line) => notifyDone(`${fullName(wanted)}: rolled back`, line),
    };
  });
}
