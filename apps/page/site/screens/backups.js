// The Backups screen: the last good backup of each VM, the policies, and the backups on the targets.
import { uploadBackup } from '../actions/files.js';
import { backUp, browseAction, restoreAction, setUpBackupsAction } from '../actions/vm.js';
import { action, actionButton, taskAction } from '../components/buttons.js';
import { issueCard, statusHeading, tabs } from '../components/heading.js';
import { messageView } from '../components/message.js';
import { notifyDone } from '../components/run.js';
import { listCard, vmCard } from '../components/table.js';
import { otherNotes } from '../components/target_notes.js';
import { taskCard } from '../components/tasks.js';
import { relativeText, timeView } from '../components/time.js';
import { badge, emptyNote, stateBadge, tags, withNote } from '../components/widgets.js';
import {
  TARGET_QUERY, backupCoverage, backupsLink, countVmsWithDisks, notesOf, retentionText, scheduleText,
  stateWithoutPolicy,
} from '../data/backups.js';
import { fullName, tasks } from '../data/cluster.js';
import { allOf, screenIssues } from '../data/issues.js';
import { CLUSTER_ADMIN, hasRole, homeTenant } from '../data/permissions.js';
import { cachedQuery } from '../data/query.js';
import { plural, size } from '../lib/format.js';
import { currentRoute, link } from '../lib/route.js';
import { h } from '../lib/view.js';
import { openTargetSecrets } from '../tasks/index.js';
import { standbyTab } from './standby.js';
import { testBadges } from './vm_backups.js';

const TASK_KINDS =
  ['backup', 'restore', 'replace', 'site-restore', 'cluster-backup', 'backup-test', 'attach', 'browse'];
const POLICY_FORM = {
  first: ['name', 'do', 'label', 'vm', 'at', 'keep', 'to', 'tenant', 'secrets', 'all'],
  groups: {
    Schedule: ['every', 'on', 'zone'],
    Limits: ['limit_upload', 'time_limit', 'freeze_timeout'],
    'Restore tests': ['test', 'expect'],
    Standby: ['from', 'cluster', 'pool', 'map_pool', 'map_network', 'late_after'],
  },
};
/** Only an admin of all tenants may choose a backup target. */
const deniedFields = () => hasRole('admin', '*') ? [] : ['to', 'secrets', 'init', 'cluster_state',
  ...POLICY_FORM.groups.Standby];
const BACKUP_FIELDS = ['to', 'init', 'limit_upload', 'cluster_state', 'unattached_disks', 'local_target'];
const SNAPSHOT_OMITS = [...BACKUP_FIELDS, ...POLICY_FORM.groups.Standby, 'secrets', 'check_share', 'test', 'expect'];
const POWER_OMITS = [...SNAPSHOT_OMITS, 'keep', 'every', 'time_limit', 'freeze_timeout'];
/** The fields that do not apply, by what the policy does. */
const OMITTED_FIELDS = {
  backup: POLICY_FORM.groups.Standby, follow: BACKUP_FIELDS, snapshot: SNAPSHOT_OMITS, start: POWER_OMITS,
  stop: POWER_OMITS,
};
const NO_POLICY = { state: 'unprotected', name: 'No VM is backed up', text: 'an admin can set up backups' };

export function backupsScreen() {
  const coverage = backupCoverage();
  const current = [...coverage?.values() ?? []].filter(covers => covers.some(({ state }) => state === 'good')).length;
  const problems = screenIssues('backups');
  const lacksPolicy = coverage &&
    [!problems?.length && !coverage.size && !coverage.isPartial && countVmsWithDisks() && NO_POLICY];
  const issues = allOf(problems, lacksPolicy, currentRoute().query.tab === 'targets' ? targetIssues() : []);
  return {
    title: 'Backups',
    content: [
      statusHeading(issues, countVmsWithDisks() ? 'No backup is late' : 'No VM has a disk to back up',
        coverage ? `${plural(current, 'VM has', 'VMs have')} a current backup` : '',
        actionButton(setUpBackupsAction(), ''), actionButton(uploadBackup(), '')),
      issueCard(issues),
      taskCard(tasks()?.filter(task => TASK_KINDS.includes(task.kind))),
      tabs({ VMs: () => lastBackups(coverage), Policies: policyTable, Targets: stores, ...standbyTab() }),
    ],
  };
}

const storesQuery = () => cachedQuery('backup list', { timeout: 60 }, TARGET_QUERY);

/** If no target can be read, the list itself fails. */
function targetIssues() {
  const { value, failure } = storesQuery();
  if (failure) return [{ state: 'warning', name: 'The backups cannot be listed', text: failure.message }];
  return value?.unread_targets.map(({ target, message }) =>
    ({ state: 'warning', name: `The target ${target} cannot be read`, text: message }));
}

function lastGood(cover) {
  const { state, good_ms, bytes } = cover;
  const notes = notesOf(cover).join('; ');
  const [tone, iconName] =
    { good: ['good', 'check'], local: ['warn', 'warning'], never: ['idle', 'clock'] }[state] ?? ['bad', 'warning'];
  const text = [good_ms ? relativeText(good_ms) : 'never', ['late', 'failing', 'local'].includes(state) && state];
  return withNote(badge(tone, iconName, text.filter(Boolean).join(', ')),
    notes ? messageView(notes) : bytes > 0 && size(bytes));
}

function lastBackups(coverage) {
  const covers = vm => coverage?.get(fullName(vm)) ?? [];
  return [vmCard({
    title: 'VMs with disks',
    columns: {
      VM: vm => h('a', { href: backupsLink(vm) }, fullName(vm)),
      'Last good backup': vm => covers(vm).length ? covers(vm).map(lastGood)
        : coverage && stateBadge(stateWithoutPolicy(vm, coverage)),
      Policy: vm => covers(vm).map(cover => h('p', cover.policy)),
      'Restore test': vm => covers(vm).flatMap(testBadges).map(one => h('p', one)),
    },
    nameOf: fullName,
    actions: vm => !covers(vm).length ? [coverage && setUpBackupsAction(vm)] : [browseAction(vm), restoreAction(vm),
      taskAction('Back up now', 'backup run', ['operator', vm.tenant], () => backUp(vm))],
    empty: 'No VM has a disk.',
  }, { terms: 'has:disk', fields: 'name,tenant,labels' }),
  emptyNote('The backups of deleted VMs and of detached disks are under ',
    h('a', { href: link(['backups'], { tab: 'targets' }) }, 'Targets'), '.')];
}

/** Returns what has failed or was skipped. The list of policies has only the first few such VMs of each. */
function troublesOf({ covers, cluster_state, standby }) {
  const about = (name, cover) => notesOf(cover ?? {}).map(note => `${name}: ${note}`);
  return [
    ...about('cluster state', cluster_state),
    ...about('list of VMs', standby),
    ...covers.flatMap(cover => about(fullName({ tenant: cover.tenant, name: cover.vm }), cover)),
  ];
}

function policyStatus(policy) {
  const { paused, next_ms, counts, warnings } = policy;
  const results = ['good', 'local', 'never', 'failing', 'late'].filter(key => counts[key])
    .map(key => `${counts[key]} ${key === 'never' ? 'not yet run' : key}`);
  return [
    withNote(paused ? stateBadge('paused') : next_ms > 0 && `next run ${relativeText(next_ms)}`, results.join(', ')),
    [...warnings, ...troublesOf(policy)].map(warning => h('p', h('small', messageView(warning)))),
  ];
}

function policyActions(policy) {
  const { name, tenant, paused, do: what } = policy;
  const item = (title, command, options = {}, flags = {}) =>
    action(title, command, ['admin', tenant],
      { of: name, targets: [{ name, tenant, ...flags }], without: ['tenant'], ...options });
  const toggle = paused ? 'resume' : 'pause';
  return [
    item('Run now', 'policy run'),
    item('Edit', 'policy set', {
      ...POLICY_FORM,
      show: 'policy show',
      without: ['tenant', 'pause', 'resume', 'merge_secrets', ...deniedFields(), ...OMITTED_FIELDS[what]],
    }),
    (policy.to || policy.standby) &&
      taskAction('Replace a secret', 'policy set', CLUSTER_ADMIN, () => openTargetSecrets(policy)),
    item(paused ? 'Resume' : 'Pause', 'policy set', { first: [] }, { [toggle]: true }),
    item('Delete', 'policy delete'),
  ];
}

const policyTable = () => listCard({
  title: 'Policies',
  columns: {
    Policy: policy => withNote(h('b', policy.name), `${policy.do}, tenant ${policy.tenant}`),
    VMs: ({ labels, vms }) => labels.length || vms.length ? tags([...labels, ...vms]) : 'all',
    Schedule: policy => withNote(scheduleText(policy), policy.keep && `keeps ${retentionText(policy.keep)}`),
    Target: policy => h('code', policy.standby?.from ?? policy.to),
    Status: policyStatus,
  },
  nameOf: policy => policy.tenant === '*' ? policy.name : fullName(policy),
  actions: policyActions,
  add: [action('Create a policy', 'policy create', ['admin'], {
    ...POLICY_FORM,
    text: 'Takes snapshots of VMs, or starts or stops them, on a schedule. For backups, use "Set up backups".',
    first: ['name', 'do', 'label', 'vm', 'at', 'keep', 'tenant', 'all'],
    without: ['merge_secrets', ...deniedFields()],
    values: {
      ...homeTenant('admin'),
      do: 'snapshot',
      zone: Intl.DateTimeFormat().resolvedOptions().timeZone,
    },
  })],
  empty: hasRole('viewer', '*')
    ? 'There are no policies. A policy backs up, snapshots, starts or stops VMs on a schedule.'
    : "Your tenant has no policies of its own. Policies for all tenants are not listed here, but on each VM's page.",
}, cachedQuery('policy list'), list => list.policies);

function stores() {
  const entry = storesQuery();
  const vmOf = ({ tenant, vm }) => ({ tenant, name: vm });
  return [listCard({
    title: 'On the backup targets',
    columns: {
      'Backups of': store => store.vm ? h('a', { href: backupsLink(vmOf(store)) }, fullName(vmOf(store)))
        : 'the cluster state',
      Location: ({ target, path }) => h('code', `${target}/${path}`),
      Cluster: store => store.ours ? 'this' : store.cluster_id,
      Since: store => timeView(store.since_ms),
    },
    nameOf: ({ target, path }) => `${target}/${path}`,
    add: [action('Restore missing VMs', 'backup restore', CLUSTER_ADMIN, {
      text: 'Restores every VM that has a backup and does not exist, with its networks and rules.',
      targets: [{ all: true }],
      first: ['stopped', 'dry_run'],
      without: ['vm', 'as', 'ip', 'port', 'replace'],
      done: ({ task }, line) => notifyDone(task ? 'The missing VMs are restored' : 'Nothing to restore', line),
    })],
    empty: 'No target has backups. Those of deleted VMs would be listed here too.',
  }, entry, list => list.stores.toSorted((a, b) => b.since_ms - a.since_ms)),
  entry.value && otherNotes(entry.value).map(note => emptyNote(messageView(note)))];
}
