// Drawing. A screen is a function that says what the page should look like; redraw() changes what differs from that.
//
//     h('a.quiet', { href: '#/vms' }, 'VMs ', count)
//
// A string among the children becomes a text node, and there is no way to hand in markup: users' text stays text.
// Each handler (`onclick`) is followed by a redraw. Two properties are not the element's:
//
//     key      an element stays the same one while its key does, wherever it moves among its siblings
//     mount    is called once the element is in the document. It may return what to call when the element has left.

const SVG = 'http://www.w3.org/2000/svg';
/** The user changes these, so the element is asked what they are. */
const LIVE = new Set(['value', 'checked', 'indeterminate']);

const drawnFrom = new WeakMap();
const mounted = new Map();
let arrived = [];
let page = () => [];
let due = false;

const flat = children => children.flat(Infinity).filter(child => child != null && child !== false && child !== '');

/** @param {string} selector the tag, and classes after dots @param {...any} rest properties, if any; then children */
export function h(selector, ...rest) {
  const [tag, ...classes] = selector.split('.');
  const props = rest[0]?.constructor === Object && !rest[0].tag ? rest.shift() : {};
  const names = [...classes, props.class].filter(Boolean).join(' ');
  return { tag, props: { ...props, class: names || null }, children: flat(rest) };
}

export function draw(wholePage) {
  page = wholePage;
  redraw();
}

/** Before the browser's next event, so that a key finds what the key before it has opened. */
export function redraw() {
  if (due) return;
  due = true;
  queueMicrotask(() => {
    due = false;
    patch(document.body, flat([page()]));
    for (const [element, leave] of mounted) {
      if (!element.isConnected && mounted.delete(element)) leave();
    }
    const elements = arrived;
    arrived = [];
    for (const element of elements) {
      const leave = drawnFrom.get(element).props.mount(element);
      if (typeof leave === 'function') mounted.set(element, leave);
    }
  });
}

/** Moves only what has changed its order: an element that is moved loses the focus. */
function patch(parent, children) {
  const keys = new Set(children.map(child => child.props?.key));
  const keyed = new Map();
  const others = [];
  for (const node of [...parent.childNodes]) {
    const key = drawnFrom.get(node)?.props.key;
    if (key == null) others.push(node);
    else if (keys.has(key)) keyed.set(key, node);
    else node.remove();
  }
  const nodes = children.map(child => {
    if (child.props?.key != null) return keyed.get(child.props.key) ?? create(child, parent);
    const at = others.findIndex(node => isLike(node, child));
    return at < 0 ? create(child, parent) : others.splice(at, 1)[0];
  });
  for (const node of others) node.remove();
  let next = parent.firstChild;
  nodes.forEach((node, i) => {
    if (node === next) next = next.nextSibling;
    else parent.insertBefore(node, next);
    if (children[i].tag) update(node, children[i]);
    else if (node.data !== String(children[i])) node.data = children[i];
  });
}

const firstClass = ({ props }) => props.class?.split(' ')[0];

function isLike(node, child) {
  const old = drawnFrom.get(node);
  return child.tag ? old?.tag === child.tag && firstClass(old) === firstClass(child) : node instanceof Text;
}

function create({ tag }, parent) {
  if (!tag) return new Text();
  const isSvg = tag === 'svg' || parent instanceof SVGElement;
  return isSvg ? document.createElementNS(SVG, tag) : document.createElement(tag);
}

function update(element, wanted) {
  const old = drawnFrom.get(element);
  drawnFrom.set(element, wanted);
  if (!old && wanted.props.mount) arrived.push(element);
  // What `mount` has put into an empty element stays. The options of a select come before its value.
  if (wanted.children.length || old?.children.length) patch(element, wanted.children);
  for (const name in { ...old?.props, ...wanted.props }) {
    const value = wanted.props[name];
    const has = LIVE.has(name) ? element[name] : old?.props[name];
    if (value !== has && name !== 'key' && name !== 'mount') set(element, name, value);
  }
}

function set(element, name, value) {
  if (name.startsWith('on')) element[name] = value ? event => { value(event); redraw(); } : null;
  else if (LIVE.has(name)) element[name] = value ?? '';
  else if (name === 'style') Object.assign(element.style, value);  // the content security policy forbids the attribute
  else if (name.startsWith('aria-') && value != null) element.setAttribute(name, value);
  else if (value == null || value === false) element.removeAttribute(name);
  else element.setAttribute(name, value === true ? '' : value);
}
