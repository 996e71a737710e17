// The form of any command, made from the node's description of it. The command line grows along with what is typed, and
// a refusal leaves all of it in place.
import { commands } from '../data/commands.js';
import { trouble } from '../data/connection.js';
import { capital } from '../lib/format.js';
import { quoted } from '../lib/shell.js';
import { h, redraw } from '../lib/view.js';
import { commandBox } from './command_box.js';
import { openDialog } from './dialog.js';
import { refusal } from './error_notice.js';
import { fieldView, valueOf } from './fields.js';
import { icon } from './icons.js';
import { hasContent, resultView } from './result.js';
import { linesOf, sayDone, sayFailed, sendAll } from './run.js';
import { toast } from './toasts.js';

const FIRST_MAX = 6;
/** These are answered when their work begins. */
const GO_ON = ['vm move', 'disk verify', 'node drain'];

/**
 * @typedef {object} Options
 * @property {string} [title]
 * @property {string} [text]       below the title; otherwise the command's summary
 * @property {string} [button]
 * @property {string} [dismiss]    the other button
 * @property {object[]} [targets]  members that the form does not ask for; the command is sent once for each
 * @property {object} [values]     filled in
 * @property {object} [current]    what holds now: shown in empty fields, in the place of the defaults
 * @property {string[]} [first]    these fields come first; the others are under "More"
 * @property {string[]} [without]  these are left out
 * @property {boolean} [danger]
 * @property {string} [confirm]    has to be typed
 * @property {(values: object) => any} [preview]  what would happen
 * @property {(result: any, line: string, values: object) => void} [done]  in the place of the usual news
 */

/** @param {string} name @param {Options} options */
export function openForm(name, options = {}) {
  const command = commands.get(name);
  const { targets = [{}], values = {}, without = [] } = options;
  const fields = command.fields.filter(field => !targets.some(target => field.name in target) &&
    !without.includes(field.name));
  const first = options.first?.flatMap(wanted => fields.filter(field => field.name === wanted)) ??
    fields.filter((field, i) => !field.isRare && i < FIRST_MAX || field.name in values);
  const typed = Object.fromEntries(Object.entries(values).map(([member, value]) =>
    [member, Array.isArray(value) ? value.map(quoted).join(' ') : value]));
  const form = {
    ...options, command, targets, fields, first, typed, keys: new Map(), confirmed: '', showsAll: false, close: null,
  };
  form.close = openDialog(options.title ?? name, () => formView(form));
  if (command.reads && !fields.some(field => field.required) && !trouble()) submit(form);
}

function valuesOf({ fields, typed }) {
  const entries = fields.map(field => [field.name, valueOf(field, typed[field.name])]);
  return Object.fromEntries(entries.filter(([, value]) => value !== undefined));
}

const requestsOf = form => form.targets.map(target => ({ ...target, ...valuesOf(form) }));

async function submit(form) {
  const { command } = form;
  const requests = requestsOf(form);
  const line = linesOf(command.name, requests);
  Object.assign(form, { busy: true, failure: null, result: null });
  try {
    const result = await sendAll(command.name, requests, form.keys);
    if (!form.done && (command.reads || hasContent(result))) {
      form.result = result;
      if (form.isClosed && !command.reads) toast(() => [resultView(result), commandBox(line)], { stays: true });
    } else {
      form.close();
      if (form.done) form.done(result, line, requests[0]);
      else sayDone(GO_ON.includes(command.name) ? 'Begun' : 'Done', line);
    }
  } catch (failure) {
    form.failure = failure;
    if (form.isClosed) sayFailed(failure, line);
  }
  form.busy = false;
  redraw();
}

function formView(form) {
  const { command, first, typed, current } = form;
  const others = form.fields.filter(field => !first.includes(field));
  const focused = form.confirm ? null : first.find(field => !field.isSwitch);
  const standard = field => current ? String(current[field.name] ?? '') : field.standard;
  const view = field => fieldView(field, typed, standard(field), field === focused);
  const isReady = !form.busy && !trouble() && (!form.confirm || form.confirmed.trim() === form.confirm);
  const onsubmit = event => {
    event.preventDefault();
    if (isReady) submit(form);
  };
  const preview = !form.failure && form.preview?.(requestsOf(form)[0]);
  const reveal = element => element.scrollIntoView({ block: 'nearest' });
  return h('form', { onsubmit, mount: () => () => { form.isClosed = true; } },
    h('div.scrolls', { tabindex: -1 },
      h('p.quiet', form.text ?? `${capital(command.summary)}.`),
      first.length > 0 ? h('div.fields', first.map(view)) : preview,
      others.length > 0 && h('button.plain.small.more', {
        type: 'button',
        'aria-expanded': form.showsAll,
        onclick: () => { form.showsAll = !form.showsAll; },
      }, 'More', icon(form.showsAll ? 'up' : 'down')),
      form.showsAll && h('div.fields.others', others.map(view)),
      form.confirm && confirmation(form),
      first.length > 0 && preview,
      form.failure && h('div.outcome', { key: form.failure, mount: reveal }, refusal(form.failure)),
      form.result && h('div.outcome', { key: form.result, mount: reveal }, resultView(form.result))),
    h('footer',
      commandBox(linesOf(command.name, requestsOf(form))),
      h('div.buttons',
        trouble() && h('small', `${trouble().title}.`),
        h('button', { type: 'button', onclick: form.close },
          form.busy || form.result ? 'Close' : form.dismiss ?? 'Cancel'),
        h('button.primary', {
          class: form.danger && 'danger',
          disabled: !isReady && !form.busy,
          'aria-busy': form.busy,
          autofocus: !focused && !form.confirm,
        }, form.busy && icon('turns'), form.button ?? 'Run'))));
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
