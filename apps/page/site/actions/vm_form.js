// The forms that create and edit a VM. While the user types, a dry run checks the input and shows its effect.
import { openEditForm } from '../components/edit_form.js';
import { labelOf } from '../components/fields.js';
import { openForm } from '../components/form.js';
import { notifyDone } from '../components/run.js';
import { badge } from '../components/widgets.js';
import { fullName, nodeName, nodes, vmParams } from '../data/cluster.js';
import { commands } from '../data/commands.js';
import { homeTenant } from '../data/permissions.js';
import { clock, shortList, size } from '../lib/format.js';
import { navigate, vmLink } from '../lib/route.js';
import { h } from '../lib/view.js';
import { runVmAction } from './vms.js';

/** `no_preempt` has no effect, the CD drive's field replaces `eject`, and a form edits one VM. */
const OMITTED = ['no_preempt', 'eject', 'select'];
const LOGIN = ['user', 'password_hash', 'ssh_key'];
const CLOUD_IMAGE_MEMORY_MIN = 512 << 20;

export function openCreate(values = {}) {
  const hasQemu = nodes()?.some(node => node.backends.includes('qemu')) ?? true;
  const filled = { ...homeTenant(), ...values };
  const main = hasQemu ? ['image', ...LOGIN, 'vcpus', 'memory', 'disk', 'network'] : ['vcpus', 'memory', 'command'];
  openForm('vm create', {
    title: 'Create a VM',
    text: 'Only the name is required.',
    button: 'Create',
    values: filled,
    first: [...new Set(['name', ...main, 'label', 'tenant', ...Object.keys(filled)])],
    without: OMITTED,
    dryRun: (vm, request) => [placement(vm), imageWarning(vm, request)],
    done: (result, line) => {
      if (result.vms) return notifyDone(`${result.vms.length} VMs: created`, line);
      notifyDone(`${fullName(result)}: created`, line);
      return navigate(vmLink(result));
    },
  });
}

function placement({ node, disks }) {
  const replicas = disks?.[0]?.copies.map(replica => nodeName(replica.node)) ?? [];
  const storage = replicas.length ? `, with its disk on ${shortList(replicas)}` : '';
  return badge('good', 'check', node ? `The VM would run on ${nodeName(node)}${storage}.` : 'The VM can be created.');
}

/** A snapshot keeps the accounts of its VM, but a cloud image has none. */
function imageWarning({ first_boot: login, memory_bytes }, { image, memory }) {
  if (!image || image.includes('@')) return null;
  const warnings = [
    !login?.ssh_keys.length && !login?.has_password && !login?.user_data_bytes &&
      'Nobody can log in, unless the image has its own account: enter an SSH key or a password.',
    !memory && memory_bytes < CLOUD_IMAGE_MEMORY_MIN &&
      `Most cloud images need more memory than ${size(memory_bytes)}.`,
  ].filter(Boolean);
  return warnings.length > 0 && badge('warn', 'warning', h('span', warnings.join(' ')));
}

export function edit(vm) {
  const isUp = !['stopped', 'pending', 'failed'].includes(vm.phase);
  return openEditForm('vm set', {
    show: 'vm show',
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

/** Returns the changed fields that can have to wait for the next start. An undo switch counts as its setting. */
const changesAtNextStart = values => commands.get('vm set').fields.filter(field =>
  field.effect.endsWith('at the next start') && (field.name in values || `no_${field.name}` in values));

function restartNote(values) {
  const labels = isCertain => changesAtNextStart(values)
    .filter(field => isCertain === (field.effect === 'at the next start')).map(labelOf);
  const [certain, possible] = [labels(true), labels(false)];
  if (!certain.length && !possible.length) return badge('good', 'check', 'The changes take effect immediately.');
  return badge('warn', 'clock', h('span', certain.length > 0 && `Needs a restart: ${certain.join(', ')}. `,
    possible.length > 0 && `May need a restart: ${possible.join(', ')}.`));
}
