// The entry point of the web UI. Selects the screen for the current URL and renders it inside the layout.
import { closeDialog, dialog } from './components/dialog.js';
import { openForm } from './components/form.js';
import { setFormOpener } from './components/message.js';
import { toasts } from './components/toasts.js';
import { nodes, vms } from './data/cluster.js';
import { commands } from './data/commands.js';
import { connection, outage, startConnection } from './data/connection.js';
import { finishSso } from './data/sso.js';
import { onKey } from './keys.js';
import { layout } from './layout.js';
import { currentRoute } from './lib/route.js';
import { draw, h, redraw } from './lib/view.js';
import { activity } from './screens/activity.js';
import { nodesScreen } from './screens/nodes.js';
import { overview } from './screens/overview.js';
import { signInScreen } from './screens/sign_in.js';
import { vmScreen } from './screens/vm.js';
import { vmList } from './screens/vms.js';

function screen() {
  if ([vms(), nodes()].includes(null)) return { title: '', content: null };
  const [name, ...rest] = currentRoute().path;
  if (name === 'vm' && rest.length === 2) return vmScreen(rest[0], rest[1]);
  if (name === 'vms') return vmList();
  if (name === 'nodes') return nodesScreen();
  return name === 'activity' ? activity() : overview();
}

function page() {
  if (connection.who === null) return signInScreen();
  if (!commands.size) return outage() && h('main.sign-in', h('p.notice.bad', `${outage().title}. Retrying…`));
  const { title, content } = screen();
  const fullTitle = [title, 'Blixard'].filter(Boolean).join(' · ');
  if (document.title !== fullTitle) document.title = fullTitle;
  return [layout(content), toasts(), dialog()];
}

addEventListener('hashchange', () => {
  scrollTo(0, 0);
  closeDialog();
});
addEventListener('resize', redraw);
addEventListener('keydown', onKey);
setFormOpener(openForm);
draw(page);
finishSso().then(startConnection);
