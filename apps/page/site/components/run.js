// Sends commands and reports their results as notifications.
import { change, download, newIdempotencyKey, read, upload } from '../data/api.js';
import { fullName, withNodeNames } from '../data/cluster.js';
import { commandLine, commands, startsTask } from '../data/commands.js';
import { onCommandSent } from '../data/connection.js';
import { capitalize, number, plural } from '../lib/format.js';
import { navigate, vmLink } from '../lib/route.js';
import { h } from '../lib/view.js';
import { commandBox } from './command_box.js';
import { errorNotice } from './error_notice.js';
import { failureOf, follow } from './follower.js';
import { remarksView } from './message.js';
import { toast } from './toasts.js';
import { badge } from './widgets.js';

/**
 * A command that begins a task, such as a migration, gives it its own log index as the id. Returns that task if it is
 * still running, and then reports its end in a notification. Throws if it has already failed or been cancelled.
 */
async function taskBegunBy(name, values, { log_index: id }) {
  const task = await read('task show', { id }).catch(() => null);
  if (['failed', 'cancelled'].includes(task?.state)) throw failureOf(task);
  if (task?.state !== 'running') return null;
  const [what, line] = [capitalize(withNodeNames(task.what)), commandLine(name, values)];
  follow(id, () => {}).then(
    () => notify('idle', 'check', `${what}: finished`, line),
    failure => failure.isCancelled ? notify('idle', 'stopped', `${what}: cancelled`, line)
      : notifyFailed(failure, line, `${what}: failed`));
  return task;
}

/** `keys` stores the idempotency key of each request that was applied, or may have been. */
async function send(name, values, keys, { revision = null, onTask = _ => {} }) {
  const { reads, file, words, isLogEntry } = commands.get(name);
  if (reads) return read(name, values);
  if (file === 'download') return download(words, values).finally(onCommandSent);
  const request = JSON.stringify(values);
  if (!keys.has(request)) keys.set(request, newIdempotencyKey());
  try {
    const isFollowed = startsTask(name, values);
    const result = await (file ? upload(words, values)
      : change(name, isFollowed ? { ...values, no_wait: true } : values, { key: keys.get(request), revision }));
    if (result.dry_run) return result;
    notifyRemarks(result);
    if (!isFollowed || !result.task) {
      return { ...result, runningTask: isLogEntry ? await taskBegunBy(name, values, result) : null };
    }
    onCommandSent();
    await follow(result.task, onTask);
    return { task: result.task };
  } catch (failure) {
    if (!failure.mayHaveHappened) keys.delete(request);
    notifyRemarks(failure);
    throw failure;
  } finally {
    onCommandSent();
  }
}

/** Returns one failure for the VMs of all requests, each of which is for one tenant. */
function combinedFailure(requests, failures) {
  const vms = requests.flatMap(({ name: names, tenant }, i) => names.map(name => {
    const each = failures[i]?.result?.vms;
    return { name: fullName({ tenant, name }), error: each ? each.find(vm => vm.name === name)?.error : failures[i] };
  }));
  return {
    ...failures.find(Boolean),
    message: `${number(vms.filter(vm => vm.error).length)} of ${number(vms.length)} failed`,
    hint: '',
    mayHaveHappened: failures.some(failure => failure?.mayHaveHappened),
    result: { vms },
  };
}

/**
 * Sends the command once for each of `requests`, even if some fail. Throws what has failed, or returns the last
 * result. A retry with the same `keys` does not apply any request twice. `options.onTask` gets the progress of a task.
 */
export async function sendAll(name, requests, keys = new Map(), options = {}) {
  let result;
  const failures = [];
  for (const [i, values] of requests.entries()) {
    result = await send(name, values, keys, options).catch(failure => void (failures[i] = failure));
  }
  if (failures.length) throw requests.length > 1 ? combinedFailure(requests, failures) : failures[0];
  keys.clear();
  return result;
}

export const commandLines = (name, requests) => requests.map(values => commandLine(name, values)).join('\n');

const notify = (tone, iconName, text, line, next = null) => toast(close => [
  h('p', badge(tone, iconName, h('b', text)),
    next && h('button.small', { onclick: () => [close(), next.run()] }, next.title)),
  commandBox(line)]);

/** @param {{title: string, run: () => void}} [next] a follow-up action, shown as a button in the notification */
export const notifyDone = (text, line, next) => notify('good', 'check', text, line, next);

/** For work that the cluster has accepted, and that can still fail. */
export const notifyStarted = (text, line, next = null) => notify('busy', 'clock', text, line, next);

export const notifyFailed = (failure, line, title = '') =>
  toast(() => [title && h('p', h('b', title)), errorNotice(failure), commandBox(line)], { persistent: true });

/** Shows the warnings and notes of a result or a failure, if it has any. */
export const notifyRemarks = ({ remarks }) => remarks && toast(() => [
  remarks.warnings.length > 0 &&
    h('p', badge('warn', 'warning', h('b', plural(remarks.warnings.length, 'warning')))),
  remarksView({ remarks }),
], { persistent: remarks.warnings.length > 0 });

export function notifyCreated(result, line) {
  notifyDone(result.vms ? `${result.vms.length} VMs: created` : `${fullName(result)}: created`, line);
  if (!result.vms) navigate(vmLink(result));
}

export const notifyImageAdded = ({ name }, line) => notifyDone(`Image ${name}: added`, line);
