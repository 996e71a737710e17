// Requests to the node that has served the page. A command is named as on the command line: 'vm list'.

const PATIENCE_MS = 15000;

export class Failure extends Error {
  /** An answer whose `op` is not "ok". */
  constructor({ op, error, result = null }) {
    super(error.message);
    this.code = error.code;
    this.hint = error.hint;
    this.result = result;
    this.mayHaveHappened = op === 'info';
  }
}

export function address(command, values = {}) {
  const query = new URLSearchParams(Object.entries(values).flatMap(([name, value]) =>
    [value].flat().filter(one => one != null).map(one => [name, one])));
  return `/v1/${command.replaceAll(' ', '/')}${String(query) && `?${query}`}`;
}

async function request(url, options, lost) {
  const answer = await fetch(url, options).then(response => response.json()).catch(() => lost);
  if (answer.op !== 'ok') throw new Failure(answer);
  return answer.result;
}

export function read(command, values = {}) {
  const patience = new AbortController();
  const timer = setTimeout(() => patience.abort(), PATIENCE_MS + 1000 * (parseInt(values.timeout) || 0));
  const lost = { op: 'fail', error: { code: 'unavailable', message: 'This host does not answer' } };
  return request(address(command, values), { signal: patience.signal }, lost).finally(() => clearTimeout(timer));
}

/** Takes as long as the command does. Sent again with the same `key`, it is not carried out again. */
export const change = (command, values, key = '') => request(address(command), {
  method: 'POST',
  headers: { 'Content-Type': 'application/json', ...key && { 'Idempotency-Key': key } },
  body: JSON.stringify(values),
}, { op: 'info', error: { code: 'connection_lost', message: 'The connection to this host was lost' } });

export const newKey = () => `page-${crypto.getRandomValues(new Uint32Array(4)).join('-')}`;
