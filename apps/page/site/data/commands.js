// Loads the commands and their flags from the node's OpenAPI document, so the web UI needs no list of its own. Also
// converts between request parameters and command lines.
import { quoted, split } from '../lib/shell.js';
import { apiFetch } from './api.js';
import { withLabels } from './terms.js';

/** Routes that are streams or are not commands. */
const WITHOUT_FORM = ['login', 'logout', 'sign-in', 'vm console', 'event follow'];

/** The commands by name, such as 'vm stop'. A file transfer has its direction in the name: 'vm copy (upload)'. */
export const commands = new Map();

/** The vendors' images that `image add` downloads by name. */
export const knownImages = [];

export async function loadCommands() {
  if (commands.size) return;
  const { paths, 'x-known-images': images = [] } = await (await apiFetch('/v1/openapi.json')).json();
  knownImages.splice(0, Infinity, ...images);
  for (const [path, operations] of Object.entries(paths)) {
    const words = path.split('/').slice(2).join(' ');
    if (WITHOUT_FORM.includes(words)) continue;
    for (const [method, operation] of Object.entries(operations)) {
      if (operation['x-command'] !== words) continue;  // an alias gets no form
      const command = commandOf(words, method, operation);
      commands.set(command.name, command);
    }
  }
}

function commandOf(words, method, operation) {
  const { summary, 'x-file-argument': fileAt } = operation;
  const members = method === 'post' ? membersOfBody(operation)
    : operation.parameters.map(one => ({ ...one.schema, ...one }));
  const fields = members.filter(one => !one['x-api-only']).map(one => fieldOf(one));
  for (const field of fields) field.help = withLabels(field.help, fields);
  const { 'x-consequence': consequence, 'x-task': task, 'x-role': needs } = operation;
  const hasDryRun = members.some(one => one['x-api-only'] && one.name === 'dry_run');
  if (fileAt === undefined) {
    const isLogEntry = operation.parameters.some(one => one.$ref?.endsWith('/IfMatch'));
    const reads = method === 'get';
    return { name: words, words, summary, reads, fields, consequence, task, hasDryRun, isLogEntry, needs };
  }
  const file = method === 'put' ? 'upload' : 'download';
  if (file === 'upload') fields.unshift({ ...fieldOf({ name: 'file', required: true }), isUpload: true });
  return { name: `${words} (${file})`, words, summary, reads: false, fields, file, fileAt, needs };
}

function membersOfBody({ requestBody }) {
  const { properties, required = [] } = requestBody.content['application/json'].schema;
  return Object.entries(properties).map(([name, schema]) => ({ ...schema, name, required: required.includes(name) }));
}

/** Builds a form field. An argument has no flag. */
function fieldOf(member) {
  const { name, type, items, enum: choices, required } = member;
  const { 'x-flag': flag = '', 'x-help': help = '', 'x-effect': effect = '', 'x-group': group = '' } = member;
  const isFile = member['x-text-of-file'] === true;
  // A file is pasted or chosen here, so what its help says about paths and standard input does not apply.
  const text = isFile ? `the text of a ${help.replace(/^local |; `-` reads.*/g, '')}` : help;
  return {
    name,
    flag,
    valueName: member['x-value'] ?? '',  // for example, HOST:GUEST
    help: text.replace(/; see `[^`]*`/, '') + (effect && ` (${effect})`),
    group,
    defaultValue: member['x-default'] ?? '',
    choices: choices ?? items?.enum,
    edit: member['x-edit'] ?? {},  // see components/edit_form.js
    required,
    repeated: type === 'array',
    isSwitch: type === 'boolean',
    isFile,
    isAdvanced: group === 'Advanced',
  };
}

function appliesTo(values, declared) {
  const hasAny = names => names.some(one => values[one]);
  return (!declared.only_with || hasAny(declared.only_with)) && !hasAny(declared.not_with ?? []);
}

/** Returns true if the command may answer with a task that has steps, which is then followed instead of waited for. */
export function startsTask(name, values) {
  const { task } = commands.get(name);
  if (!task || values.dry_run) return false;
  return appliesTo(values, task) || (Boolean(task.or_without) && appliesTo(values, { not_with: task.or_without }));
}

/** Returns what the command declares that it stops or destroys, or null if it is harmless with these parameters. */
export function declaredHarm(name, values = {}) {
  const declared = commands.get(name)?.consequence;
  return declared?.sentence && appliesTo(values, declared) ? declared : null;
}

export const destroys = (name, values = {}) => declaredHarm(name, values)?.kind === 'destroys';

/** Returns the shell command that is equivalent to a request. */
export function commandLine(name, values) {
  const args = [];
  const flags = [];
  const command = commands.get(name);
  for (const field of command.fields.filter(one => !one.isUpload)) {
    for (const value of [values[field.name] ?? []].flat()) {
      if (!field.flag) args.push(quoted(String(value)));
      else if (field.isSwitch) flags.push(field.flag);
      else flags.push(field.flag, field.isFile ? 'FILE' : quoted(String(value)));
    }
  }
  if (values.wait && !flags.includes('--wait')) flags.push('--wait');
  if (command.file) args.splice(command.fileAt, 0, 'FILE');
  const looksLikeFlag = args.some(arg => /^'?-/.test(arg));
  const words = looksLikeFlag ? [args[0], ...flags, '--', ...args.slice(1)] : [...args, ...flags];
  return ['blixard', command.words, ...words].join(' ');
}

/** The inverse of commandLine(). Returns null if `line` has an unknown command or flag. */
export function parseCommand(line) {
  const words = split(line.replace(/^(sudo )?blixard /, ''));
  const command = commands.get(words.splice(0, commands.has(words[0]) ? 1 : 2).join(' '));
  if (!command) return null;
  const args = command.fields.filter(field => !field.flag);
  const values = {};
  const rest = words.includes('--') ? words.splice(words.indexOf('--')).slice(1) : [];
  while (words.length || rest.length) {
    const flag = words[0]?.startsWith('-') && words.shift();
    const field = flag ? command.fields.find(one => one.flag === flag)
      : args[0]?.repeated ? args[0] : args.shift();
    if (!field || field.isFile) return null;
    const value = field.isSwitch || (words.shift() ?? rest.shift() ?? '');
    values[field.name] = field.repeated ? [...values[field.name] ?? [], value] : value;
  }
  return { command, values };
}

export const IMPORT_COMMAND = 'vm import (upload)';
