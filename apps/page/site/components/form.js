// Builds the form for any command from the node's description of it. The form shows the equivalent command line as the
// user types, and keeps the input if the command fails.
import { commands } from '../data/commands.js';
import { outage } from '../data/connection.js';
import { capitalize } from '../lib/format.js';
import { quoted } from '../lib/shell.js';
import { h, redraw } from '../lib/view.js';
import { commandBox } from './command_box.js';
import { openDialog } from './dialog.js';
import { errorNotice } from './error_notice.js';
import { fieldView, valueOf } from './fields.js';
import { icon } from './icons.js';
import { hasContent, resultView } from './result.js';
import { commandLines, notifyDone, notifyFailed, sendAll } from './run.js';
import { toast } from './toasts.js';

const FIRST_MAX = 6;
/** These commands return as soon as their work has started. */
const BACKGROUND_COMMANDS = ['vm migrate', 'disk verify', 'node drain'];

/**
 * @typedef {object} Options
 * @property {string} [title]
 * @property {string} [text]       shown below the title; defaults to the command's summary
 * @property {string} [button]     the label of the submit button
 * @property {string} [dismiss]    the label of the cancel button
 * @property {object[]} [targets]  fixed parameters that get no field; the command is sent once for each entry
 * @property {object} [values]     the initial values of the fields
 * @property {object} [current]    the current settings, shown in empty fields instead of the defaults
 * @property {string[]} [first]    the fields to show first; the others are under "More"
 * @property {string[]} [without]  the fields to omit
 * @property {boolean} [danger]    styles the submit button as destructive
 * @property {string} [confirm]    text that the user must type before submitting
 * @property {(values: object) => any} [preview]  renders a preview of the command's effect
 * @property {(result: any, line: string, values: object) => void} [done]  replaces the default notification
 */

/** @param {string} name @param {Options} options */
export function openForm(name, options = {}) {
  const command = commands.get(name);
  const { targets = [{}], values = {}, without = [] } = options;
  const fields = command.fields.filter(field => !targets.some(target => field.name in target) &&
    !without.includes(field.name));
  const first = options.first?.flatMap(wanted => fields.filter(field => field.name === wanted)) ??
    fields.filter((field, i) => !field.isAdvanced && i < FIRST_MAX || field.name in values);
  const typed = Object.fromEntries(Object.entries(values).map(([member, value]) =>
    [member, Array.isArray(value) ? value.map(quoted).join(' ') : value]));
  const form = {
    ...options, command, targets, fields, first, typed, keys: new Map(), confirmed: '', showsAll: false, close: null,
  };
  form.close = openDialog(options.title ?? name, () => formView(form));
  if (command.reads && !fields.some(field => field.required) && !outage()) submit(form);
}

function valuesOf({ fields, typed }) {
  const entries = fields.map(field => [field.name, valueOf(field, typed[field.name])]);
  return Object.fromEntries(entries.filter(([, value]) => value !== undefined));
}

const requestsOf = form => form.targets.map(target => ({ ...target, ...valuesOf(form) }));

async function submit(form) {
  const { command } = form;
  const requests = requestsOf(form);
  const line = commandLines(command.name, requests);
  Object.assign(form, { busy: true, failure: null, result: null });
  try {
    const result = await sendAll(command.name, requests, form.keys);
    if (!form.done && (command.reads || hasContent(result))) {
      form.result = result;
      if (form.isClosed && !command.reads) toast(() => [resultView(result), commandBox(line)], { persistent: true });
    } else {
      form.close();
      if (form.done) form.done(result, line, requests[0]);
      else notifyDone(BACKGROUND_COMMANDS.includes(command.name) ? 'Started' : 'Done', line);
    }
  } catch (failure) {
    form.failure = failure;
    if (form.isClosed) notifyFailed(failure, line);
  }
  form.busy = false;
  redraw();
}

function formView(form) {
  const { command, first, typed, current } = form;
  const others = form.fields.filter(field => !first.includes(field));
  const focused = form.confirm ? null : first.find(field => !field.isSwitch);
  const defaultOf = field => current ? String(current[field.name] ?? '') : field.defaultValue;
  const view = field => fieldView(field, typed, defaultOf(field), field === focused);
  const isReady = !form.busy && !outage() && (!form.confirm || form.confirmed.trim() === form.confirm);
  const onsubmit = event => {
    event.preventDefault();
    if (isReady) submit(form);
  };
  const preview = !form.failure && form.preview?.(requestsOf(form)[0]);
  const reveal = element => element.scrollIntoView({ block: 'nearest' });
  return h('form', { onsubmit, mount: () => () => { form.isClosed = true; } },
    h('div.dialog-body', { tabindex: -1 },
      h('p.muted', form.text ?? `${capitalize(command.summary)}.`),
      first.length > 0 ? h('div.fields', first.map(view)) : preview,
      others.length > 0 && h('button.plain.small.more', {
        type: 'button',
        'aria-expanded': form.showsAll,
        onclick: () => { form.showsAll = !form.showsAll; },
      }, 'More', icon(form.showsAll ? 'up' : 'down')),
      form.showsAll && h('div.fields.others', others.map(view)),
      form.confirm && confirmation(form),
      first.length > 0 && preview,
      form.failure && h('div.outcome', { key: form.failure, mount: reveal }, errorNotice(form.failure)),
      form.result && h('div.outcome', { key: form.result, mount: reveal }, resultView(form.result))),
    h('footer',
      commandBox(commandLines(command.name, requestsOf(form))),
      h('div.buttons',
        outage() && h('small', `${outage().title}.`),
        h('button', { type: 'button', onclick: form.close },
          form.busy || form.result ? 'Close' : form.dismiss ?? 'Cancel'),
        h('button.primary', {
          class: form.danger && 'danger',
          disabled: !isReady && !form.busy,
          'aria-busy': form.busy,
          autofocus: !focused && !form.confirm,
        }, form.busy && icon('spinner'), form.button ?? 'Run'))));
}

const confirmation = form => h('div.field',
  h('label', { for: 'confirm' }, `Type ${form.confirm} to confirm`),
  h('input', {
    id: 'confirm',
    autofocus: true,
    autocomplete: 'off',
    value: form.confirmed,
    oninput: ({ target }) => { form.confirmed = target.value; },
  }));
