// The backups of one VM, which may be deleted: restore one, attach it to a VM, test it or protect it.
import { browseAction, restoreAction } from '../actions/vm.js';
import { action, actionButton } from '../components/buttons.js';
import { objectHeading } from '../components/heading.js';
import { notifyDone } from '../components/run.js';
import { listCard } from '../components/table.js';
import { targetNotes } from '../components/target_notes.js';
import { taskCard } from '../components/tasks.js';
import { relativeText } from '../components/time.js';
import { badge, tags, withNote } from '../components/widgets.js';
import { backupsOf, doubtAbout, subjectOf } from '../data/backups.js';
import { fullName, tasks, vmParams } from '../data/cluster.js';
import { clock, size } from '../lib/format.js';
import { link, vmLink } from '../lib/route.js';
import { h } from '../lib/view.js';

const CONSISTENCY = { application: 'file systems were frozen', crash: 'as after a crash', stopped: 'VM was stopped' };
const ADMIN_COMMANDS = ['backup protect', 'backup unprotect', 'backup delete'];
const OMITTED = ['tenant', 'from', 'secrets', 'all', 'label', 'others_are_off'];

export function backupHistory(tenant, name) {
  const vm = { tenant, name };
  const entry = backupsOf(vm);
  const subject = subjectOf(vm);
  const isGone = Boolean(subject) && !subject.vm;
  const buttons = [
    entry.value?.backups.length > 0 && [actionButton(browseAction(vm), ''), actionButton(restoreAction(vm), '')],
    subject?.vm?.policies.some(policy => policy.do === 'backup') && actionButton(onVm(vm, 'Back up now',
      'backup run', { button: 'Back up' }), ''),
    tasks()?.some(task => task.kind === 'attach' && task.vm === name && task.tenant === tenant) &&
      actionButton(onVm(vm, 'Detach the backup', 'backup detach'), ''),
  ];
  return {
    title: `Backups of ${fullName(vm)}`,
    content: [
      objectHeading({ title: 'Backups', href: link(['backups']) }, fullName(vm), h('p.subtitle.muted',
        entry.value && lastGoodText(entry.value.backups), ' ', subject && subjectView(subject)),
      h('div.buttons', buttons)),
      targetNotes(entry.value),
      taskCard(tasks()?.filter(task => task.vm === name && task.tenant === tenant)),
      listCard({
        title: 'Backups',
        columns: {
          Taken: backup => withNote(
            [h('b', relativeText(backup.taken_ms)), ' ', backup.protected && tags(['protected'])],
            clock(backup.taken_ms)),
          State: backupState,
          Size: backup => size(backup.bytes),
          Consistency: backup => CONSISTENCY[backup.consistency],
          Policy: backup => backup.policy,
        },
        nameOf: takenOf,
        actions: backup => backupActions(vm, backup, isGone),
        empty: 'No target has a backup with this name.',
      }, entry, list => list.backups.toReversed()),
    ],
  };
}

function lastGoodText(backups) {
  const own = backups.filter(backup => !backup.earlier_vm);
  const newest = own.findLast(backup => !doubtAbout(backup));
  if (newest) return `Last good backup: ${relativeText(newest.taken_ms)}.`;
  return own.length || !backups.length ? 'No backup is known to be good.'
    : 'It has no backups of its own: these are of an earlier VM with this name.';
}

const subjectView = ({ vm, disk }) => vm ? h('a', { href: vmLink(vm) }, 'Open the VM')
  : disk ? h('a', { href: link(['storage']) }, 'This is a detached disk') : 'No VM or disk has this name now.';

const backupState = backup =>
  doubtAbout(backup) ? badge('warn', 'warning', doubtAbout(backup)) : badge('good', 'check', 'good');

const takenOf = backup => new Date(backup.taken_ms).toISOString().replace(/\.\d+Z$/, 'Z');

const onVm = (vm, title, command, options = {}, flags = {}) => action(title, command,
  [ADMIN_COMMANDS.includes(command) ? 'admin' : 'operator', vm.tenant],
  { of: fullName(vm), targets: [{ ...vmParams(vm, 'vm'), ...flags }], without: OMITTED, ...options });

function backupActions(vm, backup, isGone) {
  const taken = takenOf(backup);
  const of = `the backup of ${fullName(vm)} from ${clock(backup.taken_ms)}`;
  const item = (title, command, options = {}) => onVm(vm, title, command, { of, ...options }, { taken });
  return [
    browseAction(vm, clock(backup.taken_ms)),
    restoreAction(vm, clock(backup.taken_ms)),
    action('Attach as a disk', 'backup attach', ['operator', vm.tenant], {
      of: fullName(vm),
      targets: [{ ...vmParams(vm, 'of'), taken }],
      values: isGone ? {} : { vm: vm.name },
      without: OMITTED,
      done: ({ device, note }, line) => notifyDone([`Attached as ${device}`, note].filter(Boolean).join('; '), line),
    }),
    item('Test', 'backup test', {
      first: ['expect', 'within'],
      done: ({ reason, note }, line) => notifyDone(`The backup test passed: ${reason}${note && `; ${note}`}`, line),
    }),
    backup.protected ? item('Unprotect', 'backup unprotect') : item('Protect', 'backup protect'),
    item('Delete', 'backup delete'),
  ];
}
