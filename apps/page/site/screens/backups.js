// The Backups screen: the last good backup of each VM, the policies, and the backups on the targets.
import { uploadBackup } from '../actions/files.js';
import { backUp, backupsLink } from '../actions/vm.js';
import { action, actionButton } from '../components/buttons.js';
import { issueCard, statusHeading, tabs } from '../components/heading.js';
import { messageView } from '../components/message.js';
import { notifyDone } from '../components/run.js';
import { listCard, vmCard } from '../components/table.js';
import { taskCard } from '../components/tasks.js';
import { badge, emptyNote, stateBadge, tags, withNote } from '../components/widgets.js';
import { backupCoverage, countVmsWithDisks, coverageIssues } from '../data/backups.js';
import { fullName, tasks } from '../data/cluster.js';
import { allOf, screenIssues } from '../data/issues.js';
import { CLUSTER_ADMIN, hasRole, homeTenant, isOperator } from '../data/permissions.js';
import { cachedQuery } from '../data/query.js';
import { clock, plural, shortList, size } from '../lib/format.js';
import { h } from '../lib/view.js';
import { testStatus } from './vm_backups.js';

const TASK_KINDS = ['backup', 'restore', 'cluster-backup', 'backup-test', 'attach'];
const POLICY_FORM = {
  first: ['name', 'do', 'label', 'vm', 'at', 'keep', 'to', 'tenant', 'secrets', 'all'],
  groups: {
    Schedule: ['every', 'on', 'zone'],
    Limits: ['limit_upload', 'time_limit', 'freeze_timeout'],
    'Restore tests': ['test', 'expect'],
  },
};
/** Only an admin of all tenants may choose a backup target. */
const deniedFields = () => hasRole('admin', '*') ? [] : ['to', 'secrets', 'init', 'cluster_state'];
/** Reading a backup target runs restic, which takes seconds. */
export const TARGET_QUERY = { isCostly: true, everyMs: 60000 };

export function backupsScreen() {
  const coverage = backupCoverage();
  const current = [...coverage?.values() ?? []].filter(covers => covers.some(({ state }) => state === 'good')).length;
  const issues = allOf(screenIssues('backups'), coverageIssues());
  return {
    title: 'Backups',
    content: [
      statusHeading(issues, countVmsWithDisks() ? 'No backup is late' : 'There is nothing to back up',
        coverage ? `${plural(current, 'VM has', 'VMs have')} a current backup` : '', actionButton(uploadBackup(), '')),
      issueCard(issues),
      taskCard(tasks()?.filter(task => TASK_KINDS.includes(task.kind))),
      tabs({ VMs: () => lastBackups(coverage), Policies: policyTable, Targets: stores }),
    ],
  };
}

function lastGood({ state, good_ms, bytes, trouble }) {
  const [tone, iconName] = { good: ['good', 'check'], never: ['idle', 'clock'] }[state] ?? ['bad', 'warning'];
  const text = [good_ms ? clock(good_ms) : 'never', ['late', 'failing'].includes(state) && state];
  return withNote(badge(tone, iconName, text.filter(Boolean).join(', ')),
    trouble ? messageView(trouble) : bytes > 0 && size(bytes));
}

function lastBackups(coverage) {
  const covers = vm => coverage?.get(fullName(vm)) ?? [];
  return vmCard({
    title: 'VMs with disks',
    columns: {
      VM: vm => h('a', { href: backupsLink(vm) }, fullName(vm)),
      'Last good backup': vm => covers(vm).length ? covers(vm).map(lastGood) : coverage && stateBadge('unprotected'),
      Policy: vm => covers(vm).map(cover => h('p', cover.policy)),
      'Restore test': vm => covers(vm).map(({ test }) => test && h('p', testStatus(test))),
    },
    nameOf: fullName,
    actions: vm => [covers(vm).length > 0 &&
      { title: 'Back up now', note: 'backup run', isAllowed: isOperator(vm.tenant), run: () => backUp(vm) }],
    empty: 'No VM has a disk.',
  }, { terms: 'has:disk', fields: 'name,tenant' });
}

function scheduleText({ at, on, zone, every_minutes }) {
  return `${on} ${every_minutes ? `every ${every_minutes} min from` : 'at'} ${at} ${zone}`;
}

function policyStatus({ paused, next_ms, counts, warnings }) {
  const results = ['good', 'never', 'failing', 'late'].filter(key => counts[key])
    .map(key => `${counts[key]} ${key === 'never' ? 'not yet run' : key}`);
  return [
    withNote(paused ? stateBadge('paused') : next_ms > 0 && `next run ${clock(next_ms)}`, results.join(', ')),
    warnings.map(warning => h('p', h('small', messageView(warning)))),
  ];
}

function policyActions({ name, tenant, paused }) {
  const item = (title, command, options = {}, flags = {}) =>
    action(title, command, ['admin', tenant], { of: name, targets: [{ name, ...flags }], ...options });
  const toggle = paused ? 'resume' : 'pause';
  return [
    item('Run now', 'policy run'),
    item('Edit', 'policy set',
      { ...POLICY_FORM, show: 'policy show', without: ['pause', 'resume', ...deniedFields()] }),
    item(paused ? 'Resume' : 'Pause', 'policy set', { first: [] }, { [toggle]: true }),
    item('Delete', 'policy delete', { danger: true }),
  ];
}

const policyTable = () => listCard({
  title: 'Policies',
  columns: {
    Policy: policy => withNote(h('b', policy.name), `${policy.do}, tenant ${policy.tenant}`),
    VMs: ({ labels, vms }) => labels.length || vms.length ? tags([...labels, ...vms]) : 'all',
    Schedule: policy => withNote(scheduleText(policy), policy.keep && `keeps ${policy.keep}`),
    Target: policy => h('code', policy.to),
    Status: policyStatus,
  },
  nameOf: policy => policy.name,
  actions: policyActions,
  add: [action('Create a policy', 'policy create', ['admin'], {
    ...POLICY_FORM,
    without: deniedFields(),
    values: {
      ...homeTenant('admin'),
      ...deniedFields().length > 0 && { do: 'snapshot' },
      zone: Intl.DateTimeFormat().resolvedOptions().timeZone,
    },
  })],
  empty: 'There are no policies. A policy backs up, snapshots, starts or stops VMs on a schedule.',
}, cachedQuery('policy list'), list => list.policies);

function stores() {
  const entry = cachedQuery('backup list', { timeout: 60 }, TARGET_QUERY);
  const vmOf = ({ tenant, vm }) => ({ tenant, name: vm });
  return [listCard({
    title: 'On the backup targets',
    columns: {
      'Backups of': store => store.vm ? h('a', { href: backupsLink(vmOf(store)) }, fullName(vmOf(store)))
        : 'the cluster state',
      Location: ({ target, path }) => h('code', `${target}/${path}`),
      Cluster: store => store.ours ? 'this' : store.cluster_id,
      Since: store => h('time', clock(store.since_ms)),
    },
    nameOf: ({ target, path }) => `${target}/${path}`,
    add: [action('Restore missing VMs', 'backup restore', CLUSTER_ADMIN, {
      text: 'Restores every VM that has a backup and does not exist, with its networks and rules.',
      targets: [{ all: true }],
      first: ['stopped'],
      without: ['vm', 'as', 'ip', 'port', 'replace'],
      done: ({ vms = [] }, line) =>
        notifyDone(vms.length ? `Restored ${shortList(vms.map(vm => vm.name))}` : 'Nothing to restore', line),
    })],
    empty: 'No target has backups. Those of deleted VMs would be listed here too.',
  }, entry, list => list.stores), entry.value?.notes.map(note => emptyNote(messageView(note)))];
}
