// Collects the issues that the overview lists: problems that the cluster cannot fix itself, or has not fixed yet.
import { clock, plural } from '../lib/format.js';
import { link, vmLink } from '../lib/route.js';
import { fullName, nodeName, vmReason, vmState } from './cluster.js';

const GROUP_THRESHOLD = 4;  // this many VMs in the same state are shown as one line
const NODE_PROBLEMS = {
  down: 'not responding; its VMs can restart on other nodes',
  unreachable: 'not responding; its VMs may still be running',
  cut_off: 'cannot reach the other nodes; its VMs are frozen',
  disk_full: 'its disk is full, so it accepts no new VMs',
  read_only: 'its data directory is not writable, so it accepts no new VMs',
};

/** @returns {{state: string, name: string, text: string, href: string}[]} the issues, most severe first */
export function findIssues(vms, nodes, policies) {
  const inState = state => vmIssues(vms.filter(vm => vmState(vm) === state), state, vmReason, state);
  return [
    ...nodes.flatMap(nodeIssues),
    ...inState('failed'),
    ...inState('unhealthy'),
    ...inState('pending'),
    ...vmIssues(vms.filter(vm => outdatedReplicas(vm).length), 'degraded', outdatedReplicaText, 'degraded'),
    ...policies.flatMap(policyIssues),
  ];
}

function nodeIssues({ name, state, member }) {
  const href = link(['nodes']);
  const expiresAt = member?.certificate_ends;
  return [
    NODE_PROBLEMS[state] && { state, name, text: NODE_PROBLEMS[state], href },
    expiresAt && { state: 'expiring', name, text: `its certificate expires ${clock(expiresAt * 1000)}`, href },
  ].filter(Boolean);
}

function policyIssues({ name, do: action, lacks_secrets, counts, covers, cluster_state }) {
  const href = link(['activity']);
  if (lacks_secrets) {
    const text = `the policy has no secrets; run \`policy set ${name} --secrets FILE\``;
    return [{ state: 'locked', name, text, href }];
  }
  const issueOf = (cover, subject, target) => ({
    state: ['late', 'failing'].includes(cover.state) ? cover.state : 'failed',
    name: subject,
    text: `${action} policy ${name}: ${cover.trouble || 'the run is overdue'}`,
    href: target,
  });
  const issues = covers.map(cover => ({ cover, vm: { tenant: cover.tenant, name: cover.vm } }))
    .map(({ cover, vm }) => issueOf(cover, fullName(vm), vmLink(vm)));
  const total = Math.max(issues.length, counts.late + counts.failing, counts.failed_tests);
  const summary = () =>
    ({ ...issues[0], name: plural(total, 'VM'), text: `for example ${issues[0].name}: ${issues[0].text}` });
  return [
    ...issues.length < GROUP_THRESHOLD ? issues : [summary()],
    ...['late', 'failing'].includes(cluster_state?.state) ? [issueOf(cluster_state, 'cluster state', href)] : [],
  ];
}

export const outdatedReplicas = vm => vm.disks.flatMap(disk => disk.copies).filter(replica => replica.state === 'out');

const outdatedReplicaText = vm => `the replica on ${nodeName(outdatedReplicas(vm)[0].node)} is out of date`;

/** Returns one issue for each VM, or a single issue that links to the search `q` if there are many VMs. */
function vmIssues(vms, state, reasonOf, q) {
  const issueOf = vm => ({ state, name: fullName(vm), text: reasonOf(vm), href: vmLink(vm) });
  if (vms.length < GROUP_THRESHOLD) return vms.map(issueOf);
  const first = reasonOf(vms[0]);
  const text = vms.every(vm => reasonOf(vm) === first) ? first : `for example ${fullName(vms[0])}: ${first}`;
  return [{ state, name: plural(vms.length, 'VM'), text, href: link(['vms'], { q }) }];
}
