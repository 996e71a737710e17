// Renders a command's argument or flag as a form field, and converts the input to a request parameter.
import { choicesFor } from '../data/choices.js';
import { parameterLabel } from '../data/terms.js';
import { capitalize } from '../lib/format.js';
import { canHashPasswords, hashPassword } from '../lib/password.js';
import { joinList, quoted, split, splitList } from '../lib/shell.js';
import { h, redraw } from '../lib/view.js';
import { messageView } from './message.js';

const OPTIONS_MAX = 200;
const CHIPS_MAX = 8;
const WIDE_FIELDS = ['command', 'append', 'url', 'value', 'webhook', 'heartbeat', 'issuer'];

/** Keys of a form's `typed`: the password, and a promise that resolves once its hash is in its field. */
const PASSWORD = Symbol('password');
export const HASHED = Symbol('hashed');

/** Stands for a secret that is set. The node never returns its value. */
export const MASK = '••••••••';

/** The command line reads such a secret from a file, but it is one line. */
const isSecretLine = ({ name }) => name.endsWith('secret_file');

export const isPassword = ({ name }) => name === 'password_hash' && canHashPasswords;

export const labelOf = ({ name, label = '' }) => label || (isPassword({ name }) ? 'Password' : parameterLabel(name));

function helpOf(field, typed) {
  if (typed === MASK) return 'This is set, and is never shown. Type or paste to replace it.';
  if (isPassword(field)) return 'Only its hash leaves the browser. You can also paste a hash.';
  return capitalize((isSecretLine(field) ? field.help.replace(/^.*file with /, '') : field.help).replaceAll('`', ''));
}

const usageOf = ({ flag, valueName, repeated }) => `${flag} ${valueName}${repeated ? ' …' : ''}`;

/** Returns undefined for an empty field. The words of a command are split as in a shell. */
export function valueOf(field, typed) {
  if (field.isSwitch || field.isUpload) return typed || undefined;
  if (!typed?.trim()) return undefined;
  if (field.isFile) return field.repeated ? [typed] : typed;
  return !field.repeated ? typed.trim() : field.name === 'command' ? split(typed) : splitList(typed);
}

/** The inverse of valueOf(). */
export function typedOf(field, value) {
  if (field.isSwitch || value === undefined) return value;
  if (!Array.isArray(value)) return String(value);
  if (field.isFile) return value.join('\n');
  return field.name === 'command' ? value.map(quoted).join(' ') : joinList(value.map(String));
}

/**
 * Returns the field that an error is about: the one with its `flag`, or else one whose value is among its `names`. If
 * the user has `changed` only one field of an object, it is that one.
 */
export function fieldOfFailure({ code, flag, names = [] }, fields, values, changed = []) {
  if (!['invalid_argument', 'not_found', 'already_exists', 'permission_denied', 'invalid_state'].includes(code)) {
    return undefined;
  }
  if (changed.length === 1) return changed[0];
  const given = fields.filter(field => (field.name in values || changed.includes(field)) && !field.isUpload);
  const isNamed = value => names.some(name => name.toLowerCase() === String(value).toLowerCase());
  const named = given.filter(field => [values[field.name]].flat().some(isNamed));
  // A new object may have the name of one that it refers to, as in `vm create debian --image debian`.
  const reference = code === 'not_found' && named.find(field => field.flag);
  return given.find(field => flag && field.flag === flag) ?? (reference || named[0]);
}

export const failureText = ({ message, hint, command }) =>
  messageView([message.replace(/^[\w-]+: /, ''), hint].filter(Boolean).join('; '), command);

/** `failure` is the error to show beside the field, if any. A list of choices has an empty one if `isOptional`. */
export function fieldView(field, typed, options) {
  const { autofocus = false, failure = null, placeholder = field.defaultValue, isOptional = true, oninput } = options;
  const put = value => {
    typed[field.name] = value;
    oninput?.();
  };
  const id = `field-${field.name}`;
  const help = h('small', { id: `${id}-help`, class: failure && 'error', 'aria-live': 'polite' },
    failure ? failureText(failure) : helpOf(field, typed[field.name]));
  const common = { id, autofocus, 'aria-describedby': `${id}-help`, 'aria-invalid': failure && true };
  if (field.isSwitch) {
    const onchange = ({ target }) => put(target.checked);
    return h('label.switch', { key: field.name },
      h('input', { ...common, type: 'checkbox', checked: Boolean(typed[field.name]), onchange }),
      h('span', h('div', labelOf(field)), help));
  }
  const props = {
    ...common,
    required: field.required,
    ...field.isUpload ? { type: 'file' } : { value: typed[field.name] ?? '' },
    oninput: ({ target }) => put(field.isUpload ? target.files[0] : unmasked(typed[field.name], target.value)),
  };
  const isWide = field.isFile && !isSecretLine(field) || field.isUpload || WIDE_FIELDS.includes(field.name);
  return h('div.field', { key: field.name, class: isWide && 'wide' },
    h('p', h('label', { for: id }, labelOf(field)), field.flag && h('code', usageOf(field))),
    control(field, props, typed, { placeholder, isOptional }), help);
}

/** The first key in a masked field replaces the whole mask. */
const unmasked = (before, text) => before === MASK ? text.replaceAll(MASK[0], '') : text;

export function passwordInput({ name }, props, typed) {
  const oninput = ({ target }) => {
    const value = unmasked(typed[name], target.value);
    const isCurrent = () => typed[PASSWORD] === value;
    typed[PASSWORD] = value;
    typed[name] = /^\$\w+\$.+\$[./\w]{22,}$/.test(value) ? value : '';
    typed[HASHED] = value && !typed[name] && hashPassword(value, isCurrent).then(hash => {
      if (hash) typed[name] = hash;
      redraw();
    });
  };
  const value = typed[name] === MASK ? MASK : typed[PASSWORD] ?? '';
  return h('input', { ...props, type: 'password', autocomplete: 'new-password', value, oninput });
}

function control(field, props, typed, { placeholder, isOptional }) {
  if (isPassword(field)) return passwordInput(field, props, typed);
  if (field.isUpload) return h('input', props);
  if (isSecretLine(field)) return h('input', { ...props, type: 'password', autocomplete: 'new-password' });
  const text = { ...props, autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false' };
  if (field.isFile) return h('textarea', { ...text, rows: 2, placeholder: 'Paste the contents of the file' });
  const { names, isOpen } = choicesFor(field, props.value) ?? {};
  const isClosed = names && !isOpen && names.length <= OPTIONS_MAX;
  if (isClosed && !field.repeated) {
    const options = [...new Set([...names, props.value])].filter(Boolean);
    return h('select', { ...props, onchange: props.oninput },
      isOptional && h('option', { value: '' }, placeholder && `(${placeholder})`),
      options.map(name => h('option', { key: name }, name)));
  }
  return [
    h('input', { ...text, placeholder, list: names && `${props.id}-list` }),
    names && h('datalist', { id: `${props.id}-list` }, names.slice(0, OPTIONS_MAX).map(name => h('option', name))),
    isClosed && names.length > 0 && names.length <= CHIPS_MAX && chips(field, names, typed),
  ];
}

/** Renders a button for each choice of a repeated field, which adds or removes it. */
export function chips({ name: member }, names, typed) {
  const chosen = splitList(typed[member] ?? '');
  return h('div.chips', names.map(name => h('button.small', {
    type: 'button',
    'aria-pressed': chosen.includes(name),
    onclick: () => {
      const next = chosen.includes(name) ? chosen.filter(other => other !== name) : [...chosen, name];
      typed[member] = joinList(next);
    },
  }, name)));
}
