// What a new cluster still needs. Each step disappears once it is done, and the user can hide the rest.
import { actionButton } from '../components/buttons.js';
import { card } from '../components/widgets.js';
import { nodes } from '../data/cluster.js';
import { hasTls } from '../data/connection.js';
import { hasRole, isOperator } from '../data/permissions.js';
import { cachedQuery } from '../data/query.js';
import { link, navigate } from '../lib/route.js';
import { stored } from '../lib/theme.js';
import { h } from '../lib/view.js';
import { openAddHost, openAddPerson, openBackupSetup, openCreate, openImport } from '../tasks/index.js';

const HIDDEN_KEY = 'next-steps-hidden';

let isHidden = stored(storage => storage.getItem(HIDDEN_KEY));

function hide() {
  isHidden = true;
  stored(storage => storage.setItem(HIDDEN_KEY, 'yes'));
}

const isAdmin = () => hasRole('admin', '*');
const query = command => cachedQuery(command, {}, { isCostly: true }).value;

const NEXT_STEPS = [{
  title: 'Create a VM',
  text: 'Start from a Linux distribution, an installer or your own image.',
  isOpen: hasNoVms => hasNoVms && isOperator(),
  run: openCreate,
}, {
  title: 'Import a VM',
  text: 'Bring one from VMware, VirtualBox, Proxmox, libvirt or Hyper-V.',
  isOpen: hasNoVms => hasNoVms && isOperator(),
  run: openImport,
}, {
  title: 'Add a host',
  text: 'With three hosts, or two and a witness, VMs survive the failure of one.',
  isOpen: () => isAdmin() && hasTls() && nodes().length < 3,
  run: openAddHost,
}, {
  title: 'Set up backups',
  text: 'Nothing is backed up yet.',
  isOpen: () => isAdmin() && query('policy list')?.policies.every(policy => policy.do !== 'backup'),
  run: openBackupSetup,
}, {
  title: 'Get notified',
  text: 'Learn of problems by mail or through a webhook.',
  isOpen: () => isAdmin() && query('notify list')?.targets.length === 0,
  run: () => navigate(link(['notifications'])),
}, {
  title: 'Add a person',
  text: 'Give each colleague their own role and token.',
  isOpen: () => isAdmin() && hasTls() && query('access list')?.names.filter(({ name }) => name !== '*').length < 2,
  run: openAddPerson,
}];

export function nextSteps(hasNoVms) {
  const open = isHidden ? [] : NEXT_STEPS.filter(step => step.isOpen(hasNoVms));
  return open.length > 0 && card('Next steps',
    h('button.plain.small', { onclick: hide }, 'Hide'),
    h('ul.items.next-steps', open.map(({ title, text, run }) =>
      h('li', { key: title }, actionButton({ title, run: () => run(), isAllowed: true }), h('div.muted', text)))));
}
