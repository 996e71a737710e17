// The form that edits a VM. While the user types, a dry run checks the input and shows its effect.
import { openEditForm } from '../components/edit_form.js';
import { labelOf } from '../components/fields.js';
import { notifyDone } from '../components/run.js';
import { badge } from '../components/widgets.js';
import { fullName, vmParams } from '../data/cluster.js';
import { commands } from '../data/commands.js';
import { clock } from '../lib/format.js';
import { h } from '../lib/view.js';
import { runVmAction } from './vms.js';

/** `no_preempt` has no effect, the CD drive's field replaces `eject`, and a form edits one VM. */
const OMITTED = ['no_preempt', 'eject', 'select'];
const UNITS = Object.entries({ d: 86400, h: 3600, m: 60, s: 1 });

/** A VM's `settings` lack its TTL, because a program that sent them back would begin the countdown again. */
function withTtl(vm) {
  const seconds = vm.job?.ttl_seconds;
  const [unit, length] = UNITS.find(([, one]) => seconds % one === 0) ?? [];
  return seconds ? { ...vm, settings: { ...vm.settings, ttl: seconds / length + unit } } : vm;
}

export function edit(vm) {
  const isUp = !['stopped', 'pending', 'failed'].includes(vm.phase);
  return openEditForm('vm set', {
    show: 'vm show',
    pick: withTtl,
    title: `Edit ${fullName(vm)}`,
    text: [
      vm.stack ? `This VM belongs to the stack ${vm.stack}, whose next apply undoes changes made here.`
        : 'Only the settings that you change are saved.',
      vm.job?.expires_ms && `The VM expires (${clock(vm.job.expires_ms)}) unless you change its TTL.`,
    ].filter(Boolean).join(' '),
    button: 'Save',
    targets: [vmParams(vm)],
    without: ['tenant', ...OMITTED],
    first: ['vcpus', 'memory', 'label', ...vm.command.length ? ['command'] : ['disk'],
      ...vm.phase === 'pending' ? ['require', 'node'] : []],
    dryRun: (_, values) => isUp ? restartNote(values) : badge('good', 'check', 'The VM can be changed.'),
    done: (_, line, values) => notifyDone(`${fullName(vm)}: updated`, line,
      isUp && changesAtNextStart(values).length ? { title: 'Restart', run: () => runVmAction('restart', [vm]) } : null),
  });
}

/** Returns the changed fields that can have to wait for the next start. A reset counts as its setting. */
const changesAtNextStart = values => commands.get('vm set').fields.filter(({ name, edit: rule }) =>
  rule.restart && [name, ...Object.keys(rule.reset ?? {}), rule.remove?.parameter].some(one => one in values));

function restartNote(values) {
  const labels = isCertain => changesAtNextStart(values)
    .filter(field => isCertain === (field.edit.restart === 'always')).map(labelOf);
  const [certain, possible] = [labels(true), labels(false)];
  if (!certain.length && !possible.length) return badge('good', 'check', 'The changes take effect immediately.');
  return badge('warn', 'clock', h('span', certain.length > 0 && `Needs a restart: ${certain.join(', ')}. `,
    possible.length > 0 && `May need a restart: ${possible.join(', ')}.`));
}
