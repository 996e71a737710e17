// The way in. The page does not keep the token: the node answers with a cookie that scripts cannot read.
import { commandBox } from '../components/command_box.js';
import { signIn } from '../data/connection.js';
import { capital } from '../lib/format.js';
import { h, redraw } from '../lib/view.js';

let refused = '';

async function onsubmit(event) {
  event.preventDefault();
  refused = '';
  await signIn(event.target.elements.token.value).catch(failure => { refused = failure.message; });
  redraw();
}

export const signInScreen = () => h('main.door', { key: 'door' }, h('form.card', { onsubmit },
  h('img', { src: 'icon.svg', alt: '', width: 40, height: 40 }),
  h('h1', 'Sign in to Blixard'),
  h('div.field',
    h('label', { for: 'token' }, 'Token'),
    h('input', {
      id: 'token', type: 'password', required: true, placeholder: 'blx1…', autocomplete: 'current-password',
      mount: input => input.focus(),
    })),
  refused && h('p.notice.bad', { role: 'alert' }, capital(refused)),
  h('button.primary', 'Sign in'),
  h('small', 'You have no token? An admin makes one on any host:'),
  commandBox('sudo blixard token create NAME')));
