// Sends commands and reports their results as notifications.
import { change, download, newIdempotencyKey, read, upload } from '../data/api.js';
import { fullName } from '../data/cluster.js';
import { commandLine, commands, startsTask } from '../data/commands.js';
import { onCommandSent } from '../data/connection.js';
import { plural } from '../lib/format.js';
import { navigate, vmLink } from '../lib/route.js';
import { h } from '../lib/view.js';
import { commandBox } from './command_box.js';
import { errorNotice } from './error_notice.js';
import { follow } from './follower.js';
import { messageView } from './message.js';
import { toast } from './toasts.js';
import { badge } from './widgets.js';

/** `keys` stores the idempotency key of each request that was applied, or may have been. */
async function send(name, values, keys, { revision = null, onTask = _ => {} }) {
  const { reads, file, words } = commands.get(name);
  if (reads) return read(name, values);
  if (file) return (file === 'upload' ? upload : download)(words, values).finally(onCommandSent);
  const request = JSON.stringify(values);
  if (!keys.has(request)) keys.set(request, newIdempotencyKey());
  try {
    const isFollowed = startsTask(name, values);
    const result = await change(name, isFollowed ? { ...values, no_wait: true } : values,
      { key: keys.get(request), revision, onWarnings: notifyWarnings });
    if (!isFollowed || !result.task) return result;
    onCommandSent();
    await follow(result.task, onTask);
    return { task: result.task };
  } catch (failure) {
    if (!failure.mayHaveHappened) keys.delete(request);
    throw failure;
  } finally {
    onCommandSent();
  }
}

/**
 * Sends the command once for each of `requests`, even if some fail. Throws the first failure, or returns the last
 * result. A retry with the same `keys` does not apply any request twice. `options.onTask` gets the progress of a task.
 */
export async function sendAll(name, requests, keys = new Map(), options = {}) {
  let result;
  let first;
  for (const values of requests) {
    result = await send(name, values, keys, options).catch(failure => void (first ??= failure));
  }
  if (first) throw first;
  keys.clear();
  return result;
}

export const commandLines = (name, requests) => requests.map(values => commandLine(name, values)).join('\n');

/** @param {{title: string, run: () => void}} [next] a follow-up action, shown as a button in the notification */
export const notifyDone = (text, line, next) => toast(close => [
  h('p', badge('good', 'check', h('b', text)),
    next && h('button.small', { onclick: () => [close(), next.run()] }, next.title)),
  commandBox(line)]);

export const notifyFailed = (failure, line) =>
  toast(() => [errorNotice(failure), commandBox(line)], { persistent: true });

export const notifyWarnings = (warnings, notes) => toast(() => [
  warnings.length > 0 && h('p', badge('warn', 'warning', h('b', plural(warnings.length, 'warning')))),
  h('div.notice', [...warnings, ...notes].map(text => h('p', messageView(text)))),
], { persistent: warnings.length > 0 });

export function notifyCreated(result, line) {
  notifyDone(result.vms ? `${result.vms.length} VMs: created` : `${fullName(result)}: created`, line);
  if (!result.vms) navigate(vmLink(result));
}

export const notifyImageAdded = ({ name }, line) => notifyDone(`Image ${name}: added`, line);
