// Sends HTTP API requests to the node that serves the web UI. Commands are named as on the command line: 'vm list'.
import { KEY_HEADER, sessionKey, setSessionKey } from './session.js';

const TIMEOUT_MS = 15000;
const PAGES_MAX = 100;
/** Larger downloads are left to the browser, which streams them to disk instead of holding them in memory. */
const FETCHED_MAX_BYTES = 256 << 20;
const CONNECTION_LOST = {
  op: 'info',
  error: { code: 'connection_lost', message: 'The connection to this node was lost' },
};

export const NAME_REUSED = 'Since this form was opened, its name has passed to another object. Nothing was changed.';

export class Failure extends Error {
  /** Takes a response whose `op` is not "ok". An `op` of "info" means that the outcome is unknown. */
  constructor({ op, error, result = null, migration = null }, status = 0, command = '') {
    super(error.message);
    this.command = command;
    this.code = error.code;
    this.hint = error.hint;
    this.flag = error.flag;
    this.names = error.names;
    this.result = result;
    this.migration = migration;
    this.mayHaveHappened = op === 'info';
    this.hasOtherRevision = status === 412;
  }
}

export function apiUrl(command, values = {}) {
  const query = new URLSearchParams(Object.entries(values).flatMap(([name, value]) =>
    [value].flat().filter(item => item != null).map(item => [name, item])));
  return `/v1/${command.replaceAll(' ', '/')}${String(query) && `?${query}`}`;
}

/** For event streams, WebSockets and the browser's own downloads, which cannot send the session's key in a header. */
export const streamUrl = (command, values) => apiUrl(command, { ...values, session_key: sessionKey() });

/** Like fetch(), with the session. A response can begin a new one. */
export async function apiFetch(url, options = {}) {
  const headers = { ...options.headers, ...sessionKey() && { [KEY_HEADER]: sessionKey() } };
  const response = await fetch(url, { ...options, headers });
  if (response.headers.has(KEY_HEADER)) setSessionKey(response.headers.get(KEY_HEADER));
  return response;
}

/**
 * Returns the result, together with what else the response says about it. `remarks` has its warnings and notes,
 * `dry_run` is set if nothing was changed, and `log_index` is the command's entry in the log.
 */
async function request(command, url, options, fallback) {
  const response = await apiFetch(url, options).catch(() => null);
  const body = await response?.json().catch(() => null) ?? fallback;
  const { op, index, result, migration, consequences, dry_run, warnings = [], notes = [] } = body;
  const remarks = warnings.length + notes.length > 0 ? { warnings, notes, command } : undefined;
  if (op !== 'ok') throw Object.assign(new Failure(body, response?.status, command), { remarks });
  const others = Object.entries({ migration, consequences, dry_run, remarks, log_index: index });
  return Object.assign(result, Object.fromEntries(others.filter(([, value]) => value)));
}

export function read(command, values = {}) {
  const controller = new AbortController();
  const timer = setTimeout(() => controller.abort(), TIMEOUT_MS + 1000 * (parseInt(values.timeout) || 0));
  const fallback = { op: 'fail', error: { code: 'unavailable', message: 'This node is not responding' } };
  return request(command, apiUrl(command, values), { signal: controller.signal }, fallback)
    .finally(() => clearTimeout(timer));
}

/** Like read(), but follows a list through its pages. It stays `truncated` only beyond PAGES_MAX. */
export async function readAll(command, values = {}) {
  const all = await read(command, values);
  for (let pages = 1; all.truncated && all.next && pages < PAGES_MAX; pages++) {
    const page = await read(command, { ...values, from: null, after: all.next });
    for (const [key, value] of Object.entries(page)) all[key] = Array.isArray(value) ? all[key].concat(value) : value;
  }
  return all;
}

/** Prefers the state of the serving node, which spares the leader and needs no majority. A witness has no state. */
export const readLocally = (command, values = {}) => read(command, { ...values, stale: true })
  .catch(failure => failure.code === 'invalid_state' ? read(command, values) : Promise.reject(failure));

/**
 * Sends a write command, without a timeout. A retry with the same idempotency `key` is not applied again. With a
 * `revision`, the command fails if its object has changed since that revision.
 */
export function change(command, values, { key = '', revision = null } = {}) {
  const headers = {
    'Content-Type': 'application/json',
    ...key && { 'Idempotency-Key': key },
    ...revision !== null && { 'If-Match': `"${revision}"` },
  };
  const options = { method: 'POST', headers, body: JSON.stringify(values) };
  return request(command, apiUrl(command), options, CONNECTION_LOST);
}

/** A refused migration has a preview too. Without any, all nodes count as not listed. */
export const migrationPreview = (command, values) => change(command, { ...values, dry_run: true })
  .catch(failure => failure.migration ? failure : Promise.reject(failure))
  .then(({ migration }) => migration ?? { targets: [], truncated: true });

export const upload = (command, { file, ...values }) =>
  request(`${command} (upload)`, apiUrl(command, values), { method: 'PUT', body: file }, CONNECTION_LOST);

const save = (href, name) => Object.assign(document.createElement('a'), { href, download: name }).click();

export function saveBlob(blob, name) {
  const url = URL.createObjectURL(blob);
  setTimeout(URL.revokeObjectURL, TIMEOUT_MS, url);
  save(url, name);
}

/** Starts with fetch(), because a plain browser download would not show the node's error message. */
export async function download(command, values, name = '') {
  const fail = () => { throw new Failure({ ...CONNECTION_LOST, op: 'fail' }); };
  const response = await apiFetch(apiUrl(command, values)).catch(fail);
  if (!response.ok) throw new Failure(await response.json().catch(fail), response.status, `${command} (download)`);
  name ||= response.headers.get('Content-Disposition').split('filename=')[1];
  if (Number(response.headers.get('Content-Length') ?? Infinity) < FETCHED_MAX_BYTES) {
    return saveBlob(await response.blob().catch(fail), name);
  }
  await response.body.cancel();
  return save(streamUrl(command, values), name);
}

export const newIdempotencyKey = () => `page-${crypto.getRandomValues(new Uint32Array(4)).join('-')}`;
