// A minimal virtual DOM. A screen is a function that describes the page with h(), and redraw() updates the document
// where it differs from that description.
//
//     h('a.muted', { href: '#/vms' }, 'VMs ', count)
//
// String children become text nodes. There is no way to pass in markup, so text from users cannot inject HTML. Every
// event handler, such as `onclick`, is followed by a redraw. Two properties are handled here and are not set on the
// element:
//
//     key      identifies an element across redraws, even if its position among its siblings changes
//     mount    is called once the element is in the document; it may return a function to call on removal

const SVG = 'http://www.w3.org/2000/svg';
/** The user can change these properties, so they are compared with the element and not with the previous render. */
const USER_PROPERTIES = new Set(['value', 'checked', 'indeterminate']);

const descriptions = new WeakMap();
const mounted = new Map();
let pendingMounts = [];
let page = () => [];
let isScheduled = false;

const flat = children => children.flat(Infinity).filter(child => child != null && child !== false && child !== '');

/**
 * Describes an element.
 *
 * @param {string} selector the tag name, followed by classes: 'a.muted'
 * @param {...any} rest an optional object of properties, followed by the children
 */
export function h(selector, ...rest) {
  const [tag, ...classes] = selector.split('.');
  const props = rest[0]?.constructor === Object && !rest[0].tag ? rest.shift() : {};
  const names = [...classes, props.class].filter(Boolean).join(' ');
  return { tag, props: { ...props, class: names || null }, children: flat(rest) };
}

export function draw(render) {
  page = render;
  redraw();
}

/** Schedules a redraw before the next browser event, so a key press reaches a dialog that the previous key opened. */
export function redraw() {
  if (isScheduled) return;
  isScheduled = true;
  queueMicrotask(() => {
    isScheduled = false;
    patch(document.body, flat([page()]));
    for (const [element, unmount] of mounted) {
      if (!element.isConnected && mounted.delete(element)) unmount();
    }
    const elements = pendingMounts;
    pendingMounts = [];
    for (const element of elements) {
      const unmount = descriptions.get(element).props.mount(element);
      if (typeof unmount === 'function') mounted.set(element, unmount);
    }
  });
}

/** Updates the children of `parent`. Moves an element only if its order has changed, because a move loses the focus. */
function patch(parent, children) {
  const keys = new Set(children.map(child => child.props?.key));
  const keyed = new Map();
  const others = [];
  for (const node of [...parent.childNodes]) {
    const key = descriptions.get(node)?.props.key;
    if (key == null) others.push(node);
    else if (keys.has(key)) keyed.set(key, node);
    else node.remove();
  }
  const nodes = children.map(child => {
    if (child.props?.key != null) return keyed.get(child.props.key) ?? create(child, parent);
    const at = others.findIndex(node => canReuse(node, child));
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

function canReuse(node, child) {
  const old = descriptions.get(node);
  return child.tag ? old?.tag === child.tag && firstClass(old) === firstClass(child) : node instanceof Text;
}

function create({ tag }, parent) {
  if (!tag) return new Text();
  const isSvg = tag === 'svg' || parent instanceof SVGElement;
  return isSvg ? document.createElementNS(SVG, tag) : document.createElement(tag);
}

function update(element, wanted) {
  const old = descriptions.get(element);
  descriptions.set(element, wanted);
  if (!old && wanted.props.mount) pendingMounts.push(element);
  // Leave childless elements alone, to keep content that `mount` has added. Update children before properties, because
  // a select needs its options before its value can be set.
  if (wanted.children.length || old?.children.length) patch(element, wanted.children);
  for (const name in { ...old?.props, ...wanted.props }) {
    const value = wanted.props[name];
    const current = USER_PROPERTIES.has(name) ? element[name] : old?.props[name];
    if (value !== current && name !== 'key' && name !== 'mount') set(element, name, value);
  }
}

function set(element, name, value) {
  if (name.startsWith('on')) element[name] = value ? event => { value(event); redraw(); } : null;
  else if (USER_PROPERTIES.has(name)) element[name] = value ?? '';
  else if (name === 'style') Object.assign(element.style, value);  // the Content Security Policy blocks the attribute
  else if (name.startsWith('aria-') && value != null) element.setAttribute(name, value);
  else if (value == null || value === false) element.removeAttribute(name);
  else element.setAttribute(name, value === true ? '' : value);
}
