// The page begins here: which screen the address means, and what is drawn around it.
import { closeDialog, dialog } from './components/dialog.js';
import { openForm } from './components/form.js';
import { setFormOpener } from './components/message.js';
import { toasts } from './components/toasts.js';
import { hosts, vms } from './data/cluster.js';
import { commands } from './data/commands.js';
import { begin, live, trouble } from './data/connection.js';
import { onKey } from './keys.js';
import { frame } from './layout.js';
import { here } from './lib/route.js';
import { draw, h, redraw } from './lib/view.js';
import { activity } from './screens/activity.js';
import { hostList } from './screens/nodes.js';
import { overview } from './screens/overview.js';
import { signInScreen } from './screens/sign_in.js';
import { oneVm } from './screens/vm.js';
import { vmList } from './screens/vms.js';

function screen() {
  if ([vms(), hosts()].includes(null)) return { title: '', content: null };
  const [name, ...rest] = here().path;
  if (name === 'vm' && rest.length === 2) return oneVm(rest[0], rest[1]);
  if (name === 'vms') return vmList();
  if (name === 'hosts') return hostList();
  return name === 'activity' ? activity() : overview();
}

function page() {
  if (live.who === null) return signInScreen();
  if (!commands.size) return trouble() && h('main.door', h('p.notice.bad', `${trouble().title}. Trying again…`));
  const { title, content } = screen();
  const whole = [title, 'Blixard'].filter(Boolean).join(' · ');
  if (document.title !== whole) document.title = whole;
  return [frame(content), toasts(), dialog()];
}

addEventListener('hashchange', () => {
  scrollTo(0, 0);
  closeDialog();
});
addEventListener('resize', redraw);
addEventListener('keydown', onKey);
setFormOpener(openForm);
draw(page);
begin();
