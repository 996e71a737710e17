// Actions on a node. The drain form previews the result, which the cluster computes with its real placement code.
import { openForm } from '../components/form.js';
import { messageView } from '../components/message.js';
import { notifyDone, runNow } from '../components/run.js';
import { fullName, nodeName } from '../data/cluster.js';
import { forecastText, outcomeText } from '../data/forecast.js';
import { cachedQuery } from '../data/query.js';
import { h } from '../lib/view.js';

const LISTED_VMS_MAX = 6;

export const runNodeCommand = (verb, node) => runNow(`node ${verb}`, [{ node: node.name }], `${node.name}: ${verb}ed`);

export const migrateBack = node =>
  runNow('node undrain', [{ node: node.name, back: true }], `${node.name}: its VMs are migrating back`);

export const invite = () => openForm('node invite', { title: 'Add a node', button: 'Invite', first: [] });

export const drain = node => openForm('node drain', {
  title: `Drain ${node.name}?`,
  text: 'Its VMs migrate to other nodes: live if possible, otherwise with a restart. The node accepts no new VMs.',
  button: 'Drain',
  targets: [{ node: node.name }],
  first: [],
  preview: () => forecast(cachedQuery('cluster plan', { drain: node.id })),
  done: (_, line) => notifyDone(`${node.name}: drain started`, line),
});

const migrationText = ({ to, live, note }) =>
  `to ${nodeName(to)}${live ? ', live' : note && `, with a restart: ${note}`}`;

function forecast({ value, failure }) {
  if (!value) return h('div.notice.idle', h('p', failure ? messageView(failure.message) : 'Computing the preview…'));
  const more = value.vms.length > LISTED_VMS_MAX;
  return h('div.notice', { class: value.ok ? 'good' : 'warn' },
    h('h3', forecastText({ ...value, majority: true })),
    !value.majority && h('p', 'Do not shut this node down after the drain: the other nodes do not form a majority.'),
    value.vms.length > 0 && h('dl.reasons', value.vms.slice(0, LISTED_VMS_MAX).map(vm => h('div',
      h('dt', fullName(vm)),
      h('dd', vm.to ? migrationText(vm) : messageView([outcomeText(vm.fate), vm.note].filter(Boolean).join(': '))))),
    more && h('div', h('dt', '…'))));
}
