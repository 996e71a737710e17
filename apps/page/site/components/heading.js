// The top of a screen: the answer that the user came for, the issues that need attention, and the tabs.
import { outage } from '../data/connection.js';
import { plural } from '../lib/format.js';
import { currentRoute, link } from '../lib/route.js';
import { h } from '../lib/view.js';
import { icon } from './icons.js';
import { messageView } from './message.js';
import { badge, card, isError, stateBadge } from './widgets.js';

const ISSUES_MAX = 12;

function verdict(issues, allWell) {
  if (outage()) return badge('idle', 'clock', 'The current state is unknown');
  if (!issues) return badge('idle', 'spinner', 'Checking…');
  const urgent = issues.filter(({ state }) => !['info', 'silenced'].includes(state));
  if (!urgent.length) return badge('good', 'check', allWell);
  const tone = urgent.some(({ state }) => isError(state)) ? 'bad' : 'warn';
  return badge(tone, 'warning', `${plural(urgent.length, 'issue needs', 'issues need')} attention`);
}

/** `issues` is null while they are loading. `allWell` is the heading if there are none. */
export const statusHeading = (issues, allWell, subtitle = null, ...buttons) => h('header.title',
  h('div', h('h1', verdict(issues, allWell)), subtitle !== null && h('p.subtitle.muted', subtitle)),
  h('div.buttons', buttons));

/** The heading of a single object. `parent` has the title and href of its list. */
export const objectHeading = (parent, name, subtitle = null, buttons = null) => h('header.title',
  h('div', h('h1', h('a.muted', { href: parent.href }, parent.title), h('span.slash', '/'), name), subtitle), buttons);

export const issueCard = issues => issues?.length > 0 &&
  card('Needs attention', issues.length > ISSUES_MAX && h('small', `the first ${ISSUES_MAX}`),
    h('ul.issues', issues.slice(0, ISSUES_MAX).map(issueRow)));

/** An issue of another screen is a link. On its own screen, the commands in its text are buttons. */
function issueRow({ state, name, text, href = '' }) {
  const isLink = href !== '' && href.split('?')[0] !== link(currentRoute().path);
  return h('li', h(isLink ? 'a' : 'div', isLink ? { href } : {}, stateBadge(state), h('b', name),
    h('span.muted', messageView(isLink ? text.replaceAll('`', '') : text)), isLink && icon('right')));
}

/**
 * Renders the tabs and the content of the current one. `views` maps each title to its render function. The query
 * parameters in `shared` apply to all tabs.
 */
export function tabs(views, shared = []) {
  const { path, query } = currentRoute();
  const kept = Object.fromEntries(shared.map(name => [name, query[name]]));
  const titles = Object.keys(views);
  const current = titles.find(title => title.toLowerCase() === query.tab) ?? titles[0];
  return [
    h('div.tabs', titles.map(title => h('a', {
      href: link(path, { ...kept, tab: title.toLowerCase() }), 'aria-current': title === current && 'true' || null,
    }, title))),
    views[current](),
  ];
}
