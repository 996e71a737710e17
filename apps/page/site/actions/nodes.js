// Actions on a node. The drain form previews the result, which the cluster computes with its real placement code.
import { action, taskAction } from '../components/buttons.js';
import { runOrAsk } from '../components/form.js';
import { messageView } from '../components/message.js';
import { notifyDone } from '../components/run.js';
import { firstOf } from '../components/widgets.js';
import { fullName, nodeName, pools } from '../data/cluster.js';
import { connection } from '../data/connection.js';
import { forecastText, outcomeText } from '../data/forecast.js';
import { CLUSTER_ADMIN, CLUSTER_OPERATOR, isOperator } from '../data/permissions.js';
import { cachedQuery } from '../data/query.js';
import { size } from '../lib/format.js';
import { link, navigate } from '../lib/route.js';
import { h } from '../lib/view.js';
import { openAddHost } from '../tasks/index.js';

const LISTED_VMS_MAX = 6;

const drain = (node, title, text, flags = {}) => action(title, 'node drain', CLUSTER_OPERATOR, {
  of: node.name,
  text,
  button: 'Drain',
  targets: [{ node: node.name, ...flags }],
  first: [],
  preview: ({ keep_replicas }) => forecast(cachedQuery('cluster plan', { drain: node.id, keep_replicas }),
    !keep_replicas && copyNote(node)),
  done: (_, line) => notifyDone(`${node.name}: drained`, line),
});

/** Returns all actions on a node. The first ones start or end a drain. */
export function nodeActions(node) {
  const immediate = (title, verb, message, flags = {}) => ({
    title,
    note: `node ${verb}`,
    isAllowed: isOperator('*'),
    run: () => runOrAsk(`node ${verb}`, [{ node: node.name, ...flags }], `${node.name}: ${message}`,
      { title: `${title}: ${node.name}`, button: title.split(' ')[0], first: [] }),
  });
  const targets = [{ node: node.name }];
  return [
    ...node.draining ? [immediate('Undrain', 'undrain', 'undrained')] : [
      drain(node, 'Prepare for a reboot', 'Its VMs migrate to their other replicas, and no disk is copied.',
        { keep_replicas: true }),
      drain(node, 'Drain', 'Its VMs and disk replicas move to other nodes, and it accepts no new ones.'),
      node.cordoned ? immediate('Uncordon', 'uncordon', 'uncordoned') : immediate('Cordon', 'cordon', 'cordoned'),
    ],
    node.drained_vms > 0 && immediate('Migrate VMs back', 'undrain', 'its VMs are migrating back', { back: true }),
    action('Patch and reboot', 'cluster maintain', CLUSTER_ADMIN, { of: node.name, targets, without: ['no_wait'] }),
    node.id !== connection.leader && node.member?.role === 'follower' &&
      action('Make it the leader', 'cluster transfer', CLUSTER_ADMIN, { of: node.name, button: 'Transfer', targets }),
    action('Remove from the cluster', 'cluster remove', CLUSTER_ADMIN, {
      of: node.name,
      targets,
      done: (_, line) => {
        notifyDone(`${node.name}: removed`, line);
        navigate(link(['nodes']));
      },
    }),
  ];
}

export const invite = () => taskAction('Add a host', 'node invite', CLUSTER_ADMIN, openAddHost);

export const clusterActions = () => [
  action('Patch all hosts', 'cluster maintain', CLUSTER_ADMIN, { without: ['no_wait'] }),
  action('Rebalance', 'cluster rebalance', CLUSTER_OPERATOR, { button: 'Run' }),
  action('Change settings', 'cluster set', CLUSTER_ADMIN, {
    show: 'cluster status',
    pick: ({ changeable_settings: settings, revision }) => ({ settings, revision }),
  }),
];

const migrationText = ({ to, live, note }) =>
  `to ${nodeName(to)}${live ? ', live' : note && `, with a restart: ${note}`}`;

function copyNote({ id }) {
  const bytes = pools()?.filter(pool => pool.node === id).reduce((sum, pool) => sum + pool.allocated_bytes, 0);
  return bytes > 0 && h('p', h('b', `Up to ${size(bytes)} of disk replicas will be copied to other nodes.`),
    ' If the node will be back soon, use "Prepare for a reboot", which copies nothing.');
}

function forecast({ value, failure }, note) {
  if (!value) return h('div.notice.idle', h('p', failure ? messageView(failure.message) : 'Computing the preview…'));
  const { shown, more } = firstOf('forecast', value.vms, LISTED_VMS_MAX);
  return h('div.notice', { class: value.ok ? 'good' : 'warn' },
    h('h3', forecastText({ ...value, majority: true })),
    note,
    value.risk && h('p', `Without this node, ${value.risk}.`),
    value.vms.length > 0 && h('dl.reasons', shown.map(vm => h('div',
      h('dt', fullName(vm)),
      h('dd', vm.to ? migrationText(vm) : messageView([outcomeText(vm.fate), vm.note].filter(Boolean).join(': ')))))),
    more);
}
