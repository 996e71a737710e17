// Where the user is. All of it is in the address, after the #, so that each view can be bookmarked and sent to others.
import { redraw } from './view.js';

function decoded(part) {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}

/** "#/vm/shop/web?tab=log" has the path ['vm', 'shop', 'web']. */
export function here() {
  const [, path, query] = location.hash.match(/^#?\/?([^?]*)\??(.*)$/s);
  return { path: path.split('/').map(decoded), query: Object.fromEntries(new URLSearchParams(query)) };
}

export function link(path, query = {}) {
  const rest = String(new URLSearchParams(Object.entries(query).filter(([, value]) => value)));
  return `#/${path.map(encodeURIComponent).join('/')}${rest && `?${rest}`}`;
}

export const vmLink = ({ tenant, name }) => link(['vm', tenant || 'default', name]);

let lastList = '#/vms';

/** The list of VMs as the user has left it, with its search and its order. */
export const listLink = () => lastList;

export function noteList() {
  lastList = location.hash;
}

export function go(address) {
  location.hash = address;
  redraw();
}

/** Changes the query, and leaves no step in the browser's history. */
export function refine(changes) {
  const { path, query } = here();
  history.replaceState(null, '', link(path, { ...query, ...changes }));
  redraw();
}
