// Adds a host: creates a join token, shows the command for the new host, and waits until it has joined.
import { commandBox } from '../components/command_box.js';
import { radioCards, selectInput } from '../components/inputs.js';
import { openTask } from '../components/task_form.js';
import { badge } from '../components/widgets.js';
import { listed } from '../data/choices.js';
import { nodes } from '../data/cluster.js';
import { h } from '../lib/view.js';

const KINDS = [
  { value: 'node', title: 'Runs VMs', note: 'It stores disks, and takes over when another host fails.' },
  { value: 'witness', title: 'Witness', note: 'A small machine that only votes, as the third beside two hosts.' },
];
const LIFETIMES = [{ value: '1', title: '1 hour' }, { value: '8', title: '8 hours' }, { value: '24', title: '1 day' }];

/** An invitation records the node of the host that has claimed it. */
function instructions({ id, token }, isWitness) {
  const claimed = listed('token list', 'tokens').find(one => one.id === id);
  const node = nodes().find(one => one.id === claimed?.node);
  return [
    h('p', "Install Blixard's package on the new host, and run this command there. It will not be shown again."),
    commandBox(`sudo blixard join ${token}${isWitness ? ' --witness' : ''}`),
    h('p', { role: 'status' }, node ? badge('good', 'check', `${node.name} has joined, and is ${node.state}.`)
      : badge('busy', 'spinner', 'Waiting for the host. You can close this dialog.')),
  ];
}

export const openAddHost = () => openTask('Add a host', { kind: 'node', hours: '1' }, form => ({
  body: [radioCards(form, 'kind', 'The new host', KINDS), selectInput(form, 'hours', 'It can join for', LIFETIMES)],
  button: 'Show the join command',
  steps: [{ command: 'node invite', values: { hours: form.state.hours } }],
  summary: nodes().length === 1 &&
    badge('warn', 'warning', 'With two hosts, all VMs freeze if either fails. Add a third host or a witness too.'),
  done: ({ invitations }) => () => instructions(invitations[0], form.state.kind === 'witness'),
}));
