// Beside one VM: its settings, its disks with their copies, its addresses, its snapshots.
import { attach, forDisk, forSnapshot, takeSnapshot } from '../actions/vm.js';
import { changeButton, changeMenu } from '../components/buttons.js';
import { prose } from '../components/message.js';
import { card, labelLinks, mark, nothing, pairs } from '../components/widgets.js';
import { hostName, reference } from '../data/cluster.js';
import { asked } from '../data/query.js';
import { clock, count, size } from '../lib/format.js';
import { quoted } from '../lib/shell.js';
import { h } from '../lib/view.js';
import { backups } from './vm_backups.js';

const RESTART = { always: 'always', 'on-failure': 'after a failure', never: 'never' };
const WARM = { planned: 'its next start is from', warm: 'yes, from', cold: 'no, without' };

export const facts = vm =>
  [moves(vm), settings(vm), vm.backend !== 'process' && [addresses(vm), disks(vm), snapshots(vm)], backups(vm)];

const sizeText = ({ vcpus, memory_bytes }) => `${count(vcpus, 'vCPU')}, ${size(memory_bytes)}`;
const each = texts => texts.filter(Boolean).map(text => h('p', text));
const limits = ({ iops, bandwidth }) =>
  [iops && `${iops} IOPS`, bandwidth && `${size(bandwidth)}/s`].filter(Boolean).join(', ');

const goes = ({ expires_ms, on_exit }) =>
  [expires_ms && new Date(expires_ms).toLocaleString(), on_exit === 'delete' && 'when it has ended']
    .filter(Boolean).join(', or ');

const STEPS = {
  disk: 'its disk is copied',
  memory: 'its memory is sent',
  arrival: 'its guest is about to go on',
  shutdown: 'it shuts down',
};
const OUTCOMES = { failed: 'it failed', started_anew: 'its memory was lost, and it started anew' };

function moves({ move, last_move: last }) {
  return (move || last) && card('Moves', null, pairs([
    ['Now', move && each([
      mark('busy', 'turns', `${move.live ? 'live' : 'cold'} to ${hostName(move.to)}: ${STEPS[move.step]}`),
      move.left_bytes && h('small', `${size(move.left_bytes)} left`),
      move.reason && h('small', prose(move.reason)),
    ])],
    ['Last live move', last && each([
      `${hostName(last.from)} → ${hostName(last.to)}, ${clock(last.time_ms)}`,
      h('small', OUTCOMES[last.outcome] ?? `the guest stood still for ${last.still_ms} ms`),
      last.reason && h('small', prose(last.reason)),
    ])],
  ]));
}

function settings(vm) {
  const { node, require, anti_affinity: group, max_per_node: most, soft, spread } = vm.placement;
  const runsAs = vm.runs_as && sizeText(vm.runs_as);
  const { devices } = vm;
  return card('Settings', null, pairs([
    ['Is deleted', vm.job && each([goes(vm.job), h('small', vm.job.to_trash ? 'into the trash' : 'for good')])],
    ['Size', each([sizeText(vm), runsAs && runsAs !== sizeText(vm) && h('small', `${runsAs} until its next start`)])],
    ['CPU', vm.cpu && each([vm.cpu.model || vm.cpu.wanted, vm.cpu.model === 'host' && h('small', 'cannot move live')])],
    ['Firmware', { bios: 'BIOS', uefi: 'UEFI', secure: 'UEFI with secure boot' }[vm.firmware]],
    ['Image', vm.base_image || vm.image.disk_image || vm.image.kernel],
    ['Warm start', vm.warm && each([`${WARM[vm.warm.state]} the memory of ${vm.warm.snapshot}`,
      vm.warm.reason && h('small', prose(vm.warm.reason))])],
    ['CDs', each([devices.cdroms.map(name => name || 'empty').join(', '),
      devices.reason && h('small', prose(devices.reason))])],
    ['Devices', [...devices.of_host, devices.watchdog && 'watchdog'].filter(Boolean).join(', ')],
    ['Disk limits', limits(vm.io)],
    ['Program', vm.command.length > 0 && h('code', vm.command.map(quoted).join(' '))],
    ['Windows', vm.windows && `disk ${vm.windows.disk}, links ${vm.windows.links}`],
    ['TPM', vm.tpm !== 'none' && (vm.tpm === 'new' ? '2.0, a new one at its next start' : '2.0')],
    ['Labels', labelLinks(vm.labels)],
    ['Placement', each([
      node && `only on ${hostName(node)}`,
      require.length && `only where ${require.join(', ')}`,
      group && `${most} of group ${group} on a host${soft ? ', if possible' : ''}`,
      spread && `spread by ${spread}`,
    ])],
    ['Starts after', vm.after.join(', ')],
    ['Priority', String(vm.priority)],
    ['Restart', each([RESTART[vm.restart.when], vm.crashes && h('small', count(vm.crashes, 'crash', 'crashes'))])],
    ['Health', vm.health && each([vm.health.state, h('code', vm.health.check)])],
    ['Next start', vm.next_start && `changes its ${Object.keys(vm.next_start).join(', ').replaceAll('_', ' ')}`],
  ]));
}

function addresses(vm) {
  const rows = [
    ...vm.nics.map(nic => [`Network ${nic.network}`, each(
      [nic.has_address ? nic.address : '', nic.has_address6 ? nic.address6 : '', nic.mac]
        .map(text => text && h('code', text)))]),
    ['Published', each(vm.publish.map(port => `${port.host}/${port.protocol} → ${port.guest}`))],
    ['Forwarded', each(vm.ports.map(port => `${port.host} of its host → ${port.guest}`))],
  ];
  const hasSome = rows.some(([, value]) => value.length);
  return card('Addresses', null, hasSome ? h('div.addresses', pairs(rows)) : nothing('It has none.'));
}

function copy({ node, state, percent, since_ms }) {
  if (state === 'sync') return mark('good', 'fine', hostName(node));
  if (state === 'resync') return mark('busy', 'turns', `${hostName(node)}: catching up, ${percent} %`);
  return mark('warn', 'alarm', `${hostName(node)}: out${since_ms ? ` since ${clock(since_ms)}` : ''}`);
}

const copies = disk => h('p.copies', disk.copies.length ? disk.copies.map(copy) : h('small', 'on no host yet'));

const thing = (key, name, details, items) =>
  h('li', { key }, h('div', h('b', name), details), changeMenu('Actions', items));

/** When the copies were last compared. All disks of a VM are compared together. */
function comparison(vm) {
  const found = vm.disks.some(disk => disk.copies.length > 1) &&
    asked('disk show', reference({ tenant: vm.tenant, name: vm.disks[0].name || vm.name }, 'disk')).value?.verified;
  return found && nothing(found.ok ? `Last compared: ${clock(found.time_ms)}`
    : mark('bad', 'alarm', 'The copies differ or cannot be read.'));
}

const disks = vm => card('Disks',
  changeButton('Attach', () => attach(vm), 'plain small'),
  !vm.disks.length ? nothing('It has none.') : h('ul.things', vm.disks.map(disk => thing(disk.id, disk.name || vm.name,
    [' ', h('span.quiet', size(disk.bytes)), copies(disk)], forDisk(vm, disk)))),
  comparison(vm),
  vm.disks_reason && nothing(prose(vm.disks_reason)));

function snapshots(vm) {
  const own = asked('snapshot list').value?.snapshots
    .filter(snapshot => snapshot.snapshot_of === vm.name && snapshot.tenant === vm.tenant);
  return own && vm.disks.length > 0 && card('Snapshots',
    changeButton('Take one', () => takeSnapshot(vm), 'plain small'),
    !own.length ? nothing('It has none.') : h('ul.things', own.map(snapshot =>
      thing(snapshot.name, snapshot.name.split('@').at(-1),
        h('p', h('time', clock(snapshot.created_ms)),
          snapshot.memory && `, with ${size(snapshot.memory.bytes)} of memory`),
        forSnapshot(vm, snapshot)))));
}
