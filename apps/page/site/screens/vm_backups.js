// Beside one VM: what its policies have done for it, and what they will do.
import { backUp } from '../actions/vm.js';
import { changeButton } from '../components/buttons.js';
import { prose } from '../components/message.js';
import { card, mark, nothing } from '../components/widgets.js';
import { hostName } from '../data/cluster.js';
import { clock } from '../lib/format.js';
import { h } from '../lib/view.js';

const DOES = { backup: 'backs it up', snapshot: 'takes snapshots', start: 'starts it', stop: 'stops it' };

function standing({ state, good_ms, late_ms }) {
  const last = good_ms ? `last good one ${clock(good_ms)}` : 'none yet';
  if (state === 'late') return mark('bad', 'alarm', `late since ${clock(late_ms)}; ${last}`);
  if (state === 'failing') return mark('warn', 'alarm', `failing; ${last}`);
  return good_ms ? mark('good', 'fine', last) : mark('idle', 'waits', last);
}

const tested = ({ result, time_ms }) => result === 'passed'
  ? mark('good', 'fine', `restored and booted ${clock(time_ms)}`)
  : mark('bad', 'alarm', `failed the test ${clock(time_ms)}`);

const cover = one => h('li', { key: one.policy }, h('div',
  h('b', one.policy), ' ', h('span.quiet', DOES[one.do]),
  [
    one.state && standing(one),
    one.running_on && mark('busy', 'turns', `under way on ${hostName(one.running_on)}`),
    one.test && tested(one.test),
    (one.trouble || one.warning) && h('small', prose(one.trouble || one.warning)),
  ].filter(Boolean).map(line => h('p', line))));

export function backups(vm) {
  const covers = vm.policies ?? [];
  const isBackedUp = covers.some(one => one.do === 'backup');
  const lacksOne = !isBackedUp && vm.backend !== 'process' && vm.disks.length > 0;
  return (covers.length > 0 || lacksOne) && card('Backups and policies',
    isBackedUp && changeButton('Back up now', () => backUp(vm), 'plain small'),
    covers.length > 0 && h('ul.things', covers.map(cover)),
    lacksOne && nothing(prose('No policy backs it up: see `policy create`.')));
}
