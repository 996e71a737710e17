// What stands around every screen: the menu, the search, and whether the page is up to date.
import { openCreate } from './actions/create.js';
import { icon } from './components/icons.js';
import { openPalette } from './components/palette.js';
import { sayFailed } from './components/run.js';
import { mark } from './components/widgets.js';
import { hostName, hosts, listFailure, tasks, vms } from './data/cluster.js';
import { live, signOut, trouble } from './data/connection.js';
import { operates } from './data/permissions.js';
import { clock, number } from './lib/format.js';
import { go, here, link, refine } from './lib/route.js';
import { switchTheme } from './lib/theme.js';
import { h } from './lib/view.js';

export const frame = content => h('div.frame', { key: 'frame', class: trouble() && 'stale' },
  navigation(), h('div.sheet', topBar(), h('main', { key: here().path.join('/'), tabindex: -1 }, warning(), content)));

function navigation() {
  const current = { vm: 'vms', '': 'overview' }[here().path[0]] ?? here().path[0];
  const item = (name, title, list = null) => h('a', {
    href: name === 'overview' ? '#/' : link([name]), 'aria-current': name === current && 'page' || null,
  }, icon(name), h('span', title), list?.length > 0 && h('small', number(list.length)));
  const tool = (shape, title, onclick, key = '') =>
    h('button.plain', { onclick, 'aria-label': title }, icon(shape), h('span.cut', title), key && h('kbd', key));
  return h('nav',
    h('p.brand', h('img', { src: 'icon.svg', alt: '', width: 24, height: 24 }), 'Blixard'),
    item('overview', 'Overview'),
    item('vms', 'VMs', vms()),
    item('hosts', 'Hosts', hosts()),
    item('activity', 'Activity', tasks()),
    h('div.tools',
      tool('prompt', 'Commands', openPalette, ':'),
      tool('theme', 'Light or dark', switchTheme),
      live.who.token && tool('leave', `Sign out ${live.who.name}`,
        () => signOut().catch(failure => sayFailed(failure, 'blixard logout')))));
}

function search({ target }) {
  if (here().path[0] === 'vms') refine({ q: target.value });
  else go(link(['vms'], { q: target.value }));
  scrollTo(0, 0);
}

const topBar = () => h('header.top',
  h('label.search', icon('search'), h('input', {
    id: 'search',
    'aria-label': 'Find VMs',
    placeholder: 'Find VMs by name, label, state or host',
    autocomplete: 'off',
    autocapitalize: 'off',
    spellcheck: 'false',
    value: here().path[0] === 'vms' && here().query.q || '',
    oninput: search,
  }), h('kbd', '/')),
  liveness(),
  operates() &&
    h('button.primary', { 'aria-label': 'Create VM', disabled: Boolean(trouble()), onclick: () => openCreate() },
      icon('plus'), h('span', 'Create VM')));

function liveness() {
  const word = trouble() ? 'Not live' : listFailure() ? 'Behind' : 'Live';
  return h('p.liveness', { class: { Live: 'good', Behind: 'warn' }[word] ?? 'bad', role: 'status' },
    h('i'), word, word === 'Live' && live.node > 0 && h('span.quiet', `from ${hostName(live.node)}`));
}

function warning() {
  const problem = trouble();
  if (!problem) return listFailure() && h('p.notice.warn.banner', mark('warn', 'alarm', listFailure().message));
  return h('p.notice.bad.banner', { role: 'alert' }, mark('bad', 'alarm', h('span',
    h('b', `${problem.title}. `),
    problem.since ? `This is how things were at ${clock(problem.since)}. ` : 'This is what it knew last. ',
    problem.silent ? 'Every other host serves the same page.' : 'Until it has one, nothing can be changed.')));
}
