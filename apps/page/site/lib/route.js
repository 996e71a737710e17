// Client-side routing. The URL fragment holds the complete view state, so that every view can be bookmarked and shared.
import { redraw } from './view.js';

function decoded(part) {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}

/** Returns the current route. For "#/vm/shop/web?tab=log", the path is ['vm', 'shop', 'web']. */
export function currentRoute() {
  const [, path, query] = location.hash.match(/^#?\/?([^?]*)\??(.*)$/s);
  return resolveAliases(path.split('/').map(decoded), Object.fromEntries(new URLSearchParams(query)));
}

/** Bookmarks may use "host" for "node": #/hosts, #/vms?sort=host and #/activity?only=hosts. */
function resolveAliases(path, query) {
  if (query.sort) query.sort = query.sort.replace(/^(-?)host$/, '$1node');
  if (query.only === 'hosts') query.only = 'nodes';
  if (path[0] === 'hosts') path[0] = 'nodes';
  return { path, query };
}

export function link(path, query = {}) {
  const rest = String(new URLSearchParams(Object.entries(query).filter(([, value]) => value)));
  return `#/${path.map(encodeURIComponent).join('/')}${rest && `?${rest}`}`;
}

export const vmLink = ({ tenant, name }) => link(['vm', tenant || 'default', name]);

export const nodeLink = name => link(['node', name]);

let lastList = '#/vms';

/** Returns the URL of the VM list as it was last shown, including its search and sort order. */
export const listLink = () => lastList;

export function rememberListLink() {
  lastList = location.hash;
}

export function navigate(url) {
  location.hash = url;
  redraw();
}

/** Updates the query parameters without adding an entry to the browser's history. */
export function updateQuery(changes) {
  const { path, query } = currentRoute();
  history.replaceState(null, '', link(path, { ...query, ...changes }));
  redraw();
}
