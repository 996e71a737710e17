// Restores from one of a VM's backups: files, one disk, a copy of the VM, or the VM's own disks. A dry run checks the
// choice first, so that a VM is not shut down for a restore that would be refused.
import { errorNotice } from '../components/error_notice.js';
import { checkbox, fullWidth, radioCards, selectInput, textInput } from '../components/inputs.js';
import { sentenceView } from '../components/message.js';
import { notifyDone } from '../components/run.js';
import { targetNotes } from '../components/target_notes.js';
import { openTask } from '../components/task_form.js';
import { progressOf } from '../components/tasks.js';
import { timeText } from '../components/time.js';
import { badge } from '../components/widgets.js';
import { change } from '../data/api.js';
import { backupsOf, choiceText, doubtAbout, filesLink, subjectOf } from '../data/backups.js';
import { fullName, vmParams } from '../data/cluster.js';
import { clock } from '../lib/format.js';
import { link, navigate, vmLink } from '../lib/route.js';
import { h } from '../lib/view.js';

const choices = ({ vm, disk }) => [
  { value: 'files', title: 'Files', note: 'Browse the backup, and download what you need' },
  { value: 'disk', title: 'One disk', note: 'As a new disk, which you can attach to a VM' },
  vm ? { value: 'copy', title: 'A copy of the VM', note: 'Beside the present one, which stays as it is' }
    : !disk && { value: 'copy', title: 'The whole VM', note: 'With its disks and settings' },
  vm && { value: 'replace', title: 'Replace the VM', note: 'Its disks go back to that time' },
];

/** The list of backups does not name their disks, so those of the present VM are offered, and any name is accepted. */
function diskInputs(form, vm) {
  const { state } = form;
  const names = vm?.disks.map(disk => disk.name || vm.name) ?? [];
  const help = "The system disk has the VM's name.";
  state.listed_disk ??= names.includes(state.disk) ? state.disk : '';
  return [
    names.length > 0 && selectInput(form, 'listed_disk', 'Disk', [...names, { value: '', title: 'Another disk…' }],
      { help, param: state.listed_disk ? 'disk' : 'listed_disk', onchoose: name => { state.disk = name; } }),
    !state.listed_disk && textInput(form, 'disk', 'Name of the disk', { required: true, help: !names.length && help }),
  ];
}

const WAYS = {
  disk: (form, { vm }) => ({
    inputs: [
      diskInputs(form, vm),
      textInput(form, 'new_disk', 'Name of the new disk', { param: 'as', required: true }),
    ],
    values: { disk: form.state.disk, as: form.state.new_disk },
    summary: `This creates the detached disk ${form.state.new_disk}. No VM is changed.`,
  }),
  copy: (form, { starts }) => ({
    inputs: [textInput(form, 'as', 'Name of the new VM', { required: true }), checkbox(form, 'starts', 'Start it')],
    values: { as: form.state.as, stopped: !form.state.starts },
    summary: `This creates the VM ${form.state.as}, ${starts ? 'and starts it' : 'without starting it'}.`,
  }),
  replace: ({ state: { wasUp } }, { starts }) => ({
    values: { replace: true, restart: wasUp, stopped: !wasUp },
    summary: `The VM is ${starts ? 'shut down, restored and started again'
      : `${wasUp ? 'shut down and ' : ''}restored, and stays stopped`}.`,
  }),
};

/** Returns whether the VM would start, and the node's warnings, which say how it would differ from the original. */
async function dryRun(values) {
  const result = await change('backup restore', { ...values, dry_run: true });
  return { warnings: result.remarks?.warnings ?? [], starts: result.desired === 'running' };
}

function restorePage(form, wanted, vm, doubt) {
  const { what, taken } = form.state;
  const { warnings, starts } = !form.checked.isPending && form.checked.value || {};
  const { inputs, values, summary } = WAYS[what](form, { vm, starts });
  const step = {
    command: 'backup restore',
    values: { ...vmParams(wanted, 'vm'), taken: taken || null, ...values },
    text: 'Restoring',
    progress: () => progressOf(task => task.kind === 'restore' && task.vm === (values.as ?? wanted.name)),
  };
  return {
    body: inputs,
    button: what === 'replace' ? 'Replace' : 'Restore',
    isBlocked: !warnings,
    steps: [step],
    check: { ...step, send: dryRun },
    summary: warnings && [
      doubt ? badge('warn', 'warning', `This backup is ${doubt}. ${summary}`) : badge('good', 'check', summary),
      warnings.map(text => h('small', sentenceView(text))),
    ],
    done: (result, line) => {
      const restored = what === 'replace' ? wanted : result;
      notifyDone(`${fullName(restored)}: restored`, line);
      if (!form.isClosed) navigate(what === 'replace' || result.desired ? vmLink(restored) : link(['storage']));
    },
  };
}

/** `taken` preselects a backup; by default the cluster chooses, and refuses if that is not safe. */
export const openRestore = (vm, taken = '') => openTask(`Restore ${fullName(vm)}`, {}, form => page(form, vm, taken));

function page(form, wanted, taken) {
  const { state } = form;
  const { name } = wanted;
  const { value: list, failure } = backupsOf(wanted);
  const subject = subjectOf(wanted);
  if (!list?.backups.length || !subject) {
    const text = list?.backups.length === 0 ? 'No target has a backup with this name.' : 'Reading the backups…';
    return { body: fullWidth(failure ? errorNotice(failure) : text), button: 'Restore', steps: [], isBlocked: true };
  }
  const { vm } = subject;
  const backups = list.backups.toReversed();
  if (!state.what) Object.assign(state, { what: 'files', taken, disk: name, new_disk: `${name}-restored` });
  // The first answer about the VM may be from the cache. Once the restore has begun, it changes the VM itself.
  if (!form.running) {
    if (state.exists !== Boolean(vm)) Object.assign(state, { as: vm ? `${name}-copy` : name, starts: !vm });
    Object.assign(state, { exists: Boolean(vm), wasUp: vm?.desired !== 'stopped' });
  }
  // "The newest" would silently mean an older backup, or another VM's.
  const needsChoice = list.unread_targets.length > 0 || backups.every(one => one.earlier_vm);
  const times = new Map([['', needsChoice ? 'Choose a backup' : 'The newest'],
    ...backups.map(one => [clock(one.taken_ms), choiceText(one, timeText(one.taken_ms))])]);
  const browse = () => navigate(filesLink(wanted, { taken: state.taken }));
  const doubt = backups.filter(one => clock(one.taken_ms) === state.taken).map(doubtAbout).find(Boolean);
  const chosen = state.what !== 'files' ? restorePage(form, wanted, vm, doubt)
    : { body: null, button: 'Browse files', steps: [], done: browse };
  return {
    ...chosen,
    ...needsChoice && !state.taken &&
      { check: null, isBlocked: true, summary: badge('warn', 'warning', 'Choose one of the backups.') },
    body: [
      list.notes.length > 0 && fullWidth({ key: 'notes' }, targetNotes(list)),
      selectInput(form, 'taken', 'Backup', [...times].map(([value, title]) => ({ value, title })), { wide: true }),
      radioCards(form, 'what', 'What do you need?', choices(subject)),
      chosen.body,
    ],
  };
}
