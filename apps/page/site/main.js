// The entry point of the web UI. Selects the screen for the current URL and renders it inside the layout.
import { closeAllDialogs, dialog } from './components/dialog.js';
import { errorNotice } from './components/error_notice.js';
import { openForm } from './components/form.js';
import { setFormOpener } from './components/message.js';
import { toasts } from './components/toasts.js';
import { hasNodeNames } from './data/cluster.js';
import { commands } from './data/commands.js';
import { connection, outage, startConnection } from './data/connection.js';
import { followRoles } from './data/query.js';
import { finishSso } from './data/sso.js';
import { onKey } from './keys.js';
import { layout } from './layout.js';
import { currentRoute, keepScrollPositions } from './lib/route.js';
import { draw, h, redraw } from './lib/view.js';
import { overview } from './screens/overview.js';
import { noRoleScreen, signInScreen } from './screens/sign_in.js';
import { fetchWindow, vmList } from './screens/vms.js';

const PREFETCH_MS = 1000;
const EMPTY = { title: '', content: null };
const notLoaded = () => ({
  title: '',
  content: errorNotice({ message: 'This screen could not be loaded. Reload the page.' }),
});
let routes = null;

function loadRoutes() {
  if (routes) return;
  import('./routes.js')
    .then(({ ROUTES }) => { routes = ROUTES; }, () => { routes = { get: () => notLoaded }; })
    .then(redraw);
}

function screen() {
  const [name, ...rest] = currentRoute().path;
  const firstScreen = name === 'vms' ? vmList : !name && overview;
  if (!firstScreen) loadRoutes();
  if (!hasNodeNames()) {
    if (name === 'vms') fetchWindow();  // so that the list does not wait for two responses in turn
    return EMPTY;
  }
  if (firstScreen) return firstScreen();
  if (!routes) return EMPTY;
  const render = routes.get(name + '/*'.repeat(rest.length)) ?? routes.get(name) ?? overview;
  return render(rest[0], rest[1]);
}

function page() {
  if (connection.who === null) return signInScreen();
  if (connection.who) followRoles();
  if (connection.who?.roles.length === 0) return noRoleScreen();
  if (!commands.size) {
    const failure = connection.failure ?? { message: 'This node is not responding' };
    return outage() && h('main.sign-in', h('h1', 'Blixard'), h('h2', 'You cannot sign in here'), errorNotice(failure));
  }
  const { title, content } = screen();
  const fullTitle = [title, 'Blixard'].filter(Boolean).join(' · ');
  if (document.title !== fullTitle) document.title = fullTitle;
  return [layout(content), toasts(), dialog()];
}

const subPathNotice = () => h('main.sign-in', h('div.notice.warn', { role: 'alert' },
  h('h1', 'The web UI needs a host name of its own'),
  h('p', `It was opened below ${location.pathname}, where other applications on ${location.hostname} would get its ` +
    'session. Let the proxy serve it at the root of another name, such as https://blixard.example.org/.')));

addEventListener('hashchange', closeAllDialogs);
keepScrollPositions();
addEventListener('resize', redraw);
setFormOpener(openForm);
if (['/', '/index.html'].includes(location.pathname)) {
  addEventListener('keydown', onKey);
  draw(page);
  finishSso().then(startConnection);
  setTimeout(loadRoutes, PREFETCH_MS);
} else {
  draw(subPathNotice);
}
