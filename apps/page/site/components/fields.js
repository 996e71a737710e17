// Renders a command's argument or flag as a form field, and converts the input to a request parameter.
import { nodes, vms } from '../data/cluster.js';
import { cachedQuery } from '../data/query.js';
import { capitalize } from '../lib/format.js';
import { split } from '../lib/shell.js';
import { h } from '../lib/view.js';

const SUGGESTIONS_MAX = 200;
const WIDE_FIELDS = ['command', 'append', 'url', 'value'];
const SPELLING = {
  vcpus: 'vCPUs', cpu: 'CPU', vm: 'VM', ip: 'IP', ssh: 'SSH', id: 'ID', url: 'URL', dns: 'DNS', nat: 'NAT',
};

const labelOf = ({ name }) =>
  name.split('_').map((word, i) => SPELLING[word] ?? (i ? word : capitalize(word))).join(' ');

const usageOf = ({ flag, valueName, repeated }) => `${flag} ${valueName}${repeated ? ' …' : ''}`;

/** Returns undefined for an empty field. Repeated values are separated by spaces and quoted as in a shell. */
export function valueOf(field, typed) {
  if (field.isSwitch || field.isUpload) return typed || undefined;
  if (!typed?.trim()) return undefined;
  if (field.isFile) return field.repeated ? [typed] : typed;
  return field.repeated ? split(typed) : typed.trim();
}

/** Returns the names of existing objects to suggest for a field, or null. */
function suggestions({ name }) {
  const listed = (command, key) => cachedQuery(command, { fields: 'name' }).value?.[key].map(item => item.name);
  if (['node', 'to', 'fail', 'drain'].includes(name)) return nodes()?.map(node => node.name);
  if (['vm', 'like'].includes(name)) return [...new Set(vms()?.map(vm => vm.name))];
  if (name === 'tenant') return [...new Set(vms()?.map(vm => vm.tenant))];
  if (name === 'image') return listed('image list', 'images');
  return name === 'network' ? listed('network list', 'networks') : null;
}

/** `defaultValue` is the value that applies if the field is left empty. */
export function fieldView(field, typed, defaultValue, autofocus) {
  const id = `field-${field.name}`;
  const help = h('small', { id: `${id}-help` }, capitalize(field.help));
  const common = { id, autofocus, 'aria-describedby': `${id}-help` };
  if (field.isSwitch) {
    const onchange = ({ target }) => { typed[field.name] = target.checked; };
    return h('label.switch', { key: field.name },
      h('input', { ...common, type: 'checkbox', checked: Boolean(typed[field.name]), onchange }),
      h('span', h('div', labelOf(field)), help));
  }
  const props = {
    ...common,
    required: field.required,
    ...field.isUpload ? { type: 'file' } : { value: typed[field.name] ?? '' },
    oninput: ({ target }) => { typed[field.name] = field.isUpload ? target.files[0] : target.value; },
  };
  const isWide = field.isFile || field.isUpload || WIDE_FIELDS.includes(field.name);
  return h('div.field', { key: field.name, class: isWide && 'wide' },
    h('p', h('label', { for: id }, labelOf(field)), field.flag && h('code', usageOf(field))),
    control(field, props, defaultValue), help);
}

function control(field, props, defaultValue) {
  if (field.isUpload) return h('input', props);
  if (field.choices && !field.repeated) {
    return h('select', props, h('option', { value: '' }, defaultValue && `(${defaultValue})`),
      field.choices.map(choice => h('option', choice)));
  }
  const text = { ...props, autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false' };
  if (field.isFile) return h('textarea', { ...text, rows: 2, placeholder: 'Paste the contents of the file' });
  const names = field.choices ?? suggestions(field);
  return [
    h('input', { ...text, placeholder: defaultValue, list: names && `${props.id}-list` }),
    names && h('datalist', { id: `${props.id}-list` }, names.slice(0, SUGGESTIONS_MAX).map(name => h('option', name))),
  ];
}
