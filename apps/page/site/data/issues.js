// The cluster's list of problems, which comes with `cluster status`. The overview shows all of it, and each other
// screen begins with its own kinds.
import { plural } from '../lib/format.js';
import { link, nodeLink, vmLink } from '../lib/route.js';
import { nodeName, statusQuery, withNodeNames } from './cluster.js';

/** @typedef {{state: string, name: string, text: string, href?: string, problem?: object, members?: Issue[]}} Issue */

const GROUP_THRESHOLD = 4;  // this many problems of one kind are shown as one line

/** The screen for each kind, or prefix of kinds, whose subject has no screen of its own. */
const SCREENS = {
  storage: ['pool', 'disk', 'image', 'snapshot'],
  backups: ['backup', 'policy', 'standby'],
  networks: ['service', 'network', 'rule', 'node.network', 'node.bridge'],
  notifications: ['notify'],
  access: ['access', 'token', 'quota'],
  nodes: ['node', 'cluster'],
};

/** These have a state of their own, and are shown whatever their severity. */
const STATES = { 'backup.missing': 'unprotected', 'policy.paused': 'paused' };

const belongsTo = screen => ({ kind }) => SCREENS[screen].some(prefix => kind.startsWith(prefix));

/**
 * Joins lists of issues. A list is null while its data is loading, and then so is the result: no screen may claim that
 * all is well before it knows.
 *
 * @returns {Issue[] | null}
 */
export const allOf = (...lists) => lists.some(list => !list) ? null : lists.flat().filter(Boolean);

function linkTo(problem) {
  if (problem.kind.startsWith('vm.')) return problem.name ? vmLink(problem) : link(['vms']);
  if (problem.kind.startsWith('node.')) return nodeLink(nodeName(problem.node));
  const screen = Object.keys(SCREENS).find(one => belongsTo(one)(problem));
  const tab = { pool: 'pools', policy: 'policies', image: 'images', snapshot: 'snapshots' }[problem.kind.split('.')[0]];
  return screen && link([screen], { tab });
}

const issueOf = problem => ({
  state: problem.silence ? 'silenced' : STATES[problem.kind] ?? problem.severity,
  name: withNodeNames(problem.text),
  text: withNodeNames(problem.fix),
  problem,
  href: linkTo(problem),
});

function groupOf(problems) {
  if (problems.length < GROUP_THRESHOLD) return problems.map(issueOf);
  const { kind } = problems[0];
  const first = issueOf(problems[0]);
  const state = { 'vm.failed': 'failed', 'vm.pending': 'pending', 'vm.unhealthy': 'unhealthy' }[kind];
  const href = state ? link(['vms'], { q: state }) : first.href;
  const name = `${first.name}, and ${plural(problems.length - 1, 'similar problem')}`;
  return [{ ...first, name, href, members: problems.map(issueOf) }];
}

/** @returns {Issue[] | null} */
function issuesWhere(isWanted) {
  const { value, failure } = statusQuery();
  if (!value && !failure) return null;
  if (failure || !value.problems) {
    return [{ state: 'unknown', name: 'problems', text: `cannot be checked: ${failure?.message ?? 'no list yet'}` }];
  }
  const groups = new Map();
  for (const problem of value.problems.filter(isWanted)) {
    const group = `${problem.kind} ${Boolean(problem.silence)}`;
    groups.set(group, [...groups.get(group) ?? [], problem]);
  }
  return [...groups.values()].flatMap(groupOf);
}

export const clusterIssues = () => issuesWhere(({ severity, kind }) => severity !== 'info' || kind in STATES);

export const screenIssues = screen => issuesWhere(belongsTo(screen));

export const nodeIssues = id => issuesWhere(({ kind, node }) => node === id && /^(node|pool)\./.test(kind));
