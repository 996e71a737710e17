// The card on a VM's screen that shows the policies that cover the VM, and the results of their last runs.
import { backUp, browseAction, restoreAction, setUpBackupsAction } from '../actions/vm.js';
import { actionButton, changeButton } from '../components/buttons.js';
import { messageView } from '../components/message.js';
import { relativeText } from '../components/time.js';
import { badge, card } from '../components/widgets.js';
import { backupsLink, needsNoBackup, notesOf } from '../data/backups.js';
import { nodeName } from '../data/cluster.js';
import { h } from '../lib/view.js';

const ACTIONS = {
  backup: 'backs up this VM',
  snapshot: 'takes snapshots',
  start: 'starts this VM',
  stop: 'stops this VM',
};

function runStatus({ do: action, state, good_ms, late_ms }) {
  if (['start', 'stop'].includes(action)) return badge('warn', 'warning', 'skipped');
  const last = good_ms ? `last successful run ${relativeText(good_ms)}` : 'no successful run yet';
  if (state === 'late') return badge('bad', 'warning', `became late ${relativeText(late_ms)}; ${last}`);
  if (state === 'failing') return badge('warn', 'warning', `failing; ${last}`);
  if (state === 'local') return badge('warn', 'warning', `on the same file system as the disks; ${last}`);
  return good_ms ? badge('good', 'check', last) : badge('idle', 'clock', last);
}

const TEST_STYLES = { passed: ['good', 'check'], failed: ['bad', 'warning'], not_tried: ['warn', 'warning'] };

/** Returns badges for the last restore test that had a result, and for a later one that could not be tried. */
export const testBadges = ({ test, later_test }) => [test, later_test].filter(Boolean).map(({ result, time_ms }) =>
  badge(TEST_STYLES[result][0], TEST_STYLES[result][1],
    `restore test ${result.replace('_', ' ')} ${relativeText(time_ms)}`));

const policyRow = policy => h('li', { key: policy.policy }, h('div',
  h('b', policy.policy), ' ', h('span.muted', ACTIONS[policy.do]),
  [
    policy.state && runStatus(policy),
    policy.running_on && badge('busy', 'spinner', `running on ${nodeName(policy.running_on)}`),
    ...testBadges(policy),
    ...notesOf(policy).map(note => h('small', messageView(note))),
  ].filter(Boolean).map(line => h('p', line))));

export function backups(vm) {
  const policies = vm.policies ?? [];
  const isBackedUp = policies.some(policy => policy.do === 'backup');
  const lacksBackup = !isBackedUp && vm.backend !== 'process' && vm.disks.length > 0;
  return (policies.length > 0 || lacksBackup) && card('Backups and policies',
    isBackedUp && changeButton('Back up now', () => backUp(vm), 'plain small'),
    policies.length > 0 && h('ul.items', policies.map(policyRow)),
    isBackedUp && h('div.empty.buttons', actionButton(browseAction(vm)), actionButton(restoreAction(vm)),
      h('a', { href: backupsLink(vm) }, 'Show backups')),
    lacksBackup && h('div.empty.buttons',
      needsNoBackup(vm) ? 'The label backup=none says that this VM needs no backups.' : 'No policy backs up this VM.',
      actionButton(setUpBackupsAction(vm))));
}
