// Requests to the node that has served the page. A command is named as on the command line: 'vm list'.

const PATIENCE_MS = 15000;
/** A larger file is not fetched by the page, but by the browser, which writes it to the disk as it comes. */
const FETCHED_MAX_BYTES = 256 << 20;
const LOST = { op: 'info', error: { code: 'connection_lost', message: 'The connection to this host was lost' } };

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
}, LOST);

export const upload = (command, { file, ...values }) =>
  request(address(command, values), { method: 'PUT', body: file }, LOST);

/** The page asks first: the browser would not say why a file was refused. */
export async function download(command, values) {
  const url = address(command, values);
  const fail = () => { throw new Failure({ ...LOST, op: 'fail' }); };
  const response = await fetch(url).catch(fail);
  if (!response.ok) throw new Failure(await response.json().catch(fail));
  const name = response.headers.get('Content-Disposition').split('filename=')[1];
  const save = href => Object.assign(document.createElement('a'), { href, download: name }).click();
  if (Number(response.headers.get('Content-Length')) > FETCHED_MAX_BYTES) {
    await response.body.cancel();
    return save(url);
  }
  const whole = URL.createObjectURL(await response.blob().catch(fail));
  setTimeout(URL.revokeObjectURL, PATIENCE_MS, whole);
  return save(whole);
}

export const newKey = () => `page-${crypto.getRandomValues(new Uint32Array(4)).join('-')}`;
