// Actions on a single VM: settings, migration, guest commands, disks, snapshots and backups. Lifecycle actions such as
// start and stop are in vms.js.
import { openForm } from '../components/form.js';
import { messageView } from '../components/message.js';
import { notifyDone } from '../components/run.js';
import { fullName, nodeName, vmParams } from '../data/cluster.js';
import { now } from '../data/connection.js';
import { cachedQuery } from '../data/query.js';
import { shortList, sizeFlag } from '../lib/format.js';
import { quoted } from '../lib/shell.js';
import { h } from '../lib/view.js';
import { openCreate } from './create.js';
import { copyIn, copyOut, downloadBackup, notifyRestored } from './files.js';

const tenantOf = ({ tenant }) => tenant === 'default' ? {} : { tenant };
const tenantFlag = ({ tenant }) => tenant === 'default' ? [] : ['--tenant', tenant];

export const edit = vm => openForm('vm set', {
  title: `Edit ${fullName(vm)}`,
  text: 'Empty fields keep their current values. Some changes take effect at the next start.',
  button: 'Save',
  targets: [vmParams(vm)],
  without: ['tenant'],
  first: ['vcpus', 'memory', 'label', 'no_label', 'node', ...vm.placement.require.length ? ['no_require'] : ['restart'],
    ...vm.placement.anti_affinity ? ['max_per_node', 'no_anti_affinity'] : []],
  current: {
    vcpus: vm.vcpus,
    cpu: vm.cpu?.wanted ?? '',
    firmware: vm.firmware,
    memory: sizeFlag(vm.memory_bytes),
    disk: vm.disk_bytes ? sizeFlag(vm.disk_bytes) : '',
    node: nodeName(vm.placement.node) || 'any',
    strategy: vm.placement.strategy,
    anti_affinity: vm.placement.anti_affinity,
    max_per_node: vm.placement.max_per_node,
    priority: vm.priority,
    restart: vm.restart.when,
    restarts: vm.restart.max_restarts,
    backoff: vm.restart.backoff_seconds,
    stop_timeout: vm.stop_timeout_seconds,
    on_host_stop: vm.on_host_stop === 'move' ? 'migrate' : vm.on_host_stop,
    on_exit: vm.job?.on_exit ?? 'keep',
    screen: vm.screen ? 'on' : 'off',
    os: vm.windows ? 'windows' : 'other',
    hardware: vm.windows?.hardware ?? 'auto',
    boot: vm.devices.boot,
    iops: vm.io.iops,
    bandwidth: vm.io.bandwidth ? sizeFlag(vm.io.bandwidth) : '0',
    command: vm.command.map(quoted).join(' '),
  },
  done: (_, line) => notifyDone(`${fullName(vm)}: updated`, line),
});

/** Opens the form of the command `name` for a VM. `member` is the parameter that takes the VM's name. */
const vmForm = (vm, name, title, member = 'name', options = {}) => openForm(name, {
  title: `${title}: ${fullName(vm)}`,
  button: title.split(' ')[0],
  targets: [vmParams(vm, member)],
  without: ['tenant', 'label'],
  ...options,
});

export const attach = vm => vmForm(vm, 'disk attach', 'Attach a disk', 'vm', { preview: () => freeDisks(vm) });

function freeDisks({ tenant }) {
  const free = cachedQuery('disk list', { fields: 'name,tenant,what,vm' }).value?.disks
    .filter(disk => disk.what === 'disk' && disk.tenant === tenant && !disk.vm).map(disk => disk.name);
  const create = ['disk create data --size 10G', ...tenantFlag({ tenant })].join(' ');
  return h('p.muted', free && [
    free.length ? `Available disks: ${shortList(free, 8)}.` : 'There are no unattached disks.',
    messageView(` To create one, run \`${create}\`.`)]);
}

export const backUp = vm => vmForm(vm, 'backup run', 'Run backup policy', 'vm', { button: 'Back up' });

const listBackups = vm => vmForm(vm, 'backup list', 'List backups', 'vm', { first: [] });

const testBackup = vm => vmForm(vm, 'backup test', 'Test a backup', 'vm', {
  first: ['taken', 'expect', 'within'],
  done: ({ reason, note }, line) =>
    notifyDone(`${fullName(vm)}: backup test passed: ${reason}${note && `; ${note}`}`, line),
});

const restoreAsNew = vm => vmForm(vm, 'backup restore', 'Restore a backup', 'vm', {
  first: ['as', 'taken', 'stopped'],
  values: { as: `${vm.name}-old` },
  done: notifyRestored,
});

export function takeSnapshot(vm) {
  const minute = new Date(now()).toISOString().slice(0, 16).replace('T', '-').replace(':', '');
  vmForm(vm, 'snapshot create', 'Take a snapshot', 'vm', { values: { snapshot: `${vm.name}@${minute}` } });
}

/** Returns the menu item that starts a migration, or that cancels the one in progress. */
function migrateItem(vm) {
  const omitted = ['tenant', 'until_done', 'no_wait'];
  const title = vm.move_to ? 'Cancel the migration' : 'Migrate to another node';
  const options = vm.move_to
    ? { button: 'Abort', values: { abort: true }, without: ['to', 'cold', 'live', 'verify', ...omitted] }
    : { first: ['to', 'cold', 'live'], without: ['abort', ...omitted] };
  return { title, note: 'vm migrate', run: () => vmForm(vm, 'vm migrate', title, 'name', options) };
}

/** Returns the items of a VM's "More" menu. */
export function vmMenuItems(vm) {
  const form = (title, name) => ({ title, note: name, run: () => vmForm(vm, name, title) });
  const qemuItems = [
    form('Run a command', 'vm exec'),
    { title: 'Copy a file to the guest', note: 'vm copy', run: () => copyIn(vm) },
    { title: 'Copy a file from the guest', note: 'vm copy', run: () => copyOut(vm) },
    { title: 'Attach a disk', note: 'disk attach', run: () => attach(vm) },
    { title: 'Take a snapshot', note: 'snapshot create', run: () => takeSnapshot(vm) },
    { title: 'Run backup policy', note: 'backup run', run: () => backUp(vm) },
    { title: 'List backups', note: 'backup list', run: () => listBackups(vm) },
    { title: 'Test a backup', note: 'backup test', run: () => testBackup(vm) },
    { title: 'Restore as a new VM', note: 'backup restore', run: () => restoreAsNew(vm) },
    { title: 'Download a backup', note: 'backup create', run: () => downloadBackup(vm) },
  ];
  return [
    migrateItem(vm),
    { title: 'Create a similar VM', note: 'vm create', run: () => openCreate({ like: vm.name, ...tenantOf(vm) }) },
    ...vm.backend === 'process' ? [] : qemuItems,
    ...vm.phase === 'running' ? [] : [form('Start with options', 'vm start')],
    form('Explain placement', 'vm explain'),
    form('Show log', 'vm logs'),
  ];
}

export function diskMenuItems(vm, disk) {
  const name = disk.name || vm.name;
  const form = (title, command, button) => ({
    title,
    note: command,
    run: () => vmForm({ tenant: vm.tenant, name }, command, title, 'disk', { button }),
  });
  return [
    form('Increase size', 'disk set', 'Save'),
    form('Verify replicas', 'disk verify', 'Verify'),
    form('Detach', 'disk detach', 'Detach'),
  ];
}

export function snapshotMenuItems(vm, snapshot) {
  const form = (title, command, target, text) => ({
    title,
    note: command,
    danger: true,
    run: () => openForm(command, {
      title: `${title} ${snapshot.name}?`, text, button: title, danger: true, targets: [target], without: ['tenant'],
    }),
  });
  const clone = () => openCreate({ image: snapshot.name, ...tenantOf(vm) });
  return [
    { title: 'Clone to a new VM', note: 'vm create', run: clone },
    form('Restore', 'snapshot restore', { ...vmParams(vm, 'vm'), snapshot: snapshot.name },
      `Everything that ${fullName(vm)} has written since the snapshot will be lost. The VM must be stopped first.`),
    form('Delete', 'snapshot delete', { snapshot: snapshot.name, ...tenantOf(vm) }),
  ];
}
