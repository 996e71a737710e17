// The side column of a VM's screen: migration, settings, addresses, disks with their replicas, and snapshots.
import { attach, diskActions, imageActions, moveLive } from '../actions/vm.js';
import { APPLIES, runVmAction } from '../actions/vms.js';
import { changeButton, changeMenu } from '../components/buttons.js';
import { messageView } from '../components/message.js';
import { movesAtRestart, replicas } from '../components/replicas.js';
import { relativeText, timeView } from '../components/time.js';
import { badge, card, emptyNote, labelLinks, propertyList } from '../components/widgets.js';
import { snapshotsOf } from '../data/backups.js';
import { nodeName, shortName, vmParams } from '../data/cluster.js';
import { cachedQuery } from '../data/query.js';
import { displayTerm } from '../data/terms.js';
import { clock, plural, size } from '../lib/format.js';
import { link } from '../lib/route.js';
import { quoted } from '../lib/shell.js';
import { h } from '../lib/view.js';
import { openSnapshot } from '../tasks/index.js';
import { backups } from './vm_backups.js';
import { loginCard } from './vm_login.js';

const RESTART = { always: 'always', 'on-failure': 'after a failure', never: 'never' };
const WARM = { planned: 'the next start will use', warm: 'started from', cold: 'booted without' };

export const vmDetails = vm => [migration(vm), loginCard(vm), settings(vm),
  vm.backend !== 'process' && [addresses(vm), disks(vm), snapshots(vm)], backups(vm)];

const sizeText = ({ vcpus, memory_bytes }) => `${plural(vcpus, 'vCPU')}, ${size(memory_bytes)}`;
const paragraphs = texts => texts.filter(Boolean).map(text => h('p', text));
const limits = ({ iops, bandwidth }) =>
  [iops && `${iops} IOPS`, bandwidth && `${size(bandwidth)}/s`].filter(Boolean).join(', ');

const deletionText = ({ expires_ms, on_exit }) =>
  [expires_ms && clock(expires_ms), on_exit === 'delete' && 'when it exits']
    .filter(Boolean).join(', or ');

const STEPS = {
  disk: 'copying the disks',
  memory: 'transferring the memory',
  arrival: 'resuming the guest',
  shutdown: 'shutting down',
};
const OUTCOMES = {
  failed: 'failed',
  started_anew: "the guest's memory was lost, so the VM restarted",  // released name
};

function migration({ move, last_move: last }) {
  return (move || last) && card('Migration', null, propertyList([
    ['In progress', move && paragraphs([
      badge('busy', 'spinner', `${move.live ? 'live' : 'cold'} to ${nodeName(move.to)}: ${STEPS[move.step]}`),
      move.left_bytes && h('small', `${size(move.left_bytes)} left`),
      move.reason && h('small', messageView(move.reason)),
    ])],
    [last?.outcome === 'failed' ? 'Last migration' : 'Last live migration', !move && last && paragraphs([
      `${nodeName(last.from)} → ${nodeName(last.to)}`,
      timeView(last.time_ms),
      h('small', OUTCOMES[last.outcome] ?? `downtime: ${last.still_ms} ms`),
      last.reason && h('small', messageView(last.reason)),
    ])],
  ]));
}

function settings(vm) {
  const { node, require, anti_affinity: group, max_per_node: limit, soft, spread } = vm.placement;
  const runsAs = vm.runs_as && sizeText(vm.runs_as);
  const { devices } = vm;
  return card('Settings', null, propertyList([
    ['Auto-delete', vm.job &&
      paragraphs([deletionText(vm.job), h('small', vm.job.to_trash ? 'to the trash' : 'permanently')])],
    ['Size', paragraphs([sizeText(vm),
      runsAs && runsAs !== sizeText(vm) && h('small', `${runsAs} until the next start`)])],
    ['CPU', vm.cpu && paragraphs([vm.cpu.model || vm.cpu.wanted,
      vm.cpu.model === 'host' && h('small', 'cannot be live-migrated')])],
    ['Firmware', { bios: 'BIOS', uefi: 'UEFI', secure: 'UEFI with Secure Boot' }[vm.firmware]],
    ['Image', vm.base_image || vm.image.disk_image || vm.image.kernel],
    ['Warm start', vm.warm && paragraphs([`${WARM[vm.warm.state]} the memory of ${vm.warm.snapshot}`,
      vm.warm.reason && h('small', messageView(vm.warm.reason))])],
    ['CDs', paragraphs([devices.cdroms.map(name => name || 'empty').join(', '),
      devices.reason && h('small', messageView(devices.reason))])],
    ['Devices', [...devices.of_host, devices.watchdog && 'watchdog'].filter(Boolean).join(', ')],
    ['Disk limits', limits(vm.io)],
    ['Program', vm.command.length > 0 && h('code', vm.command.map(quoted).join(' '))],
    ['Windows', vm.windows && `disk ${vm.windows.disk}, NICs ${vm.windows.links}`],
    ['TPM', vm.tpm !== 'none' && (vm.tpm === 'new' ? '2.0, created at the next start' : '2.0')],
    ['Labels', labelLinks(vm.labels)],
    ['Placement', paragraphs([
      node && `only on ${nodeName(node)}`,
      require.length && `requires ${require.join(', ')}`,
      group && `at most ${limit} from group ${group} per node${soft ? ', if possible' : ''}`,
      spread && `spread by ${spread}`,
    ])],
    ['Starts after', vm.after.join(', ')],
    ['Priority', String(vm.priority)],
    ['Restart', paragraphs([RESTART[vm.restart.when],
      vm.crashes && h('small', plural(vm.crashes, 'crash', 'crashes'))])],
    ['Health', vm.health && paragraphs([displayTerm(vm.health.state), h('code', vm.health.check)])],
    ['Next start', vm.next_start &&
      `changes ${Object.keys(vm.next_start).map(displayTerm).join(', ').replaceAll('_', ' ')}`],
  ]));
}

function addresses(vm) {
  const rows = [
    ...vm.nics.map(nic => [`Network ${nic.network}`, paragraphs([
      nic.has_address && h('code', nic.address), nic.has_address6 && h('code', nic.address6), h('code', nic.mac),
      nic.link_down && `Link down: ${nic.link_down}`])]),
    ['Reported by the guest', paragraphs(vm.reported_addresses.map(address => h('code', address)))],
    ['Published', paragraphs(vm.publish.map(port => `${port.host}/${port.protocol} → ${port.guest}`))],
    ['Forwarded', paragraphs(vm.ports.map(port => `host port ${port.host} → ${port.guest}`))],
  ];
  const hasSome = rows.some(([, value]) => value.length);
  return card('Addresses', null, hasSome ? h('div.addresses', propertyList(rows)) : emptyNote('No addresses.'));
}

const listItem = (key, name, details, items) =>
  h('li', { key }, h('div', h('b', name), details), changeMenu('Actions', items, `Actions for ${name}`));

/** Shows the result of the last replica verification, which always covers all disks of a VM. */
function verification(vm) {
  const result = vm.disks.some(disk => disk.copies.length > 1) &&
    cachedQuery('disk show', vmParams({ tenant: vm.tenant, name: vm.disks[0].name || vm.name }, 'disk'))
      .value?.verified;
  return result && emptyNote(result.ok ? `Replicas last verified: ${relativeText(result.time_ms)}`
    : badge('bad', 'warning', 'The replicas differ or cannot be read.'));
}

const moveButtons = (vm, disk) => movesAtRestart(disk) && APPLIES.restart(vm) && h('div.buttons',
  changeButton('Restart now', () => runVmAction('restart', [vm]), 'small'),
  vm.phase === 'running' && changeButton('Move live', () => moveLive(vm, disk), 'small'));

const disks = vm => card('Disks',
  changeButton('Attach', () => attach(vm), 'plain small'),
  !vm.disks.length ? emptyNote('No disks.') : h('ul.items', vm.disks.map(disk => listItem(disk.id, disk.name || vm.name,
    [' ', h('span.muted', size(disk.bytes)), replicas(disk), moveButtons(vm, disk)], diskActions(vm, disk)))),
  verification(vm),
  vm.disks_reason && emptyNote(messageView(vm.disks_reason)));

function snapshots(vm) {
  const all = snapshotsOf(vm);
  const own = all?.filter(snapshot => !snapshot.vm_deleted);
  const earlier = all?.length - own?.length;
  return own && vm.disks.length > 0 && card('Snapshots',
    changeButton('Create', () => openSnapshot(vm), 'plain small'),
    !own.length ? emptyNote('No snapshots.') : h('ul.items', own.map(snapshot =>
      listItem(snapshot.name, shortName(snapshot),
        h('p.muted', timeView(snapshot.created_ms),
          snapshot.memory && `, with ${size(snapshot.memory.bytes)} of memory`,
          snapshot.suspect && ', suspect: may be corrupt'),
        imageActions(snapshot)))),
    earlier > 0 && emptyNote(h('a', { href: link(['storage'], { tab: 'snapshots', snapshots: vm.name }) },
      `An earlier VM with this name has left ${plural(earlier, 'snapshot')}.`)));
}
