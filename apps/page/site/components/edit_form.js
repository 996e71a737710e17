// A form that edits an object. It starts with the object's current settings and sends only what the user has changed.
// The node refuses the command if somebody else has changed the object in the meantime (If-Match).
import { read } from '../data/api.js';
import { commandLine, commands } from '../data/commands.js';
import { h, redraw } from '../lib/view.js';
import { typedOf, valueOf } from './fields.js';
import { openForm } from './form.js';
import { notifyFailed } from './run.js';

/** `vm set` adds to these lists. The switch empties the list first. */
const MERGED_LISTS = {
  label: 'no_labels',
  port: 'no_ports',
  publish: 'no_published_ports',
  env: 'no_environment',
  require: 'no_requirements',
};
/** A change of one of these fields replaces all of them. */
const REPLACED_TOGETHER = { 'policy set': ['label', 'vm'] };
/** Switches that undo a setting, besides those above and no_NAME. */
const UNDO_SWITCHES = { ssh_key: 'no_ssh_keys', no_preempt: 'preempt' };
/** The values that remove a setting, by command, if they are not the default of a new object. */
const EMPTY_VALUES = {
  'vm set': { node: 'any', append: '' },
  'disk set': { iops: '0', bandwidth: '0' },
  'quota set': { vms: 'none', vcpus: 'none', memory: 'none', disk: 'none' },
  'network set': Object.fromEntries(
    ['dns', 'reserve', 'tenant', 'gateway', 'gateway6', 'range', 'floating'].map(name => [name, 'none'])),
};

const fieldsOf = command => commands.get(command)?.fields ?? [];
const fieldIn = (command, name) => fieldsOf(command).find(field => field.name === name);

const undoSwitchOf = (command, { name }) => [MERGED_LISTS[name], UNDO_SWITCHES[name], `no_${name}`]
  .find(undo => fieldIn(command, undo)?.isSwitch);

/** Returns the value that an emptied field stands for, or undefined if the setting then stays as it is. */
const emptyValueOf = (command, { name }) => EMPTY_VALUES[command]?.[name] ??
  fieldIn(command.replace(/set$/, 'create'), name)?.defaultValue.match(/^\S+$/)?.[0];

/** Returns the parameters that remove a setting. */
function cleared(command, field) {
  const undo = undoSwitchOf(command, field);
  if (undo) return { [undo]: true };
  const value = emptyValueOf(command, field);
  return value === undefined ? {} : { [field.name]: field.repeated ? [value] : value };
}

/** `quota set` merges its list of POOL=SIZE. */
function poolLimits(old = [], value = []) {
  const poolOf = limit => limit.split('=')[0];
  const removed = old.map(poolOf).filter(pool => !value.map(poolOf).includes(pool));
  return { pool: [...value, ...removed.map(pool => `${pool}=none`)] };
}

function changeOf(command, field, old, value) {
  if (JSON.stringify(old) === JSON.stringify(value)) return {};
  if (command === 'quota set' && field.name === 'pool') return poolLimits(old, value);
  if (value === undefined) return cleared(command, field);
  if (command !== 'vm set' || !(field.name in MERGED_LISTS)) return { [field.name]: value };
  if (old?.some(item => !value.includes(item))) return { [field.name]: value, ...cleared(command, field) };
  const added = value.filter(item => !old?.includes(item));
  return added.length ? { [field.name]: added } : {};
}

/** `options` are those of openForm(), with one target. `show` is the command that returns the object. */
export async function openEditForm(command, { show, without = [], ...options }) {
  const [target] = options.targets;
  const load = () => read(show, target).catch(failure => void notifyFailed(failure, commandLine(show, target)));
  let object = await load();
  if (!object) return;
  const storedText = field => typedOf(field, object.settings[field.name]);
  const changeIn = (field, typed) =>
    changeOf(command, field, valueOf(field, storedText(field)), valueOf(field, typed[field.name]));

  function changes(fields, typed) {
    const linked = fields.filter(field => REPLACED_TOGETHER[command]?.includes(field.name));
    const together = linked.some(field => (typed[field.name] ?? '') !== (storedText(field) ?? '')) ? linked : [];
    return Object.assign({}, ...fields.map(field => changeIn(field, typed)),
      ...together.filter(field => typed[field.name]?.trim())
        .map(field => ({ [field.name]: valueOf(field, typed[field.name]) })));
  }

  async function reload(fields, typed, onReloaded) {
    const unchanged = fields.filter(field => !Object.keys(changeIn(field, typed)).length);
    object = await load() ?? object;
    for (const field of unchanged) typed[field.name] = storedText(field);
    onReloaded();
    redraw();
  }

  const undoFlags = fieldsOf(command).flatMap(field => [undoSwitchOf(command, field), `no_${field.name}`]);
  openForm(command, {
    ...options,
    values: object.settings,
    without: [...without, ...undoFlags.filter(name => name !== 'no_preempt')],
    editor: {
      revision: () => object.revision,
      // Shows what an empty field means.
      placeholder: field => field.repeated || undoSwitchOf(command, field) ? ''
        : emptyValueOf(command, field) ?? storedText(field) ?? '',
      changes,
      conflictView: (fields, typed, onReloaded) => h('div.notice.warn', { role: 'alert' },
        h('h3', 'Somebody else has changed these settings in the meantime. Nothing was saved.'),
        h('p.help', 'Load their changes, check the form, and save again. Your own input is kept.',
          h('button.small', { type: 'button', onclick: () => reload(fields, typed, onReloaded) }, 'Load changes'))),
    },
  });
}
