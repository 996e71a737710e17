// The backups of one VM, which may be deleted: restore one, attach it to a VM, test it or protect it.
import { notifyRestored } from '../actions/files.js';
import { action, actionButton } from '../components/buttons.js';
import { objectHeading } from '../components/heading.js';
import { messageView } from '../components/message.js';
import { notifyDone } from '../components/run.js';
import { listCard } from '../components/table.js';
import { taskCard } from '../components/tasks.js';
import { badge, emptyNote, tags } from '../components/widgets.js';
import { fullName, tasks, vmParams } from '../data/cluster.js';
import { cachedQuery } from '../data/query.js';
import { clock, size } from '../lib/format.js';
import { link, vmLink } from '../lib/route.js';
import { h } from '../lib/view.js';
import { TARGET_QUERY } from './backups.js';

const CONSISTENCY = { application: 'file systems were frozen', crash: 'as after a crash', stopped: 'VM was stopped' };
const ADMIN_COMMANDS = ['backup protect', 'backup unprotect', 'backup delete'];
const OMITTED = ['tenant', 'from', 'secrets', 'all', 'label', 'others_are_off'];

export function backupHistory(tenant, name) {
  const vm = { tenant, name };
  const entry = cachedQuery('backup list', { ...vmParams(vm, 'vm'), timeout: 60 }, TARGET_QUERY);
  const existing = cachedQuery('vm show', { ...vmParams(vm), fields: 'policies' });
  const isGone = existing.failure?.code === 'not_found';
  const newest = entry.value?.backups.findLast(backup => backup.good && !backup.suspect);
  const buttons = [
    existing.value?.policies.some(policy => policy.do === 'backup') && actionButton(onVm(vm, 'Back up now',
      'backup run', { button: 'Back up' }), ''),
    tasks()?.some(task => task.kind === 'attach' && task.vm === name && task.tenant === tenant) &&
      actionButton(onVm(vm, 'Detach the backup', 'backup detach'), ''),
  ];
  return {
    title: `Backups of ${fullName(vm)}`,
    content: [
      objectHeading({ title: 'Backups', href: link(['backups']) }, fullName(vm), h('p.subtitle.muted',
        entry.value && (newest ? `Last good backup: ${clock(newest.taken_ms)}.` : 'No backup is known to be good.'),
        isGone ? ' The VM does not exist.' : h('a', { href: vmLink(vm) }, 'Open the VM')), h('div.buttons', buttons)),
      taskCard(tasks()?.filter(task => task.vm === name && task.tenant === tenant)),
      listCard({
        title: 'Backups',
        columns: {
          Taken: backup => [h('b', clock(backup.taken_ms)), backup.protected && [' ', tags(['protected'])]],
          State: backupState,
          Size: backup => size(backup.bytes),
          Consistency: backup => CONSISTENCY[backup.consistency],
          Policy: backup => backup.policy,
        },
        nameOf: takenOf,
        actions: backup => backupActions(vm, backup, isGone),
        empty: 'No target has a backup of this VM.',
      }, entry, list => list.backups.toReversed()),
      entry.value?.notes.map(note => emptyNote(messageView(note))),
    ],
  };
}

function backupState({ good, suspect, damaged }) {
  if (good && !suspect) return badge('good', 'check', 'good');
  return badge('warn', 'warning', damaged ? 'damaged' : good ? 'suspect' : 'not verified');
}

const takenOf = backup => new Date(backup.taken_ms).toISOString().replace(/\.\d+Z$/, 'Z');

const onVm = (vm, title, command, options = {}, flags = {}) => action(title, command,
  [ADMIN_COMMANDS.includes(command) ? 'admin' : 'operator', vm.tenant],
  { of: fullName(vm), targets: [{ ...vmParams(vm, 'vm'), ...flags }], without: OMITTED, ...options });

function backupActions(vm, backup, isGone) {
  const taken = takenOf(backup);
  const item = (title, command, options = {}, flags = {}) => onVm(vm, title, command, options, { taken, ...flags });
  const restore = { first: ['as', 'stopped'], without: [...OMITTED, 'replace', 'accept_loss'], done: notifyRestored };
  return [
    isGone ? item('Restore', 'backup restore', restore)
      : item('Restore as a new VM', 'backup restore', { ...restore, values: { as: `${vm.name}-old` } }),
    !isGone && item("Replace the VM's disks", 'backup restore', {
      text: 'The VM must be stopped. Its current disks are kept as a snapshot.',
      first: [],
      without: [...OMITTED, 'as', 'ip', 'port', 'no_publish'],
      danger: true,
      done: notifyRestored,
    }, { replace: true }),
    action('Attach to get files back', 'backup attach', ['operator', vm.tenant], {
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
    item('Delete', 'backup delete', { danger: true, text: `The backup of ${clock(backup.taken_ms)} is deleted.` }),
  ];
}
