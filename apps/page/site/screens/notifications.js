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
/** For each type of target: the action that adds one, and the fields that do not apply to all types. */
const TYPES = {
  webhook: { title: 'Send to a webhook', own: ['webhook', 'format', 'secret_file'] },
  smtp: {
    title: 'Send by mail',
    own: ['smtp', 'to', 'from', 'tls', 'user', 'secret_file'],
    labels: { smtp: 'Mail server', secret_file: 'Password' },
  },
  heartbeat: { title: 'Send a heartbeat', own: ['heartbeat', 'every'] },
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
        add: Object.entries(TYPES).map(([type, { title }]) =>
          action(title, 'notify create', CLUSTER_ADMIN, { ...formOf(type), button: 'Add' })),
        empty: 'There are no targets. Add a webhook or a mail address.',
      }, entry, list => list.targets),
    ],
  };
}

function formOf(type) {
  const { own, labels } = TYPES[type];
  const others = Object.values(TYPES).flatMap(one => one.own).filter(name => !own.includes(name));
  return {
    labels,
    first: ['name', ...own],
    groups: { 'What to send': FILTERS, 'Your own CA': ['ca_file'] },
    without: [...others, ...type === 'heartbeat' ? FILTERS : []],
  };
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

const targetActions = ({ name, type }) => [
  action('Edit', 'notify set', CLUSTER_ADMIN, {
    ...formOf(type),
    of: name,
    targets: [{ name }],
    show: 'notify list',
    pick: ({ targets }) => targets.find(target => target.name === name),
  }),
  action('Send a test message', 'notify test', CLUSTER_ADMIN,
    { of: name, targets: [{ name }], done: (_, line) => notifyDone(`${name}: the test message was accepted`, line) }),
  action('Delete', 'notify delete', CLUSTER_ADMIN, { of: name, targets: [{ name }] }),
];
