// What can be done to a host. Before a drain, the code that places VMs says what would come of it.
import { openForm } from '../components/form.js';
import { prose } from '../components/message.js';
import { runNow, sayDone } from '../components/run.js';
import { fullName, hostName } from '../data/cluster.js';
import { fateText, forecastText } from '../data/issues.js';
import { asked } from '../data/query.js';
import { h } from '../lib/view.js';

const NAMED_MAX = 6;

export const tell = (verb, host) => runNow(`node ${verb}`, [{ node: host.name }], `${host.name}: ${verb}ed`);

export const bringBack = host =>
  runNow('node undrain', [{ node: host.name, back: true }], `${host.name}: its VMs come back`);

export const invite = () => openForm('node invite', { title: 'Add a host', button: 'Invite', first: [] });

export const drain = host => openForm('node drain', {
  title: `Drain ${host.name}?`,
  text: 'Its VMs move to other hosts: live where they can, else with a restart. It takes no new ones.',
  button: 'Drain',
  targets: [{ node: host.name }],
  first: [],
  preview: () => forecast(asked('cluster plan', { drain: host.id })),
  done: (_, line) => sayDone(`${host.name}: the drain has begun`, line),
});

const moveText = ({ to, live, note }) => `to ${hostName(to)}${live ? ', live' : note && `, with a restart: ${note}`}`;

function forecast({ value, failure }) {
  if (!value) return h('div.notice.idle', h('p', failure ? prose(failure.message) : 'Asking what would happen…'));
  const more = value.vms.length > NAMED_MAX;
  return h('div.notice', { class: value.ok ? 'good' : 'warn' },
    h('h3', forecastText({ ...value, majority: true })),
    !value.majority && h('p', 'Do not switch it off afterwards: the other hosts are no majority.'),
    value.vms.length > 0 && h('dl.reasons', value.vms.slice(0, NAMED_MAX).map(vm => h('div',
      h('dt', fullName(vm)),
      h('dd', vm.to ? moveText(vm) : prose([fateText(vm.fate), vm.note].filter(Boolean).join(': '))))),
    more && h('div', h('dt', '…'))));
}
