// The Storage screen: pools, disks with their replicas, images and snapshots.
import { addImageActions } from '../actions/files.js';
import { diskActions, imageActions } from '../actions/vm.js';
import { action } from '../components/buttons.js';
import { issueCard, statusHeading, tabs } from '../components/heading.js';
import { replicas } from '../components/replicas.js';
import { listCard, vmCard } from '../components/table.js';
import { taskCard } from '../components/tasks.js';
import { timeText, timeView } from '../components/time.js';
import { meter, stateBadge, withNote } from '../components/widgets.js';
import { newestFirst } from '../data/backups.js';
import { fullName, nodeName, nodes, pools, tasks } from '../data/cluster.js';
import { screenIssues } from '../data/issues.js';
import { CLUSTER_ADMIN, CLUSTER_OPERATOR, homeTenant } from '../data/permissions.js';
import { cachedQuery } from '../data/query.js';
import { naturalCompare, shortList, size, sizeOf } from '../lib/format.js';
import { nodeLink, vmLink } from '../lib/route.js';
import { h } from '../lib/view.js';

const TASK_KINDS = ['copy', 'verify', 'image', 'snapshot', 'import'];
const PROGRESS_MS = 3000;  // the progress of a replica changes without an event

const sum = (items, key) => items.reduce((total, item) => total + item[key], 0);

export function storageScreen() {
  const issues = screenIssues('storage');
  const all = pools();
  return {
    title: 'Storage',
    content: [
      statusHeading(issues, 'Storage is healthy',
        all ? `${size(sum(all, 'allocated_bytes'))} of ${size(sum(all, 'size_bytes'))} is allocated to replicas` : ''),
      issueCard(issues),
      taskCard(tasks()?.filter(task => TASK_KINDS.includes(task.kind))),
      tabs({
        Disks: () => [vmDisks(), detachedDisks(), leftoverCard(nodes())],
        Pools: () => poolCard(),
        Images: images,
        Snapshots: snapshots,
      }),
    ],
  };
}

const DISK_COLUMNS = {
  Size: disk => withNote(size(disk.bytes), disk.backup === false && 'not backed up'),
  Pool: disk => disk.pool,
  Replicas: replicas,
};

const vmDisks = () => vmCard({
  title: 'Disks of VMs',
  columns: {
    VM: ({ vm }) => h('a', { href: vmLink(vm) }, fullName(vm)),
    Disk: ({ name }) => name || h('span.muted', 'system disk'),
    ...DISK_COLUMNS,
  },
  nameOf: ({ name, vm }) => fullName({ ...vm, name: name || vm.name }),
  actions: disk => diskActions(disk.vm, disk),
  empty: 'No VM has a disk.',
}, {
  terms: 'has:disk',
  fields: 'name,tenant,disks',
  everyMs: PROGRESS_MS,
  rowsOf: vm => vm.disks.map(disk => ({ ...disk, vm })),
});

const detachedDisks = () => listCard({
  title: 'Detached disks',
  columns: { Disk: disk => h('b', fullName(disk)), ...DISK_COLUMNS },
  nameOf: fullName,
  actions: disk => diskActions(null, disk),
  add: [action('Create a disk', 'disk create', ['operator'], { values: homeTenant() })],
  empty: 'There are no detached disks. Create one to attach it to a VM.',
}, cachedQuery('disk list', { detached: true }, { everyMs: PROGRESS_MS }),
list => list.disks.toSorted((a, b) => naturalCompare(fullName(a), fullName(b))));

/** Lists the files that the nodes have set aside, if there are any. */
export function leftoverCard(ofNodes) {
  const files = ofNodes.flatMap(node => node.kept.filter(file => file.what === 'disk')
    .map(({ id, ...file }) => ({ ...file, uuid: id, node })));
  const owner = file => fullName({ tenant: file.tenant, name: file.vm });
  return files.length > 0 && listCard({
    title: 'Leftover files',
    columns: { VM: owner, Node: file => file.node.name, Size: file => size(file.bytes) },
    nameOf: file => `${file.uuid} on ${file.node.name}`,
    actions: file => [action('Delete', 'disk delete', CLUSTER_OPERATOR, {
      of: `the files of ${owner(file)}`,
      text: 'They may hold writes that no other replica has. '
        + 'An admin can use them again instead, with "disk recover" under Commands.',
      targets: [{ disk: file.uuid, node: file.node.name }],
      without: ['tenant'],
    })],
  }, { value: files }, all => all);
}

/** Lists the pools of one node, or of all. */
export const poolCard = (node = null) => listCard({
  title: 'Pools',
  columns: {
    Pool: pool => withNote(h('b', pool.name), [pool.directory, pool.file_system].filter(Boolean).join(', ')),
    ...!node && { Node: pool => h('a', { href: nodeLink(pool.nodeName) }, pool.nodeName) },
    State: pool => stateBadge(pool.state),
    Allocated: ({ allocated_bytes: part, size_bytes: whole }) =>
      whole > 0 && meter('Allocated', part, whole, sizeOf(part, whole)),
    Used: pool => pool.used_bytes > 0 && size(pool.used_bytes),
  },
  nameOf: pool => `${pool.name} on ${pool.nodeName}`,
  actions: pool => [pool.name !== 'default' && action('Remove', 'pool remove', CLUSTER_ADMIN, {
    of: `${pool.name} on ${pool.nodeName}`, targets: [{ pool: pool.name, node: [pool.nodeName] }],
  })],
  add: [action('Add a pool', 'pool add', CLUSTER_ADMIN, { values: node ? { node: [node.name] } : {} })],
}, cachedQuery('pool list'), list => list.pools.filter(pool => !node || pool.node === node.id)
  .map(pool => ({ ...pool, nodeName: nodeName(pool.node) })));

const IMAGE_COLUMNS = {
  Size: image => size(sum(image.files, 'bytes')),
  'Stored on': ({ files }) => shortList(files[0]?.nodes.map(nodeName) ?? []),
  'Used by': image => shortList(image.used_by),
  Created: image => timeView(image.created_ms),
};

const images = () => listCard({
  title: 'Images',
  columns: {
    Image: image => withNote(h('b', fullName(image)), image.cd ? 'CD' : image.firmware.toUpperCase()),
    ...IMAGE_COLUMNS,
  },
  nameOf: fullName,
  actions: imageActions,
  add: addImageActions(),
  empty: 'There are no images. Add a cloud image or an installer CD to create VMs from it.',
}, cachedQuery('image list'), list => list.images);

/** A name that includes its VM has the tenant already. */
const snapshotName = snapshot => snapshot.name.includes('@') ? snapshot.name : fullName(snapshot);

/** A snapshot keeps its name when its VM is renamed. */
function ownerText({ name, snapshot_of: vm, vm_deleted, earlier_vm }) {
  if (vm_deleted) return earlier_vm ? `of an earlier VM called ${vm}` : 'its VM is deleted';
  return !`/${name}`.includes(`/${vm}@`) && `of the VM ${vm}`;
}

const snapshots = () => listCard({
  title: 'Snapshots',
  columns: {
    Snapshot: snapshot => withNote(h('b', snapshotName(snapshot)), [
      ownerText(snapshot), snapshot.memory && 'with memory',
      snapshot.suspect && 'suspect: may be corrupt',
      snapshot.expires_ms && `kept until ${timeText(snapshot.expires_ms)}`,
    ].filter(Boolean).join(', ')),
    ...IMAGE_COLUMNS,
  },
  nameOf: snapshotName,
  actions: imageActions,
  empty: 'There are no snapshots. To take one, open a VM.',
}, cachedQuery('snapshot list'), list => newestFirst(list.snapshots));
