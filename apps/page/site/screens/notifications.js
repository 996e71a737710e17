// The Notifications screen: where the cluster reports problems, and whether those reports arrive.
import { action } from '../components/buttons.js';
import { issueCard, statusHeading } from '../components/heading.js';
import { notifyDone } from '../components/run.js';
import { listCard } from '../components/table.js';
import { relativeText } from '../components/time.js';
import { badge, tags, withNote } from '../components/widgets.js';
import { status } from '../data/cluster.js';
import { allOf, screenIssues } from '../data/issues.js';
import { CLUSTER_ADMIN, hasRole } from '../data/permissions.js';
import { cachedQuery } from '../data/query.js';
import { duration } from '../lib/format.js';
import { h } from '../lib/view.js';

const FILTERS = ['severity', 'kind', 'tenant'];
/** The fields that apply to each type of target. */
const TARGET_FIELDS = {
  'Send to a webhook': ['webhook', 'format', 'secret_file'],
  'Send by mail': ['smtp', 'to', 'from', 'user', 'secret_file'],
  'Send a heartbeat': ['heartbeat', 'every'],
};
const NO_TARGET = { state: 'unprotected', name: 'no target', text: 'nobody is told when a node, VM or backup fails' };
const UNREADABLE = { state: 'unknown', name: 'targets', text: 'cannot be checked' };

const unavailable = text =>
  ({ title: 'Notifications', content: [h('header.title', h('h1', 'Notifications')), h('p.notice.idle', text)] });

export function notificationsScreen() {
  if (!hasRole('admin', '*')) return unavailable('Only admins of all tenants can see the notification targets.');
  const entry = cachedQuery('notify list', {}, { everyMs: 5000 });
  const targets = entry.value?.targets.filter(target => target.type !== 'heartbeat');
  const issues = allOf(screenIssues('notifications'),
                       entry.failure ? [UNREADABLE] : targets && [!targets.length && NO_TARGET]);
  const delay = status()?.settings?.notify_after_seconds;
  return {
    title: 'Notifications',
    content: [
      statusHeading(issues, 'No delivery has failed',
        delay ? `A problem is reported once it has lasted for ${duration(1000 * delay)}` : ''),
      issueCard(issues),
      listCard({
        title: 'Targets',
        columns: { Target: nameCell, Destination: destination, Sends: filterCell, Status: deliveryStatus },
        nameOf: target => target.name,
        actions: targetActions,
        add: Object.keys(TARGET_FIELDS).map(addAction),
        empty: 'There are no targets. Add a webhook or a mail address.',
      }, entry, list => list.targets),
    ],
  };
}

function addAction(title) {
  const own = TARGET_FIELDS[title];
  const others = Object.values(TARGET_FIELDS).flat().filter(name => !own.includes(name));
  return action(title, 'notify create', CLUSTER_ADMIN, {
    button: 'Add',
    first: ['name', ...own],
    groups: { 'What to send': FILTERS },
    without: [...others, ...own.includes('heartbeat') ? FILTERS : []],
  });
}

const nameCell = ({ name, type, format }) => withNote(h('b', name), type === 'webhook' ? `webhook, ${format}` : type);

const destination = ({ server, to }) => withNote(h('code', server), to.join(', '));

const filterCell = ({ type, every_seconds, severity, kinds, tenants }) =>
  type === 'heartbeat' ? `every ${duration(1000 * every_seconds)}`
    : [h('p', severity === 'critical' ? 'critical only' : `${severity} and above`),
      tags([...kinds, ...tenants.map(tenant => `tenant ${tenant}`)])];

function deliveryStatus({ delivered_ms, failure, backlog, dropped }) {
  const state = failure ? badge('bad', 'warning', 'failing')
    : delivered_ms ? badge('good', 'check', `delivered ${relativeText(delivered_ms)}`)
      : badge('idle', 'clock', 'nothing sent yet');
  const counts = [backlog && `${backlog} waiting`, dropped && `${dropped} dropped`];
  return withNote(state, [failure, ...counts].filter(Boolean).join('; '));
}

const targetActions = ({ name }) => [
  action('Send a test message', 'notify test', CLUSTER_ADMIN,
    { of: name, targets: [{ name }], done: (_, line) => notifyDone(`${name}: the test message was accepted`, line) }),
  action('Delete', 'notify delete', CLUSTER_ADMIN, { of: name, targets: [{ name }] }),
];
