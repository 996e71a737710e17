// Creates a VM from a vendor's image, an image of the cluster, an installer or another VM. The source decides the
// sizes that are proposed. A vendor's image is downloaded first, and a clone begins with a snapshot.
import { fieldView, passwordInput } from '../components/fields.js';
import { groupView, groupsOf, valuesOf } from '../components/form.js';
import { failureAt, field, fullWidth, radioCards, selectInput, textInput } from '../components/inputs.js';
import { notifyCreated } from '../components/run.js';
import { openTask } from '../components/task_form.js';
import { progressOf } from '../components/tasks.js';
import { badge } from '../components/widgets.js';
import { change, read } from '../data/api.js';
import { images, listed, sourceOf, tenants } from '../data/choices.js';
import { nodeName, nodes, tenantParam, vmParams } from '../data/cluster.js';
import { commands, knownImages } from '../data/commands.js';
import { homeTenant, isOperator } from '../data/permissions.js';
import { searchVms } from '../data/vm_search.js';
import { shortList, size } from '../lib/format.js';
import { canHashPasswords } from '../lib/password.js';
import { h } from '../lib/view.js';
import { distributionTitle, openUpload } from './images.js';
import { timeName } from './snapshots.js';

const GIB = 2 ** 30;
const LOGIN = ['user', 'password_hash', 'ssh_key'];
/** The parameters that get no generated field. */
const HANDLED = ['name', 'tenant', 'image', 'like', 'vcpus', 'memory', 'disk', 'label', ...LOGIN, 'no_preempt'];
const NAME_HELP = 'Lower-case letters, digits and hyphens.';

const hasImage = name => images().some(image => image.name === name);
const isUsableIn = tenant => item => !item.tenant || [tenant || 'default', '*'].includes(item.tenant);
const diskImages = ({ tenant }) => [...images().filter(image => image.cd?.disk_too ?? true),
  ...listed('snapshot list', 'snapshots')].filter(isUsableIn(tenant));
const installers = ({ tenant }) => images().filter(image => image.cd).filter(isUsableIn(tenant));

function sizesOfImage(state, name) {
  const known = knownImages.find(image => image.name === name);
  const own = diskImages(state).find(image => image.name === name);
  if (own?.memory) return {};  // a warm start needs the snapshot's own sizes
  return {
    vcpus: '1',
    memory: size(Math.max(GIB, known?.memory_min_bytes ?? 0)),
    disk: known ? size(Math.max(10 * GIB, known.disk_min_bytes, own?.files[0].disk_bytes ?? 0)) : '',
  };
}

function imagePicker(form, name, label, choices, param) {
  const { state } = form;
  const upload = () => openUpload(image => Object.assign(state, sourceOf(image)), state.tenant);
  const names = [...new Set([...choices.map(image => image.name), state[name]])].filter(Boolean);
  return selectInput(form, name, label, [{ value: '', title: names.length ? 'Choose…' : 'None yet' }, ...names],
    { param, required: true, help: h('button.inline', { type: 'button', onclick: upload }, 'Upload a file') });
}

/** What the user has picked for a source is `state[source]`. */
const SOURCES = {
  distribution: {
    title: 'Linux distribution',
    note: "The vendor's cloud image, ready to run",
    picker: form => selectInput(form, 'distribution', 'Distribution', [{ value: '', title: 'Choose…' },
      ...offeredDistributions().map(({ name }) => ({ value: name, title: distributionTitle(name) }))],
    { param: 'image', required: true }),
    sizes: sizesOfImage,
    values: state => ({ image: state.distribution }),
    preparation: ({ distribution: image }) => image && !hasImage(image) && {
      command: 'image add',
      values: { image },
      text: `Downloading ${distributionTitle(image)}`,
      progress: () => progressOf(task => task.kind === 'image'),
      summary: `${distributionTitle(image)} is downloaded from its vendor first.`,
    },
  },
  image: {
    title: 'Image or snapshot',
    note: 'One that the cluster has, or an upload',
    picker: form => imagePicker(form, 'image', 'Image', diskImages(form.state), 'image'),
    sizes: sizesOfImage,
    values: ({ image }) => ({ image }),
  },
  iso: {
    title: 'Installer (ISO)',
    note: 'Install a system on an empty disk',
    picker: form => imagePicker(form, 'iso', 'ISO', installers(form.state), 'cdrom'),
    sizes: ({ os }) =>
      ({ vcpus: '2', ...os === 'windows' ? { memory: '4G', disk: '64G' } : { memory: '2G', disk: '20G' } }),
    values: ({ iso }, { cdrom = [] }) => ({ cdrom: [iso, ...cdrom].filter(Boolean) }),
  },
  clone: {
    title: 'Clone of a VM',
    note: 'With its settings and its data',
    picker: form => textInput(form, 'clone', 'VM to clone', {
      param: 'like',
      required: true,
      suggestions: searchVms(`has:disk ${form.state.clone ?? ''}`, { fields: 'name,tenant', limit: 20 }).value?.vms
        .filter(isUsableIn(form.state.tenant)).map(vm => vm.name),
    }),
    values: ({ clone, snapshot }) => ({ like: clone, image: clone && `${clone}@${snapshot}` }),
    preparation: state => state.clone && {
      command: 'snapshot create',
      values: { vm: `${state.clone}@${state.snapshot}`, ...tenantParam(state) },
      text: `Taking a snapshot of ${state.clone}`,
      summary: `A snapshot of ${state.clone} is taken first.`,
    },
  },
  none: { title: 'No image', note: 'The small test guest, or a program', values: () => ({}) },
};

/** Only an operator of all tenants may make a node download something. */
const offeredDistributions = () => knownImages.filter(({ name }) => isOperator('*') || hasImage(name));

export function openCreate(values = {}) {
  const hasQemu = nodes()?.some(node => node.backends.includes('qemu')) ?? true;
  const { fields } = commands.get('vm create');
  const groups = groupsOf(fields.filter(({ name }) => !HANDLED.includes(name)));
  const source = !hasQemu ? 'none' : isOperator('*') ? 'distribution' : 'image';
  const state = { source, snapshot: `clone-${timeName()}`, proposed: {}, ...homeTenant(), ...values };
  openTask('Create a VM', state, form => page(form, fields, groups, hasQemu));
}

/** Follows the source with the sizes that the user has not changed. */
function proposeSizes(state) {
  const sizes = SOURCES[state.source].sizes?.(state, state[state.source]) ?? {};
  for (const key of ['vcpus', 'memory', 'disk']) {
    if ((state[key] ?? '') === (state.proposed[key] ?? '')) state[key] = sizes[key] ?? '';
  }
  state.proposed = sizes;
}

/** An installer asks for its own account, and a snapshot keeps those of its VM. */
const takesLogin = ({ source, image }) => source === 'distribution' || source === 'image' && !image?.includes('@');

function page(form, fields, groups, hasQemu) {
  const { state } = form;
  proposeSizes(state);
  const source = SOURCES[state.source];
  const omitted = ['image', ...takesLogin(state) ? [] : LOGIN];
  const typed = valuesOf({ fields: fields.filter(({ name }) => !omitted.includes(name)), typed: state });
  const values = { ...typed, ...source.values(state, typed) };
  const preparation = source.preparation?.(state);
  return {
    body: [
      hasQemu && radioCards(form, 'source', 'Start from', Object.entries(SOURCES).map(([value, { title, note }]) =>
        (value !== 'distribution' || offeredDistributions().length > 0) && { value, title, note })),
      source.picker?.(form),
      textInput(form, 'name', 'Name', { required: true, autofocus: true, help: NAME_HELP }),
      sizeInputs(form, hasQemu),
      takesLogin(state) && loginInputs(form),
      hasQemu && networkInput(form),
      textInput(form, 'tenant', 'Tenant', { placeholder: 'default', suggestions: [...new Set(tenants())] }),
      textInput(form, 'label', 'Labels', { placeholder: 'env=prod, team=web' }),
      otherSettings(form, groups),
    ],
    button: 'Create',
    steps: [preparation, { command: 'vm create', values }],
    check: values.name && (!source.picker || state[state.source]) &&
      { command: 'vm create', values, send: all => dryRun(all, preparation) },
    isBlocked: Boolean(preparation && (form.checked.isPending || form.checked.failure)),
    summary: form.checked.value && [placement(form.checked.value, preparation), loginWarning(state)],
    done: notifyCreated,
  };
}

/**
 * The image that `preparation` makes does not exist yet, so it is left out. A clone is then checked with the image of
 * its VM. If that is gone, as after an import or a restore, only its name is checked.
 */
async function dryRun(values, preparation) {
  if (preparation && values.like) {
    const vm = await read('vm show', vmParams({ tenant: values.tenant || 'default', name: values.like }));
    if (!diskImages(values).some(image => image.name === vm.base_image)) {
      await change('vm create', { name: values.name, tenant: values.tenant, disk: '1M', stopped: true, dry_run: true })
        .catch(failure => ['already_exists', 'invalid_argument'].includes(failure.code) && Promise.reject(failure));
      return { isUnchecked: true };
    }
  }
  return change('vm create', { ...values, ...preparation && { image: null }, dry_run: true });
}

function sizeInputs(form, hasQemu) {
  const { source } = form.state;
  const input = (name, label, placeholder) =>
    textInput(form, name, label, { placeholder: source === 'clone' ? 'the same' : placeholder });
  return h('div.wide.thirds', input('vcpus', 'vCPUs', '1'), input('memory', 'Memory', '256M'),
    hasQemu && input('disk', 'Disk', ['none', 'iso'].includes(source) ? 'none' : 'as the image'));
}

const loginInputs = form => [
  textInput(form, 'user', 'User name', { placeholder: "the image's default user" }),
  canHashPasswords ? field(form, 'password_hash', 'Password', { help: 'For the console. Only its hash is sent.' },
    props => passwordInput({ name: 'password_hash' }, props, form.state))
    : textInput(form, 'password_hash', 'Password hash', { help: 'The output of: openssl passwd -6' }),
  textInput(form, 'ssh_key', 'SSH public key', { rows: 3, wide: true, placeholder: 'ssh-ed25519 AAAA…' }),
];

/** Further NICs are added under "Networking", which edits the same value. */
function networkInput(form) {
  const { state } = form;
  const names = listed('network list', 'networks').filter(isUsableIn(state.tenant)).map(network => network.name);
  const choices = [...new Set([...names, state.network])].filter(Boolean);
  state.first_network = state.network;
  return choices.length > 0 && selectInput(form, 'first_network', 'Connect to',
    [{ value: '', title: state.source === 'clone' ? 'The same networks' : 'The default network' }, ...choices],
    { param: 'network', onchoose: name => { state.network = name; } });
}

function otherSettings(form, groups) {
  const view = one => fieldView(one, form.state, { failure: failureAt(form, one.name) });
  for (const group of groups) {
    const failure = group.fields.map(({ name }) => failureAt(form, name)).find(Boolean);
    if (failure && failure !== group.failure) Object.assign(group, { failure, isOpen: true });
  }
  return fullWidth({ key: 'groups' }, h('div.groups', groups.map(group => groupView(group, form.state, view))));
}

function placement({ node, disks, isUnchecked }, preparation) {
  if (isUnchecked) return badge('idle', 'clock', `${preparation?.summary ?? ''} The node is chosen afterwards.`);
  const replicas = disks?.[0]?.copies.map(replica => nodeName(replica.node)) ?? [];
  const storage = replicas.length ? `, with its disk on ${shortList(replicas)}` : '';
  return badge('good', 'check', h('span', preparation && `${preparation.summary} `,
    node ? `The VM would run on ${nodeName(node)}${storage}.` : 'The VM can be created.'));
}

const loginWarning = state => takesLogin(state) && !state.ssh_key && !state.password_hash && !state.user_data &&
  badge('warn', 'warning', 'Nobody can log in, unless the image has its own account: enter an SSH key or a password.');
