// What needs a person: the cluster cannot mend it by itself, or has not yet.
import { capital, clock, count } from '../lib/format.js';
import { link, vmLink } from '../lib/route.js';
import { fullName, hostName, vmReason, vmState } from './cluster.js';

const TOGETHER_FROM = 4;  // so many VMs in one state are one line
const HOST_TROUBLE = {
  down: 'does not answer; its VMs may start on other hosts',
  unreachable: 'does not answer; its VMs may still run',
  cut_off: 'cannot reach the other hosts; its VMs are frozen',
  disk_full: 'its disk is full; it takes no new VMs',
  read_only: 'its data directory cannot be written; it takes no new VMs',
};

/** @returns {{state: string, name: string, text: string, href: string}[]} the worst first */
export function needs(vms, hosts, policies) {
  const inState = state => together(vms.filter(vm => vmState(vm) === state), state, vmReason, state);
  return [
    ...hosts.flatMap(ofHost),
    ...inState('failed'),
    ...inState('unwell'),
    ...inState('pending'),
    ...together(vms.filter(vm => copiesOut(vm).length), 'degraded', lackingCopies, 'degraded'),
    ...policies.flatMap(ofPolicy),
  ];
}

function ofHost({ name, state, member }) {
  const href = link(['hosts']);
  const ends = member?.certificate_ends;
  return [
    HOST_TROUBLE[state] && { state, name, text: HOST_TROUBLE[state], href },
    ends && { state: 'expiring', name, text: `its certificate ends ${clock(ends * 1000)}`, href },
  ].filter(Boolean);
}

function ofPolicy({ name, do: does, lacks_secrets, counts, covers, cluster_state }) {
  const href = link(['activity']);
  if (lacks_secrets) {
    return [{ state: 'locked', name, text: `the policy waits for \`policy set ${name} --secrets FILE\``, href }];
  }
  const line = (cover, what, to) => ({
    state: ['late', 'failing'].includes(cover.state) ? cover.state : 'failed',
    name: what,
    text: `${does} by ${name}: ${cover.trouble || 'it has not run in time'}`,
    href: to,
  });
  const lines = covers.map(cover => ({ cover, vm: { tenant: cover.tenant, name: cover.vm } }))
    .map(({ cover, vm }) => line(cover, fullName(vm), vmLink(vm)));
  const all = Math.max(lines.length, counts.late + counts.failing, counts.failed_tests);
  const asOne = () => ({ ...lines[0], name: count(all, 'VM'), text: `${lines[0].name}, for one: ${lines[0].text}` });
  return [
    ...lines.length < TOGETHER_FROM ? lines : [asOne()],
    ...['late', 'failing'].includes(cluster_state?.state) ? [line(cluster_state, 'the cluster', href)] : [],
  ];
}

export const copiesOut = vm => vm.disks.flatMap(disk => disk.copies).filter(copy => copy.state === 'out');

const lackingCopies = vm => `the copy of its disk on ${hostName(copiesOut(vm)[0].node)} is out of date`;

function together(vms, state, why, q) {
  const alone = vm => ({ state, name: fullName(vm), text: why(vm), href: vmLink(vm) });
  if (vms.length < TOGETHER_FROM) return vms.map(alone);
  const text = vms.every(vm => why(vm) === why(vms[0])) ? why(vms[0]) : `${fullName(vms[0])}, for one: ${why(vms[0])}`;
  return [{ state, name: count(vms.length, 'VM'), text, href: link(['vms'], { q }) }];
}

const FATES = {
  starts: ['starts elsewhere', 'start elsewhere'],
  moves: ['moves', 'move'],
  no_room: ['finds no room', 'find no room'],
  waits_for_disk: ['waits for its disk', 'wait for their disks'],
  pinned: ['is pinned to it', 'are pinned to it'],
  stays: ['cannot leave', 'cannot leave'],
  copy_stays: ['leaves a copy of its disk behind', 'leave copies of their disks behind'],
};

export const fateText = fate => FATES[fate]?.[0] ?? fate;

/** "4 VMs start elsewhere, 1 finds no room", of an answer of `cluster plan`. */
export function forecastText({ majority, counts }) {
  if (!majority) return 'No majority is left: all VMs are frozen';
  const parts = Object.entries(counts).filter(([, n]) => n).map(([fate, n], i) =>
    `${i ? n : count(n, 'VM')} ${FATES[fate]?.[n === 1 ? 0 : 1] ?? fate}`);
  return capital(parts.join(', ') || 'no VM is affected');
}
