// The card on a VM's screen that shows the policies that cover the VM, and the results of their last runs.
import { backUp, backupsLink } from '../actions/vm.js';
import { changeButton } from '../components/buttons.js';
import { messageView } from '../components/message.js';
import { badge, card, emptyNote } from '../components/widgets.js';
import { nodeName } from '../data/cluster.js';
import { clock } from '../lib/format.js';
import { h } from '../lib/view.js';

const ACTIONS = {
  backup: 'backs up this VM',
  snapshot: 'takes snapshots',
  start: 'starts this VM',
  stop: 'stops this VM',
};

function runStatus({ state, good_ms, late_ms }) {
  const last = good_ms ? `last successful run ${clock(good_ms)}` : 'no successful run yet';
  if (state === 'late') return badge('bad', 'warning', `late since ${clock(late_ms)}; ${last}`);
  if (state === 'failing') return badge('warn', 'warning', `failing; ${last}`);
  return good_ms ? badge('good', 'check', last) : badge('idle', 'clock', last);
}

export const testStatus = ({ result, time_ms }) => result === 'passed'
  ? badge('good', 'check', `restore test passed ${clock(time_ms)}`)
  : badge('bad', 'warning', `restore test failed ${clock(time_ms)}`);

const policyRow = policy => h('li', { key: policy.policy }, h('div',
  h('b', policy.policy), ' ', h('span.muted', ACTIONS[policy.do]),
  [
    policy.state && runStatus(policy),
    policy.running_on && badge('busy', 'spinner', `running on ${nodeName(policy.running_on)}`),
    policy.test && testStatus(policy.test),
    (policy.trouble || policy.warning) && h('small', messageView(policy.trouble || policy.warning)),
  ].filter(Boolean).map(line => h('p', line))));

export function backups(vm) {
  const policies = vm.policies ?? [];
  const isBackedUp = policies.some(policy => policy.do === 'backup');
  const lacksBackup = !isBackedUp && vm.backend !== 'process' && vm.disks.length > 0;
  return (policies.length > 0 || lacksBackup) && card('Backups and policies',
    isBackedUp && changeButton('Back up now', () => backUp(vm), 'plain small'),
    policies.length > 0 && h('ul.items', policies.map(policyRow)),
    isBackedUp && emptyNote(h('a', { href: backupsLink(vm) }, 'Show backups')),
    lacksBackup && emptyNote('No policy backs up this VM. ', h('a', { href: '#/backups?tab=policies' }, 'Policies')));
}
