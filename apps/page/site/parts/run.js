// Carries out commands, and says what came of them.
import { change, newKey, read } from '../data/api.js';
import { commandLine, commands } from '../data/commands.js';
import { changed } from '../data/live.js';
import { h } from '../lib/view.js';
import { mark } from './marks.js';
import { commandBox } from './prose.js';
import { refusal } from './refusal.js';
import { toast } from './toasts.js';

/** The last change whose outcome is not known. Sent again, it gets the same key, and so is done only once. */
let uncertain = { line: '', key: '' };

async function send(name, values) {
  if (commands.get(name).reads) return read(name, values);
  const line = JSON.stringify([name, values]);
  const key = uncertain.line === line ? uncertain.key : newKey();
  uncertain = { line: '', key: '' };
  try {
    return await change(name, values, key);
  } catch (failure) {
    if (failure.mayHaveHappened) uncertain = { line, key };
    throw failure;
  } finally {
    changed();
  }
}

/** One request for each of `requests`. All are tried; the first failure is thrown. Returns the last result. */
export async function sendAll(name, requests) {
  let result;
  let first;
  for (const values of requests) result = await send(name, values).catch(failure => void (first ??= failure));
  if (first) throw first;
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
