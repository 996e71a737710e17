// Single sign-on: sends the browser to the provider, and completes the sign-in when the provider sends it back.
import { redraw } from '../lib/view.js';
import { change } from './api.js';

const RETURN_KEY = 'view-after-sign-in';

export const sso = {
  isOffered: undefined,  // undefined until the node has been asked
  errorMessage: '',
};

export function probeSso() {
  if (sso.isOffered !== undefined) return;
  sso.isOffered = false;
  change('sign-in', { step: 'probe' }).then(() => { sso.isOffered = true; }, () => {}).then(redraw);
}

function showFailure(failure) {
  sso.errorMessage = [failure.message, failure.hint].filter(Boolean).join('; ');
  redraw();
}

export function beginSso() {
  sso.errorMessage = '';
  sessionStorage.setItem(RETURN_KEY, location.hash);
  change('sign-in', { step: 'begin' }).then(({ url }) => location.assign(url), showFailure);
}

/** Does nothing unless the provider has just redirected here. The code is removed from the browser's history. */
export async function finishSso() {
  const { code, state, error } = Object.fromEntries(new URLSearchParams(location.search));
  if (!state) return;
  history.replaceState(null, '', `${location.pathname}${sessionStorage.getItem(RETURN_KEY) ?? ''}`);
  // Anybody can craft such a link, so its text is shown only if it is a plain error code.
  const reason = /^[a-z_]{1,40}$/.test(error ?? '') ? `: ${error}` : '';
  if (code) await change('sign-in', { step: 'finish', code, state }).catch(showFailure);
  else showFailure({ message: `the provider has refused the sign-in${reason}` });
}
