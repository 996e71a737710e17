// The form that edits any object. It starts with the object's settings, and sends only what the user has changed. The
// node declares how a setting is reset, and which ones depend on each other (`field.edit`, from `x-edit`).
//
// The node refuses the command if somebody else has changed the object in the meantime (If-Match). The form then merges
// their changes into its fields, lists by item, and shows them before the user saves again.
import { Failure, NAME_REUSED, read } from '../data/api.js';
import { commandLine, commands } from '../data/commands.js';
import { h } from '../lib/view.js';
import { errorNotice } from './error_notice.js';
import { MASK, labelOf, typedOf, valueOf } from './fields.js';
import { openForm } from './form.js';
import { notifyFailed } from './run.js';

const isSame = (a, b) => JSON.stringify(a) === JSON.stringify(b);
const isMasked = value => String(value).includes(MASK);

/** Returns what identifies an item of a list: the K of K=V, K!=V and !K, or the host's side of two ports. */
const keyOf = ({ valueName }, item) => valueName.includes('=') ? item.replace(/^!|!?=.*/gs, '')
  : valueName.endsWith(':GUEST') ? item.replace(/:\d+|\/tcp$/g, '') : item;

const withKeys = (field, items, keys) => (items ?? []).filter(item => keys.includes(keyOf(field, item)));

function changedKeys(field, before, after) {
  const keys = new Set([...before ?? [], ...after ?? []].map(item => keyOf(field, item)));
  return [...keys].filter(key => !isSame(withKeys(field, before, [key]), withKeys(field, after, [key])));
}

/** Returns the value of each field for an object. Masks stand for its secrets. */
function valuesIn(fields, { settings, secret_settings: secrets = {} }) {
  const masked = keys => keys && (keys.length ? keys.map(key => `${key}=${MASK}`) : MASK);
  return Object.fromEntries(fields.map(field =>
    [field.name, valueOf(field, typedOf(field, masked(secrets[field.name]) ?? settings[field.name]))]));
}

/** Returns the parameters that take a field from `old` to `value`, or undefined if it cannot be emptied by itself. */
function changeOf(field, old, value) {
  const { remove, reset } = field.edit;
  if (!remove) return value === undefined ? reset : { [field.name]: value };
  const keys = changedKeys(field, old, value);
  const removed = keys.filter(key => !withKeys(field, value, [key]).length);
  const out = { [field.name]: withKeys(field, value, keys) };
  (out[remove.parameter] ??= []).push(...removed.map(key => key + (remove.suffix ?? '')));
  return Object.fromEntries(Object.entries(out).filter(([, items]) => items.length));
}

/** Returns the parameters to send, and the first field whose input cannot be saved, with the reason. */
function planOf(fields, stored, typed) {
  const valueIn = field => valueOf(field, typed[field.name]);
  const changed = fields.filter(field => !isSame(stored[field.name], valueIn(field)));
  const linked = fields.filter(field => valueIn(field) && changed.some(one => one.edit.with?.includes(field.name)));
  const changeIn = field => changeOf(field, stored[field.name], valueIn(field));
  const values = Object.assign({}, ...[...changed, ...linked].map(changeIn));
  const replaced = fields.filter(({ name }) => name in values).flatMap(({ edit }) => [edit.with, edit.excludes]).flat();
  const isReplaced = ({ name, edit }) => !edit.required && replaced.includes(name);
  const hidden = fields.find(field => isMasked(values[field.name]));
  const emptied = changed.find(field => !changeIn(field) && !isReplaced(field));
  const cause = hidden && changed.find(one => one.edit.with?.includes(hidden.name));
  const reason = emptied?.isSwitch ? 'Tick this, or fill in what replaces it.' : emptied ? 'This cannot be left empty.'
    : cause ? `Enter this again${hidden.edit.reset ? ', or empty it' : ''}, because “${labelOf(cause)}” changes.`
      : 'Enter the whole value in place of the dots.';
  return { values, refused: emptied ?? hidden, reason };
}

/** Applies the user's change from `base` to `mine` to the other person's value. The user's wins where both differ. */
function merged(field, base, mine, theirs) {
  if (isSame(base, mine)) return theirs;
  if (!field.repeated || field.isFile || isSame(base, theirs)) return mine;
  const keys = changedKeys(field, base, mine);
  return [...(theirs ?? []).filter(item => !keys.includes(keyOf(field, item))), ...withKeys(field, mine, keys)];
}

/** Describes how the other person has changed a field. `kept` is its value after the merge. */
function differenceOf(field, base, theirs, kept) {
  const text = value => field.isSwitch ? value ? 'on' : 'off' : typedOf(field, value) || placeholderOf(field);
  const line = ([before, after, now]) => h('p',
    !before ? `added ${after}` : !after ? `removed ${before}` : `from ${before} to ${after}`,
    after !== now && h('b', '; your input replaces this'));
  const keys = field.repeated && !field.isFile ? changedKeys(field, base, theirs) : [];
  const parts = keys.map(key => [base, theirs, kept].map(items => typedOf(field, withKeys(field, items, [key]))));
  if (!parts.length) parts.push([base, theirs, kept].map(text));
  return h('div', h('dt', labelOf(field)), h('dd', parts.map(line)));
}

/** Shows what an empty field means. */
const placeholderOf = ({ name, edit }) => edit.reset?.[name] ?? '';

/**
 * `options` are those of openForm(), with at most one target. `show` is the command that returns the object, and `pick`
 * finds its `settings`, `secret_settings` and `revision` in the result.
 */
export async function openEditForm(command, { show, pick = result => result, without = [], ...options }) {
  const declared = commands.get(command).fields;
  const target = Object.fromEntries(Object.entries(options.targets?.[0] ?? {})
    .filter(([name]) => commands.get(show).fields.some(field => field.name === name)));
  const load = () => read(show, target).then(pick)
    .catch(failure => void notifyFailed(failure, commandLine(show, target)));
  let object = await load();
  if (!object) return;
  let stored = valuesIn(declared, object);
  let differences = [];
  let typedSecrets = [];
  let isAnother = false;  // another object has this name now

  async function merge(fields, typed) {
    const reloaded = await load() ?? object;
    isAnother = reloaded.id !== object.id;
    if (isAnother) return;  // the old revision stays, so that nothing can be saved
    object = reloaded;
    const [base, theirs] = [stored, stored = valuesIn(declared, object)];
    const mine = Object.fromEntries(fields.map(field => [field.name, valueOf(field, typed[field.name])]));
    const changed = fields.filter(({ name }) => !isSame(base[name], theirs[name]));
    for (const field of changed) {
      typed[field.name] = typedOf(field, merged(field, base[field.name], mine[field.name], theirs[field.name]));
    }
    for (const field of fields.filter(({ name }) => !isSame(base[name], mine[name]))) onInput(field, typed);
    differences = changed.map(field =>
      differenceOf(field, base[field.name], theirs[field.name], valueOf(field, typed[field.name])));
    typedSecrets = fields.filter(({ name }) => isMasked(theirs[name]) && !isSame(base[name], mine[name])).map(labelOf);
  }

  const undoing = declared.flatMap(({ name, edit }) =>
    [...Object.keys(edit.reset ?? {}), edit.remove?.parameter].filter(other => other !== name));
  openForm(command, {
    ...options,
    values: Object.fromEntries(Object.entries(stored).filter(([, value]) => value !== undefined)),
    without: [...without, ...undoing, 'timeout'],
    editor: {
      revision: () => object.revision,
      viewOf: (field, typed) => ({
        placeholder: placeholderOf(field),
        isOptional: Boolean(field.edit.reset) || stored[field.name] === undefined,
        oninput: () => onInput(field, typed),
      }),
      changes: (fields, typed) => planOf(fields, stored, typed).values,
      refusal(fields, typed) {
        const { refused, reason } = planOf(fields, stored, typed);
        const error = { code: 'invalid_argument', message: reason };
        return refused && Object.assign(new Failure({ op: 'fail', error }), { field: refused.name });
      },
      changed: (fields, typed) => fields.filter(one => !isSame(stored[one.name], valueOf(one, typed[one.name]))),
      merge,
      conflictView: () => isAnother ? errorNotice({ message: NAME_REUSED }) : h('div.notice.warn', { role: 'alert' },
        h('h3', 'Somebody else has changed these settings in the meantime. Nothing was saved.'),
        differences.length > 0 && h('dl.reasons', differences),
        typedSecrets.map(label => h('p', `They may have changed a secret in “${label}”, which your input replaces.`)),
        h('p', differences.length ? 'The form now has their changes and yours. Check it, and save again.'
          : 'Their change does not show in this form. Your input is kept; save again.')),
    },
  });
}

/** Empties the fields that exclude the one that the user has filled in. */
function onInput(field, typed) {
  if (valueOf(field, typed[field.name])) for (const name of field.edit.excludes ?? []) typed[name] = undefined;
}
