// Carries out commands, and says what came of them.
import { change, download, newKey, read, upload } from '../data/api.js';
import { commandLine, commands } from '../data/commands.js';
import { changed } from '../data/connection.js';
import { h } from '../lib/view.js';
import { commandBox } from './command_box.js';
import { refusal } from './error_notice.js';
import { toast } from './toasts.js';
import { mark } from './widgets.js';

/** `keys` keeps the idempotency key of a change that was done, or may have been. */
async function send(name, values, keys) {
  const { reads, file, words } = commands.get(name);
  if (reads) return read(name, values);
  if (file) return (file === 'upload' ? upload : download)(words, values).finally(changed);
  const request = JSON.stringify(values);
  if (!keys.has(request)) keys.set(request, newKey());
  try {
    return await change(name, values, keys.get(request));
  } catch (failure) {
    if (!failure.mayHaveHappened) keys.delete(request);
    throw failure;
  } finally {
    changed();
  }
}

/**
 * One request for each of `requests`. All are tried; the first failure is thrown. Returns the last result.
 * Another try with the same `keys` does nothing twice.
 */
export async function sendAll(name, requests, keys = new Map()) {
  let result;
  let first;
  for (const values of requests) result = await send(name, values, keys).catch(failure => void (first ??= failure));
  if (first) throw first;
  keys.clear();
  return result;
}

export const linesOf = (name, requests) => requests.map(values => commandLine(name, values)).join('\n');

/** @param {{title: string, run: () => void}} [next] a button beside the news */
export const sayDone = (text, line, next) => toast(close => [
  h('p', mark('good', 'fine', h('b', text)),
    next && h('button.small', { onclick: () => [close(), next.run()] }, next.title)),
  commandBox(line)]);

export const sayFailed = (failure, line) => toast(() => [refusal(failure), commandBox(line)], { stays: true });

/** Without a form: for what is harmless, and has nothing to choose. */
export function runNow(name, requests, doneText) {
  const line = linesOf(name, requests);
  sendAll(name, requests).then(() => sayDone(doneText, line), failure => sayFailed(failure, line));
}
