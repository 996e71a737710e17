// The page's half of the session. The other half is a cookie, which browsers also send to every other port of the host.
// Local storage belongs to one port, so a service on another port cannot use the session.
import { stored } from '../lib/theme.js';

const STORAGE_KEY = 'session-key';
export const KEY_HEADER = 'Blixard-Session-Key';

let key = stored(storage => storage.getItem(STORAGE_KEY));

export const sessionKey = () => key;

/** Takes null to forget the key. */
export function setSessionKey(value) {
  key = value;
  stored(storage => value ? storage.setItem(STORAGE_KEY, value) : storage.removeItem(STORAGE_KEY));
}

/** Calls `changed` when another window has signed in or out. */
export const watchSessionKey = changed => addEventListener('storage', event => {
  if (event.key !== STORAGE_KEY) return;
  key = event.newValue;
  changed();
});
