// Finds what needs attention: problems that the cluster cannot fix itself, or has not fixed yet. Each screen begins
// with its own issues, and the overview lists those that affect running the VMs.
import { clock, plural, shortList, sizeOf } from '../lib/format.js';
import { link, nodeLink, vmLink } from '../lib/route.js';
import { fullName, nodeName, nodes, pools, status, vmReason } from './cluster.js';
import { connection, now, outage } from './connection.js';
import { cachedQuery } from './query.js';
import { searchVms } from './vm_search.js';

/** @typedef {{state: string, name: string, text: string, href?: string}} Issue */

const GROUP_THRESHOLD = 4;  // this many VMs in the same state are shown as one line
const TOKEN_WARNING_MS = 7 * 86400000;
const QUOTA_WARNING = 0.9;
const NODE_PROBLEMS = {
  down: 'not responding; its VMs can restart on other nodes',
  unreachable: 'not responding; its VMs may still be running',
  cut_off: 'cannot reach the other nodes; its VMs are frozen',
  disk_full: 'its disk is full, so it accepts no new VMs',
  read_only: 'its data directory is not writable, so it accepts no new VMs',
};

/**
 * Joins lists of issues. A list is null while its data is loading, and then so is the result: no screen may claim that
 * all is well before it knows.
 *
 * @returns {Issue[] | null}
 */
export const allOf = (...lists) => lists.some(list => !list) ? null : lists.flat().filter(Boolean);

/** Applies `issuesOf` to each item of a list command. A list that cannot be read is an issue, unless it is denied. */
function inList(command, key, issuesOf, values = {}) {
  const { value, failure } = cachedQuery(command, values);
  if (!failure || outage()) return value?.[key].flatMap(issuesOf);
  return ['permission_denied', 'unsupported'].includes(failure.code) ? []
    : [{ state: 'unknown', name: key, text: `cannot be checked: ${failure.message}` }];
}

const examplesOf = state =>
  searchVms(state, { fields: 'name,tenant,reason,health,disks', limit: GROUP_THRESHOLD }).value;

/** Every search returns the counts of all VMs. One with few matches is cheaper for the node. */
export const vmCounts = () => examplesOf('failed');

export const clusterIssues = () => allOf(
  nodesIssues(), ...['failed', 'unhealthy', 'pending'].map(state => vmIssues(state, vmReason)),
  urgentStorageIssues(), policyIssues(), networkIssues(), notificationIssues());

/** Returns one issue for each VM in a state, or a single issue that links to the search if there are many. */
function vmIssues(state, reasonOf) {
  const counts = vmCounts();
  const count = state === 'degraded' ? counts?.degraded : counts?.states.find(one => one.state === state)?.count;
  if (!count) return counts && [];
  const issues = examplesOf(state)?.vms
    .map(vm => ({ state, name: fullName(vm), text: reasonOf(vm), href: vmLink(vm) }));
  return issues?.length >= GROUP_THRESHOLD ? [summary(issues, count, link(['vms'], { q: state }))] : issues;
}

const summary = ([first], count, href) =>
  ({ ...first, name: plural(count, 'VM'), text: `for example ${first.name}: ${first.text}`, href });

export function nodeIssues({ name, state, member }) {
  const href = nodeLink(name);
  const expiresAt = member?.certificate_ends;
  return [
    NODE_PROBLEMS[state] && { state, name, text: NODE_PROBLEMS[state], href },
    expiresAt && { state: 'expiring', name, text: `its certificate expires ${clock(expiresAt * 1000)}`, href },
  ];
}

export function nodesIssues() {
  const { status: outcome, reason } = status()?.maintenance ?? {};
  const text = `${reason}; to continue, run \`cluster maintain --resume\``;
  return allOf(nodes()?.flatMap(nodeIssues),
    [outcome === 'failed' && { state: 'failed', name: 'patching', text, href: link(['nodes']) }]);
}

export const poolIssue = ({ name, node, state, problem, used_bytes, size_bytes }) =>
  ['unavailable', 'filling'].includes(state) && {
    state,
    name: `pool ${name}`,
    text: `on ${nodeName(node)}: ${problem || `${sizeOf(used_bytes, size_bytes)} are used`}`,
    href: link(['storage'], { tab: 'pools' }),
  };

function outdatedReplicaText({ disks }) {
  const outdated = disks.flatMap(disk => disk.copies).filter(replica => replica.state === 'out');
  return `the replica on ${shortList([...new Set(outdated.map(({ node }) => nodeName(node)))])} is out of date`;
}

const urgentStorageIssues = () =>
  allOf(inList('pool list', 'pools', poolIssue), vmIssues('degraded', outdatedReplicaText));

/** Also includes what the overview already reports as a node that is down. */
export const storageIssues = () => allOf(urgentStorageIssues(),
  pools()?.map(({ name, node, state }) =>
    state === 'unknown' && { state, name: `pool ${name}`, text: `on ${nodeName(node)}, which is down` }) ?? [],
  inList('disk list', 'disks', disk => disk.copies.some(replica => replica.state === 'out') &&
    { state: 'degraded', name: `disk ${fullName(disk)}`, text: outdatedReplicaText({ disks: [disk] }) },
  { detached: true }));

export const policyIssues = () => inList('policy list', 'policies', issuesOfPolicy);

function issuesOfPolicy({ name, do: action, lacks_secrets, counts, covers, cluster_state }) {
  const href = link(['backups'], { tab: 'policies' });
  if (lacks_secrets) {
    return [{ state: 'locked', name, text: `the policy has no secrets; run \`policy set ${name}\``, href }];
  }
  const issueOf = (cover, subject, target) => ({
    state: ['late', 'failing'].includes(cover.state) ? cover.state : 'failed',
    name: subject,
    text: `${action} policy ${name}: ${cover.trouble || cover.test?.reason || 'the run is overdue'}`,
    href: target,
  });
  const issues = covers.map(cover => ({ cover, vm: { tenant: cover.tenant, name: cover.vm } }))
    .map(({ cover, vm }) => issueOf(cover, fullName(vm), cover.is_disk ? href : vmLink(vm)));
  const total = Math.max(issues.length, counts.late + counts.failing, counts.failed_tests);
  return [
    ...issues.length < GROUP_THRESHOLD ? issues : [summary(issues, total, link(['backups']))],
    ...['late', 'failing'].includes(cluster_state?.state) ? [issueOf(cluster_state, 'cluster state', href)] : [],
  ];
}

export function networkIssues() {
  const href = link(['networks']);
  const serviceText = ({ backends: [first] }) =>
    first ? `no VM serves it; ${first.vm}: ${first.reason}` : 'no VM has the labels that it selects';
  return allOf(
    inList('service list', 'services', service => !service.serving &&
      { state: 'down', name: `service ${fullName(service)}`, text: serviceText(service), href }),
    inList('network list', 'networks', ({ name, used, free }) => used > 0 && free === 0 &&
      { state: 'full', name: `network ${name}`, text: 'it has no free address for another VM', href }),
    inList('rule list', 'rules', ({ name, warning }) => warning &&
      { state: 'unused', name: `rule ${name}`, text: warning, href }));
}

export const notificationIssues = () => status()?.failing_notifications.map(target => ({
  state: 'failing',
  name: `target ${target.name}`,
  text: `notifications have failed since ${clock(target.failing_since_ms)}: ${target.failure}`,
  href: link(['notifications']),
}));

/** The resources that a quota limits: the key in the JSON, and the name. */
export const QUOTA_RESOURCES = { vms: 'VMs', vcpus: 'vCPUs', memory_bytes: 'Memory', disk_bytes: 'Disk' };

function quotaIssue(quota) {
  const reached = share => Object.keys(QUOTA_RESOURCES)
    .filter(key => quota[key] && quota.used[key] >= share * quota[key]).map(key => QUOTA_RESOURCES[key]);
  const [full, filling] = [reached(1), reached(QUOTA_WARNING)];
  const text = full.length ? `has reached its quota: ${full.join(', ')}`
    : `has nearly reached its quota: ${filling.join(', ')}`;
  return filling.length > 0 && { state: full.length ? 'full' : 'filling', name: `tenant ${quota.tenant}`, text };
}

export const accessIssues = () => allOf(
  inList('access list', 'names', ({ name, roles }) => name === '*' && roles.some(({ role }) => role === 'admin') && {
    state: 'open',
    name: 'everyone else',
    text: !connection.who.name ? 'the cluster has no TLS, so nobody signs in and roles do not apply'
      : "any client that can connect and is not listed is an admin; to end that, run `access revoke '*'`",
  }),
  inList('token list', 'tokens', ({ id, name, session, ends_ms }) =>
    name && !session && ends_ms > now() && ends_ms < now() + TOKEN_WARNING_MS &&
    { state: 'expiring', name: `token ${id}`, text: `of ${name}, expires ${clock(ends_ms)}` }),
  inList('quota list', 'quotas', quotaIssue));
