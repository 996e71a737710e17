// The sign-in screen, and the screen of a user without a role. The web UI does not store the token: the node exchanges
// it for a session (data/session.js).
import { commandBox } from '../components/command_box.js';
import { messageView } from '../components/message.js';
import { connection, signIn, signOut } from '../data/connection.js';
import { beginSso, probeSso, sso } from '../data/sso.js';
import { capitalize } from '../lib/format.js';
import { h, redraw } from '../lib/view.js';

let errorMessage = '';

async function onsubmit(event) {
  event.preventDefault();
  errorMessage = '';
  await signIn(event.target.elements.token.value)
    .catch(({ message, hint }) => { errorMessage = [message, hint].filter(Boolean).join('; '); });
  redraw();
}

export const signInScreen = () => h('main.sign-in', { key: 'sign-in' }, h('form.card', { onsubmit, mount: probeSso },
  h('img', { src: 'icon.svg', alt: '', width: 40, height: 40 }),
  h('h1', 'Sign in to Blixard'),
  sso.errorMessage && h('p.notice.bad', { key: 'sso-error', role: 'alert' },
    messageView(capitalize(sso.errorMessage))),
  sso.isOffered &&
    h('button.primary', { key: 'sso', type: 'button', onclick: beginSso }, 'Sign in with single sign-on'),
  h('div.field', { key: 'token' },
    h('label', { for: 'token' }, 'Token'),
    h('input', {
      id: 'token', type: 'password', required: true, placeholder: 'blx1…', autocomplete: 'current-password',
      mount: input => input.focus(),
    })),
  errorMessage && h('p.notice.bad', { role: 'alert' }, capitalize(errorMessage).replaceAll('`', '')),
  h('button', { class: !sso.isOffered && 'primary' }, sso.isOffered ? 'Sign in with a token' : 'Sign in'),
  h('small', 'No token? An admin can give you a role and a token on any node:'),
  commandBox("sudo blixard access grant NAME admin --tenant '*'"),
  commandBox('sudo blixard token create NAME')));

export const noRoleScreen = () => h('main.sign-in', { key: 'no-role' }, h('div.card',
  h('img', { src: 'icon.svg', alt: '', width: 40, height: 40 }),
  h('h1', 'You have no role'),
  h('p', `You are signed in as ${connection.who.name}, but may not see or change anything. Ask an admin for a role. ` +
    'This page continues as soon as you have one.'),
  h('button', { onclick: () => signOut().catch(() => {}) }, `Sign out ${connection.who.name}`)));
