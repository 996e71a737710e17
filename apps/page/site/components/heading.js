// The top of a screen: the answer that the user came for, the issues that need attention, and the tabs.
import { outage } from '../data/connection.js';
import { plural } from '../lib/format.js';
import { currentRoute, link } from '../lib/route.js';
import { h } from '../lib/view.js';
import { adviceButtons } from './advice.js';
import { inertMessageView } from './message.js';
import { timeView } from './time.js';
import { badge, card, firstOf, isError, stateBadge } from './widgets.js';

const ISSUES_MAX = 12;

function verdict(issues, allWell) {
  if (outage()) return badge('idle', 'clock', 'The current state is unknown');
  if (!issues) return badge('idle', 'spinner', 'Checking…');
  const urgent = issues.filter(({ state }) => !['info', 'silenced'].includes(state));
  if (!urgent.length) return badge('good', 'check', allWell);
  const tone = urgent.some(({ state }) => isError(state)) ? 'bad' : 'warn';
  const total = urgent.reduce((sum, { members }) => sum + (members?.length ?? 1), 0);
  return badge(tone, 'warning', `${plural(total, 'issue needs', 'issues need')} attention`);
}

/** `issues` is null while they are loading. `allWell` is the heading if there are none. */
export const statusHeading = (issues, allWell, subtitle = null, ...buttons) => h('header.title',
  h('div', h('h1', verdict(issues, allWell)), subtitle !== null && h('p.subtitle.muted', subtitle)),
  h('div.buttons', buttons));

/** The heading of a single object. `parent` has the title and href of its list. */
export const objectHeading = (parent, name, subtitle = null, buttons = null) => h('header.title',
  h('div', h('h1', h('a.muted', { href: parent.href }, parent.title), h('span.slash', '/'), name), subtitle), buttons);

/** The kinds of problems that the user wants to see one by one on this screen. */
const ungrouped = new Set();
addEventListener('hashchange', () => ungrouped.clear());

export function issueCard(issues) {
  const all = issues?.flatMap(issue => ungrouped.has(issue.problem?.kind) && issue.members || issue) ?? [];
  const { shown, more } = firstOf('issues', all, ISSUES_MAX);
  return shown.length > 0 && card('Needs attention', null, h('ul.issues', shown.map(issueRow)), more);
}

function issueRow({ state, name, text, href = '', problem = null, members = null }) {
  const [screen] = href.match(/\w+/) ?? [];
  const title = { vm: 'Open the VM', vms: 'Show the VMs', node: 'Open the node' }[screen] ?? `Go to ${screen}`;
  const isElsewhere = href !== '' && href !== location.hash && href !== link(currentRoute().path);
  const listAll = { title: 'List them all', run: () => ungrouped.add(problem.kind) };
  return h('li', stateBadge(state),
    h('div', h('b', inertMessageView(name)), h('p.muted', inertMessageView(text)),
      h('div.buttons', adviceButtons(problem, [isElsewhere && { title, href }, members && listAll]))),
    problem && h('small', timeView(problem.since_ms)));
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
