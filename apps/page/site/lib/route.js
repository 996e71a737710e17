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
  return { path: path.split('/').map(decoded), query: Object.fromEntries(new URLSearchParams(query)) };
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

const TRAIL_MAX = 20;

/** Shows a new screen from its top, and the one that the user comes back to as they left it. */
export function keepScrollPositions() {
  const trail = [];
  let shown = { path: String(currentRoute().path), top: 0 };
  history.scrollRestoration = 'manual';
  addEventListener('scroll', () => {
    if (shown.path === String(currentRoute().path)) shown.top = scrollY;
  });
  addEventListener('hashchange', ({ oldURL, newURL }) => {
    const isBack = trail.at(-1)?.url === newURL;
    const top = isBack ? trail.pop().top : 0;
    if (!isBack) trail.push({ url: oldURL, top: shown.top });
    trail.splice(0, trail.length - TRAIL_MAX);
    shown = { path: String(currentRoute().path), top };
    redraw();
    queueMicrotask(() => scrollTo(0, top));
  });
}
