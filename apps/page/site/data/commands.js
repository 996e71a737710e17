// The node's commands, read from its OpenAPI document: the page has no list of flags of its own.
import { quoted, split } from '../lib/shell.js';

/** Members that only the API has. */
const NOT_OF_THE_COMMAND_LINE = ['fields', 'wait', 'dry_run'];
/** Flags that say how a command is carried out, and not what it does. */
const RARE = ['timeout', 'stale', 'limit', 'after'];
/** They stream, or are no commands. */
const WITHOUT_FORM = ['login', 'logout', 'vm console', 'event follow'];

/** By name: 'vm stop'. One with a file says which way that goes: 'vm copy (upload)'. */
export const commands = new Map();

export async function loadCommands() {
  if (commands.size) return;
  const { paths } = await (await fetch('/v1/openapi.json')).json();
  for (const [path, operations] of Object.entries(paths)) {
    const words = path.split('/').slice(2).join(' ');
    if (WITHOUT_FORM.includes(words)) continue;
    for (const [method, operation] of Object.entries(operations)) {
      const command = commandOf(words, method, operation);
      commands.set(command.name, command);
    }
  }
}

function commandOf(words, method, operation) {
  const { summary, 'x-usage': usage = '', 'x-file-argument': fileAt } = operation;
  const members = method === 'post' ? membersOfBody(operation)
    : operation.parameters.map(one => ({ ...one.schema, ...one }));
  const fields = members.filter(one => !NOT_OF_THE_COMMAND_LINE.includes(one.name)).map(one => fieldOf(one, usage));
  if (fileAt === undefined) return { name: words, words, summary, reads: method === 'get', fields };
  const file = method === 'put' ? 'upload' : 'download';
  if (file === 'upload') fields.unshift({ ...fieldOf({ name: 'file', required: true }, usage), isUpload: true });
  return { name: `${words} (${file})`, words, summary, reads: false, fields, file, fileAt };
}

function membersOfBody({ requestBody }) {
  const { properties, required = [] } = requestBody.content['application/json'].schema;
  return Object.entries(properties).map(([name, schema]) => ({ ...schema, name, required: required.includes(name) }));
}

/** A flag has the description of `help`, with its default in brackets. An argument has none. */
function fieldOf(member, usage) {
  const { name, type, items, enum: choices, required, description = '' } = member;
  const flag = description && (name.length === 1 ? `-${name}` : `--${name.replaceAll('_', '-')}`);
  return {
    name,
    flag,
    word: flag && (usage.match(`\\[${flag} ([^\\]]+)`)?.[1] ?? ''),  // what stands for its value: HOST:GUEST
    help: description.replace(/ \[[^\]]*\]/, '').replace(/^the text of a local /, 'the text of a '),
    standard: description.match(/ \[([^\]]*)\]/)?.[1] ?? '',
    choices: choices ?? items?.enum,
    required,
    repeated: type === 'array',
    isSwitch: type === 'boolean',
    isFile: description.startsWith('the text of a '),
    isRare: RARE.includes(name),
  };
}

/** What does the same in a shell. */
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
  if (command.file) args.splice(command.fileAt, 0, 'FILE');
  const looksLikeFlag = args.some(arg => /^'?-/.test(arg));
  const words = looksLikeFlag ? [args[0], ...flags, '--', ...args.slice(1)] : [...args, ...flags];
  return ['blixard', command.words, ...words].join(' ');
}

/** The other way round. Null unless `line` is a command with nothing that the node does not know. */
export function parseCommand(line) {
  const words = split(line.replace(/^(sudo )?blixard /, ''));
  const command = commands.get(words.splice(0, 2).join(' '));
  if (!command) return null;
  const args = command.fields.filter(field => !field.flag);
  const values = {};
  const rest = words.includes('--') ? words.splice(words.indexOf('--')).slice(1) : [];
  while (words.length || rest.length) {
    const flag = words[0]?.startsWith('-') && words.shift();
    const field = flag ? command.fields.find(one => one.flag === flag) : args[0]?.repeated ? args[0] : args.shift();
    if (!field || field.isFile) return null;
    const value = field.isSwitch || (words.shift() ?? rest.shift() ?? '');
    values[field.name] = field.repeated ? [...values[field.name] ?? [], value] : value;
  }
  return { command, values };
}
