// Actions on a single VM: migration, guest commands, disks and snapshots. Lifecycle actions such as start and stop
// are in vms.js.
import { action, taskAction } from '../components/buttons.js';
import { openForm } from '../components/form.js';
import { messageView } from '../components/message.js';
import { notifyCreated, notifyDone } from '../components/run.js';
import { backupsLink, filesLink } from '../data/backups.js';
import { sourceOf } from '../data/choices.js';
import { fullName, tenantParam, vmParams } from '../data/cluster.js';
import { CLUSTER_ADMIN } from '../data/permissions.js';
import { cachedQuery } from '../data/query.js';
import { shortList } from '../lib/format.js';
import { navigate, vmLink } from '../lib/route.js';
import { h } from '../lib/view.js';
import { openBackupSetup, openCreate, openMigrate, openRestore, openRollback, openSnapshot } from '../tasks/index.js';
import { copyIn, copyOut, downloadBackup } from './files.js';

const tenantFlag = ({ tenant }) => tenant === 'default' ? [] : ['--tenant', tenant];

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
  const free = cachedQuery('disk list', { detached: true }).value?.disks
    .filter(disk => disk.tenant === tenant).map(disk => disk.name);
  const create = ['disk create data --size 10G', ...tenantFlag({ tenant })].join(' ');
  return h('p.muted', free && [
    free.length ? `Available disks: ${shortList(free, 8)}.` : 'There are no detached disks.',
    messageView(` To create one, run \`${create}\`.`)]);
}

export const backUp = vm => vmForm(vm, 'backup run', 'Run backup policy', 'vm', { button: 'Back up' });

export const restoreAction = (vm, taken = '') =>
  taskAction('Restore', 'backup restore', ['operator', vm.tenant], () => openRestore(vm, taken));

export const browseAction = (vm, taken = '') =>
  taskAction('Browse files', 'backup files', ['operator', vm.tenant], () => navigate(filesLink(vm, { taken })));

/** Only an admin of all tenants may choose a backup target. */
export const setUpBackupsAction = (vm = null) =>
  taskAction('Set up backups', 'policy create', CLUSTER_ADMIN, () => openBackupSetup(vm));

const rename = vm => vmForm(vm, 'vm rename', 'Rename', 'name', {
  done: (renamed, line) => {
    notifyDone(`${fullName(renamed)}: renamed`, line);
    navigate(vmLink(renamed));
  },
});

const showYaml = vm => vmForm(vm, 'export', 'YAML', 'vm', {
  text: 'The VM as a stack file, which you can keep in git and apply.',
  button: 'Refresh',
  without: ['tenant', 'stack', 'timeout'],
});

const clone = vm => openCreate({ source: 'clone', clone: vm.name, name: `${vm.name}-clone`, ...tenantParam(vm) });

const createSimilar = vm => vmForm(vm, 'vm create', 'Create a similar VM', 'like', {
  text: 'It gets the same settings, but none of the data.',
  first: ['name'],
  done: notifyCreated,
});

/** Returns the menu item that starts a migration, or that cancels the one in progress. A VM without a node has none. */
function migrateItem(vm) {
  if (!vm.node) return null;
  if (!vm.move_to) return { title: 'Migrate to another node', note: 'vm migrate', run: () => openMigrate(vm) };
  const title = 'Cancel the migration';
  const options = { button: 'Abort', first: [], targets: [{ ...vmParams(vm), abort: true }] };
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
    { title: 'Take a snapshot', note: 'snapshot create', run: () => openSnapshot(vm) },
    { title: 'Clone', note: 'snapshot create', run: () => clone(vm) },
    { title: 'Show backups', note: 'backup list', run: () => navigate(backupsLink(vm)) },
    { title: 'Download a backup', note: 'backup create', run: () => downloadBackup(vm) },
  ];
  return [
    migrateItem(vm),
    { title: 'Rename', note: 'vm rename', run: () => rename(vm) },
    { title: 'Create a similar VM', note: 'vm create', run: () => createSimilar(vm) },
    ...vm.backend === 'process' ? [] : qemuItems,
    ...vm.phase === 'running' ? [] : [form('Start with options', 'vm start')],
    form('Explain placement', 'vm explain'),
    form('Show log', 'vm logs'),
    { title: 'Show as YAML', note: 'export', run: () => showYaml(vm) },
  ];
}

const LIVE_MOVE_COST = 'A live move copies all disks of the VM over the network and migrates it to another node, ' +
  'which closes its connections through NAT. Otherwise the disk moves when the VM stops or restarts.';

export const moveLive = (vm, disk) => vmForm({ ...vm, name: disk.name || vm.name }, 'disk move', 'Move live', 'disk',
  { values: { pool: disk.pool, live: true }, first: ['pool', 'live', 'in_place'], text: LIVE_MOVE_COST });

/** Returns the actions for a disk of `vm`, or for a detached disk if `vm` is null. */
export function diskActions(vm, disk) {
  const named = { tenant: (vm ?? disk).tenant, name: disk.name || vm.name };
  const item = (title, command, options = {}) => action(title, command, ['operator', named.tenant],
    { of: fullName(named), targets: [vmParams(named, 'disk')], without: ['tenant', 'node'], ...options });
  return [
    item('Resize or limit', 'disk set', { show: 'disk show' }),
    item('Move to another pool', 'disk move',
      vm ? { first: ['pool', 'live', 'in_place'], text: LIVE_MOVE_COST } : { without: ['tenant', 'live', 'in_place'] }),
    ...vm ? [item('Verify replicas', 'disk verify'), item('Detach', 'disk detach')] : [
      item('Attach to a VM', 'disk attach'),
      item('Delete', 'disk delete'),
    ],
  ];
}

/** Returns the actions for an image or a snapshot. */
export function imageActions(image) {
  const { name, snapshot_of: vm, tenant } = image;
  // A snapshot keeps its name when its VM is renamed, so the name may be that of another VM.
  const of = vm ? `${name}, a snapshot of ${image.vm_deleted ? 'a deleted VM' : `the VM ${vm}`}` : name;
  const item = (title, command, target) => action(title, command, ['operator', tenant || '*'],
    { of, targets: [target], without: ['tenant'] });
  return [
    { title: 'Create a VM', note: 'vm create', run: () => openCreate({ ...sourceOf(image), ...tenantParam(image) }) },
    vm && !image.vm_deleted &&
      taskAction('Roll back', 'snapshot restore', ['operator', tenant], () => openRollback(image)),
    vm ? item('Delete', 'snapshot delete', { snapshot: name, ...tenantParam(image) })
      : item('Delete', 'image delete', { image: name, ...tenant && { tenant } }),
  ];
}
