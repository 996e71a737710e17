// What else can be done to one VM: its settings, its host, its guest, its disks and snapshots.
import { openForm } from '../components/form.js';
import { prose } from '../components/message.js';
import { sayDone } from '../components/run.js';
import { fullName, hostName, reference } from '../data/cluster.js';
import { now } from '../data/connection.js';
import { asked } from '../data/query.js';
import { sizeFlag, some } from '../lib/format.js';
import { quoted } from '../lib/shell.js';
import { h } from '../lib/view.js';
import { openCreate } from './create.js';
import { copyIn, copyOut, downloadBackup, sayRestored } from './files.js';

const tenantOf = ({ tenant }) => tenant === 'default' ? {} : { tenant };
const tenantFlag = ({ tenant }) => tenant === 'default' ? [] : ['--tenant', tenant];

export const edit = vm => openForm('vm set', {
  title: `Change ${fullName(vm)}`,
  text: 'What you leave empty stays as it is. Some changes wait for the next start.',
  button: 'Change',
  targets: [reference(vm)],
  without: ['tenant'],
  first: ['vcpus', 'memory', 'label', 'no_label', 'node', ...vm.placement.require.length ? ['no_require'] : ['restart'],
    ...vm.placement.anti_affinity ? ['max_per_node', 'no_anti_affinity'] : []],
  current: {
    vcpus: vm.vcpus,
    cpu: vm.cpu?.wanted ?? '',
    firmware: vm.firmware,
    memory: sizeFlag(vm.memory_bytes),
    disk: vm.disk_bytes ? sizeFlag(vm.disk_bytes) : '',
    node: hostName(vm.placement.node) || 'any',
    strategy: vm.placement.strategy,
    anti_affinity: vm.placement.anti_affinity,
    max_per_node: vm.placement.max_per_node,
    priority: vm.priority,
    restart: vm.restart.when,
    restarts: vm.restart.max_restarts,
    backoff: vm.restart.backoff_seconds,
    stop_timeout: vm.stop_timeout_seconds,
    on_host_stop: vm.on_host_stop,
    on_exit: vm.job?.on_exit ?? 'keep',
    screen: vm.screen ? 'on' : 'off',
    os: vm.windows ? 'windows' : 'other',
    hardware: vm.windows?.hardware ?? 'auto',
    boot: vm.devices.boot,
    iops: vm.io.iops,
    bandwidth: vm.io.bandwidth ? sizeFlag(vm.io.bandwidth) : '0',
    command: vm.command.map(quoted).join(' '),
  },
  done: (_, line) => sayDone(`${fullName(vm)}: changed`, line),
});

/** The form of a command about that VM, which it calls `member`. */
const about = (vm, name, title, member = 'name', options = {}) => openForm(name, {
  title: `${title}: ${fullName(vm)}`,
  button: title.split(' ')[0],
  targets: [reference(vm, member)],
  without: ['tenant', 'label'],
  ...options,
});

export const attach = vm => about(vm, 'disk attach', 'Attach a disk', 'vm', { preview: () => freeDisks(vm) });

function freeDisks({ tenant }) {
  const free = asked('disk list', { fields: 'name,tenant,what,vm' }).value?.disks
    .filter(disk => disk.what === 'disk' && disk.tenant === tenant && !disk.vm).map(disk => disk.name);
  const create = ['disk create data --size 10G', ...tenantFlag({ tenant })].join(' ');
  return h('p.quiet', free && [
    free.length ? `These belong to no VM: ${some(free, 8)}.` : 'Every disk belongs to a VM.',
    prose(` \`${create}\` makes a new one.`)]);
}

export const backUp = vm => about(vm, 'backup run', 'Back up by its policy', 'vm', { button: 'Back up' });

const listBackups = vm => about(vm, 'backup list', 'List its backups', 'vm', { first: [] });

const testBackup = vm => about(vm, 'backup test', 'Test its backup', 'vm', {
  first: ['taken', 'expect', 'within'],
  done: ({ reason, note }, line) =>
    sayDone(`${fullName(vm)}: its backup has passed its test: ${reason}${note && `; ${note}`}`, line),
});

const restoreBeside = vm => about(vm, 'backup restore', 'Restore a backup', 'vm', {
  first: ['as', 'taken', 'stopped'],
  values: { as: `${vm.name}-old` },
  done: sayRestored,
});

export function takeSnapshot(vm) {
  const minute = new Date(now()).toISOString().slice(0, 16).replace('T', '-').replace(':', '');
  about(vm, 'snapshot create', 'Take a snapshot', 'vm', { values: { snapshot: `${vm.name}@${minute}` } });
}

/** A move that is under way can only be cancelled here. */
function moveItem(vm) {
  const never = ['tenant', 'until_done', 'no_wait'];
  const title = vm.move_to ? 'Cancel its move' : 'Move to another host';
  const options = vm.move_to
    ? { button: 'Abort', values: { abort: true }, without: ['to', 'cold', 'live', 'verify', ...never] }
    : { first: ['to', 'cold', 'live'], without: ['abort', ...never] };
  return { title, note: 'vm move', run: () => about(vm, 'vm move', title, 'name', options) };
}

/** The items of a VM's menu. */
export function moreFor(vm) {
  const form = (title, name) => ({ title, note: name, run: () => about(vm, name, title) });
  const ofGuest = [
    form('Run a command', 'vm exec'),
    { title: 'Copy a file into it', note: 'vm copy', run: () => copyIn(vm) },
    { title: 'Copy a file out of it', note: 'vm copy', run: () => copyOut(vm) },
    { title: 'Attach a disk', note: 'disk attach', run: () => attach(vm) },
    { title: 'Take a snapshot', note: 'snapshot create', run: () => takeSnapshot(vm) },
    { title: 'Back up by its policy', note: 'backup run', run: () => backUp(vm) },
    { title: 'List its backups', note: 'backup list', run: () => listBackups(vm) },
    { title: 'Test its backup', note: 'backup test', run: () => testBackup(vm) },
    { title: 'Restore a backup beside it', note: 'backup restore', run: () => restoreBeside(vm) },
    { title: 'Download a backup', note: 'backup create', run: () => downloadBackup(vm) },
  ];
  return [
    moveItem(vm),
    { title: 'Create one like it', note: 'vm create', run: () => openCreate({ like: vm.name, ...tenantOf(vm) }) },
    ...vm.backend === 'process' ? [] : ofGuest,
    ...vm.phase === 'running' ? [] : [form('Start with options', 'vm start')],
    form('Explain', 'vm explain'),
    form('Read its log', 'vm logs'),
  ];
}

export function forDisk(vm, disk) {
  const name = disk.name || vm.name;
  const form = (title, command, button) => ({
    title,
    note: command,
    run: () => about({ tenant: vm.tenant, name }, command, title, 'disk', { button }),
  });
  return [
    form('Make larger', 'disk set', 'Change'),
    form('Compare its copies', 'disk verify', 'Compare'),
    form('Detach', 'disk detach', 'Detach'),
  ];
}

export function forSnapshot(vm, snapshot) {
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
    { title: 'Create a VM from it', note: 'vm create', run: clone },
    form('Restore', 'snapshot restore', { ...reference(vm, 'vm'), snapshot: snapshot.name },
      `All that ${fullName(vm)} has written to its disks since then is lost. It has to be stopped.`),
    form('Delete', 'snapshot delete', { snapshot: snapshot.name, ...tenantOf(vm) }),
  ];
}
