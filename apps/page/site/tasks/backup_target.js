// The fields of each kind of backup target, and the URL and the secrets that they make. They are the first page of the
// backup setup, and the form that replaces a secret.
import { fullWidth, radioCards, selectInput, textInput } from '../components/inputs.js';
import { notifyDone } from '../components/run.js';
import { openTask } from '../components/task_form.js';
import { cachedQuery } from '../data/query.js';
import { h } from '../lib/view.js';

const required = (form, name, label, options = {}) => textInput(form, name, label, { required: true, ...options });
const secret = { type: 'password', autocomplete: 'new-password' };
const joined = (...parts) => parts.map(part => part?.trim().replace(/^\/+|\/+$/g, '')).filter(Boolean).join('/');
/** The node removes only the outer quotes, so a value needs no escaping. */
const variable = (name, value) => value && `${name}='${value}'`;

/** Returns the targets whose secrets the cluster has, or undefined while they are loading. */
export function knownTargets() {
  const list = cachedQuery('policy list').value;
  return list ? [...new Set([...list.policies.filter(one => !one.lacks_secrets).map(one => one.to),
    ...list.idle_targets ?? []])].filter(Boolean) : undefined;
}

const KINDS = {
  known: {
    title: 'A target in use',
    note: 'The cluster has its passphrase',
    inputs: form => selectInput(form, 'known', 'Target', knownTargets() ?? [], { param: 'to', wide: true }),
    url: state => state.known,
  },
  directory: {
    title: 'Shared directory',
    note: 'A NAS that all hosts have mounted',
    inputs: form => required(form, 'directory', 'Directory', {
      param: 'to',
      wide: true,
      placeholder: '/mnt/nas/backups',
      help: 'It must exist on every host, and be writable by the user blixard.',
    }),
    url: state => state.directory?.trim().replace(/\/+$/, ''),
  },
  s3: {
    title: 'S3 bucket',
    note: 'Object storage, such as MinIO',
    inputs: form => [
      required(form, 'endpoint', 'Endpoint', { param: 'to', placeholder: 'https://s3.example.org' }),
      required(form, 'bucket', 'Bucket', { help: 'Optionally with a directory: backups/blixard' }),
    ],
    secretInputs: input => [
      input('access_key', 'Access key', { required: true }),
      input('secret_key', 'Secret key', { required: true, ...secret }),
      input('region', 'Region', { placeholder: 'optional' }),
      input('authority', 'CA certificate', { rows: 1, placeholder: 'only for your own CA' }),
    ],
    url: ({ endpoint = '', bucket }) =>
      `${/^\s*http:/.test(endpoint) ? 's3+http' : 's3'}://${joined(endpoint.replace(/^.*:\/\//, ''), bucket)}`,
    secrets: state => [variable('AWS_ACCESS_KEY_ID', state.access_key),
      variable('AWS_SECRET_ACCESS_KEY', state.secret_key),
      variable('AWS_DEFAULT_REGION', state.region), state.authority],
  },
  sftp: {
    title: 'SFTP server',
    note: 'Any machine with SSH',
    inputs: form => [
      required(form, 'server', 'Server', { param: 'to', placeholder: 'backup.example.org:22' }),
      required(form, 'user', 'User'),
      required(form, 'path', 'Directory', { wide: true, placeholder: '/srv/backups' }),
    ],
    secretInputs: input => [
      input('private_key', 'Private key', { required: true, rows: 2, help: 'An SSH key without a passphrase.' }),
      input('host_key', 'Host key',
        { required: true, rows: 2, help: "The server's /etc/ssh/ssh_host_ed25519_key.pub" }),
    ],
    url: ({ user = '', server, path }) => `sftp://${user.trim()}@${joined(server, path)}`,
    secrets: state => [state.private_key, state.host_key?.replace(/^\s*((ssh|ecdsa)-\S+ AAAA)/gm, '* $1')],
  },
};

export const targetUrl = state => KINDS[state.kind].url(state);

export const targetSecrets = (state, passphrase) =>
  [variable('RESTIC_PASSWORD', passphrase), ...KINDS[state.kind].secrets?.(state) ?? []].filter(Boolean).join('\n');

export const isKnownTarget = state => Boolean(knownTargets()?.includes(targetUrl(state)));

/** The secrets that the cluster has need not be entered again. */
const secretInputs = (form, areStored) => KINDS[form.state.kind].secretInputs?.((name, label, options) =>
  textInput(form, name, label, { ...options, ...areStored && { required: false, placeholder: 'unchanged' } }));

export const targetInputs = form => [
  radioCards(form, 'kind', 'Where should the backups go?', Object.entries(KINDS).map(([value, { title, note }]) =>
    (value !== 'known' || knownTargets()?.length > 0) && { value, title, note })),
  KINDS[form.state.kind].inputs(form),
  secretInputs(form, isKnownTarget(form.state)),
  form.state.kind !== 'known' && textInput(form, 'passphrase', 'Passphrase of existing backups', {
    ...secret,
    wide: true,
    help: isKnownTarget(form.state) ? 'The cluster has the secrets of this target. Those that you enter replace them.'
      : 'Leave it empty for a new target, and one is generated for you.',
  }),
];

export function openTargetSecrets({ name, tenant, to, standby, lacks_secrets }) {
  const url = standby?.from ?? to;
  const kind = url.startsWith('s3') ? 's3' : url.startsWith('sftp') ? 'sftp' : 'directory';
  openTask(`Replace a secret: ${name}`, { kind }, form => {
    const secrets = targetSecrets(form.state, form.state.passphrase);
    const values = { name, tenant, secrets, merge_secrets: true };
    return {
      body: [
        fullWidth(h('p.muted', lacks_secrets ? `The cluster lacks the secrets of ${url}.`
          : `The secrets of ${url} are set. Enter only those that have changed on the target.`)),
        secretInputs(form, !lacks_secrets),
        textInput(form, 'passphrase', 'Passphrase', {
          ...secret, wide: true, required: lacks_secrets, placeholder: !lacks_secrets && 'unchanged',
          help: 'It must open the existing backups.',
        }),
      ],
      button: 'Save',
      isBlocked: !secrets,
      steps: [{ command: 'policy set', values, text: 'Checking the target' }],
      done: (policy, line) => notifyDone(`Policy ${policy.name}: its target accepts the new secrets`, line),
    };
  });
}
