// The Standby tab of the Backups screen: the copies that each following policy keeps.
import { action } from '../components/buttons.js';
import { messageView } from '../components/message.js';
import { notifyStarted } from '../components/run.js';
import { listCard } from '../components/table.js';
import { relativeText } from '../components/time.js';
import { badge, withNote } from '../components/widgets.js';
import { readCovers } from '../data/backups.js';
import { fullName, nodeName } from '../data/cluster.js';
import { CLUSTER_ADMIN } from '../data/permissions.js';
import { cachedQuery } from '../data/query.js';
import { plural } from '../lib/format.js';
import { h } from '../lib/view.js';
import { testBadges } from './vm_backups.js';

const nameOf = ({ tenant, vm }) => fullName({ tenant, name: vm });

function newestCopy({ state, good_ms, standby }) {
  const [tone, icon] = { good: ['good', 'check'], never: ['idle', 'clock'] }[state] ?? ['bad', 'warning'];
  const text = [good_ms ? relativeText(good_ms) : 'none yet', ['late', 'failing'].includes(state) && state];
  return withNote(badge(tone, icon, text.filter(Boolean).join(', ')),
    standby.copies > 0 && `${plural(standby.copies, 'copy', 'copies')} on ${nodeName(standby.node)}`);
}

function bootTest(cover) {
  const { untestable, test_owed: isOwed } = cover.standby;
  const lines = [
    untestable ? withNote(badge('idle', 'blocked', 'cannot be tested'), untestable)
      : isOwed && badge('busy', 'spinner', cover.running_on ? 'running' : 'waiting for its turn'),
    ...testBadges(cover),
  ].filter(Boolean);
  return lines.length ? lines.map(one => h('div', one)) : 'not yet';
}

function copiesCard({ name, standby: { cluster } }) {
  const entry = cachedQuery('policy show', { name }, { get: () => readCovers(name) });
  const canTest = entry.value?.some(cover => !cover.standby.untestable);
  return listCard({
    title: `Copies of ${cluster === 'this' ? 'this cluster' : `cluster ${cluster}`} (${name})`,
    columns: {
      VM: nameOf,
      'Newest copy': newestCopy,
      'Boot test': bootTest,
      Failover: ({ standby }) => standby.fits ? badge('good', 'check', 'fits')
        : badge('bad', 'warning', 'does not fit'),
      Note: ({ trouble, standby }) => [trouble, standby.note].filter(Boolean).map(text => h('p', messageView(text))),
    },
    nameOf: cover => `${nameOf(cover)} ${cover.good_ms}`,
    add: !canTest ? [] : [action('Test the failover', 'policy run', CLUSTER_ADMIN, {
      text: 'Boots the newest copy of each VM without a network, and deletes the test VM again.',
      targets: [{ name, test: true }],
      first: [],
      without: ['full', 'full_check'],
      done: (policy, line) => notifyStarted(`Policy ${policy.name}: the results will appear under Boot test`, line),
    })],
    empty: 'The policy has not found any VM yet.',
  }, entry, covers => covers.toSorted((a, b) => nameOf(a).localeCompare(nameOf(b))));
}

/** Returns no tab unless a policy follows backups. */
export function standbyTab() {
  const following = cachedQuery('policy list').value?.policies.filter(policy => policy.standby) ?? [];
  return following.length ? { Standby: () => following.map(copiesCard) } : {};
}
