// Imports a VM from another hypervisor. The report needs only the files' headers, so the disks are uploaded once, after
// the user has read it and made their choices.
import { checkbox, fileInput, fullWidth, selectInput, textInput } from '../components/inputs.js';
import { inertMessageView, remarksView, sentenceView } from '../components/message.js';
import { notPossibleYet, openTask } from '../components/task_form.js';
import { progressOf } from '../components/tasks.js';
import { badge } from '../components/widgets.js';
import { upload } from '../data/api.js';
import { listed, tenants } from '../data/choices.js';
import { fullName, pools } from '../data/cluster.js';
import { IMPORT_COMMAND } from '../data/commands.js';
import { homeTenant } from '../data/permissions.js';
import { size } from '../lib/format.js';
import { vmLink } from '../lib/route.js';
import { h } from '../lib/view.js';

const BRIDGE = 'bridge:';
const FATES = [['lost', 'Lost'], ['translated', 'Translated'], ['taken', 'Kept']];
const SETTINGS = ['name', 'vm', 'tenant', 'pool', 'vcpus', 'memory', 'os', 'new_identity', 'accept_loss'];

export const openImport = () => openTask('Import a VM', { files: [], ...homeTenant() },
  form => form.report ? settingsPage(form) : filesPage(form));

/** Repeats the request until it has the ranges of the files that the node asks for. */
async function send(form, values, disks = []) {
  const { source, state: { files } } = form;
  const joined = new Blob(files);
  const index = { files: files.map(file => ({ name: file.name, bytes: file.size })), headers: source.headers, disks };
  const parts = [...index.headers, ...disks].map(([offset, bytes]) => joined.slice(offset, offset + bytes));
  try {
    const file = new Blob([JSON.stringify(index), '\n', ...parts]);
    return await upload('vm import', { ...values, file });
  } catch (failure) {
    const { needs } = failure.result ?? {};
    if (!needs) throw failure;
    source.headers = needs.headers;
    return send(form, values, needs.disks);
  }
}

/** Returns the report even if the VM cannot be imported as it is, because the next page can change that. */
const firstReport = (form, values) => send(form, values).catch(failure => {
  if (failure.result?.rows || failure.result?.rejected) return { rows: [], problems: [], ...failure.result };
  form.source.wasRefused = true;
  throw failure;
});

function filesPage(form) {
  const { state } = form;
  const onchoose = () => {
    form.source = { headers: [] };
    form.state = { files: state.files, tenant: state.tenant };
  };
  return {
    body: [
      fileInput(form, 'files', 'Files', {
        multiple: true,
        onchoose,
        help: state.files.map(file => file.name).join(', ') ||
          'An OVA; or an .ovf, .vmx, Proxmox .conf or libvirt .xml file with its disks; or only the disks.',
      }),
      form.source?.wasRefused &&
        textInput(form, 'vm', 'VM', { wide: true, help: 'The one to import, if the files describe several.' }),
      textInput(form, 'tenant', 'Tenant', { placeholder: 'default', suggestions: [...new Set(tenants())] }),
    ],
    button: 'Next',
    isBlocked: !state.files.length,
    summary: 'You will see a report before the disks are uploaded.',
    steps: [{
      command: IMPORT_COMMAND,
      values: { vm: state.vm, tenant: state.tenant, check: true },
      text: 'Reading the files',
      send: values => firstReport(form, values),
    }],
    next: report => {
      const nics = report.rows.filter(row => /^NIC \d+$/.test(row.what)).map(row => row.was);
      // Only disks without a descriptor leave open whether the VM had a NIC.
      Object.assign(form, { report, firstReport: report, nics: report.source === 'disk' ? [''] : nics });
      state.name = report.name;
    },
  };
}

function networkInputs(form, was, n) {
  const { state } = form;
  const names = listed('network list', 'networks')
    .filter(({ tenant }) => !tenant || [state.tenant || 'default', '*'].includes(tenant)).map(({ name }) => name);
  state[`network${n}`] ??= 'default';
  return [
    selectInput(form, `network${n}`, `Network of NIC ${n + 1}`,
      [...new Set(['default', ...names]), { value: BRIDGE, title: 'A bridge of the hosts…' }],
      { help: `${was && `It was ${was}. `}A static address needs a LAN or a bridge.` }),
    state[`network${n}`] === BRIDGE &&
      textInput(form, `bridge${n}`, `Bridge of NIC ${n + 1}`, { required: true, placeholder: 'br0' }),
  ];
}

function settingInputs(form) {
  const { state, report } = form;
  const resultOf = what => form.firstReport.rows.find(row => row.what === what)?.becomes;
  return [
    textInput(form, 'name', 'Name', { required: true }),
    selectInput(form, 'pool', 'Storage pool',
      [{ value: '', title: 'Automatic' }, ...new Set(pools()?.map(pool => pool.name))]),
    textInput(form, 'vcpus', 'vCPUs', { placeholder: resultOf('processors') }),
    textInput(form, 'memory', 'Memory', { placeholder: resultOf('memory') }),
    form.nics.map((was, n) => networkInputs(form, was, n)),
    textInput(form, 'nic_name', 'Interface names', { placeholder: 'as in the report', help: 'Such as: ens160 ens192' }),
    selectInput(form, 'os', 'Operating system', [{ value: '', title: 'As in the source' },
      { value: 'windows', title: 'Windows' }, { value: 'other', title: 'Linux or other' }]),
    checkbox(form, 'new_identity', 'New MAC addresses and UUID', 'For a copy that runs beside the original.'),
    (state.accept_loss || report.problems.some(problem => problem.acceptable)) &&
      checkbox(form, 'accept_loss', 'Import anyway', 'Accept the loss that the report describes.'),
  ];
}

const problemsView = ({ problems }) => fullWidth({ key: 'problems' }, problems.map(({ message, hint, acceptable }) =>
  h('div.notice', { class: acceptable ? 'warn' : 'bad', role: 'alert' },
    h('h3', sentenceView(message, IMPORT_COMMAND)),
    hint && h('p', sentenceView(hint, IMPORT_COMMAND)))));

const changeView = (was, becomes) =>
  inertMessageView([...new Set([was, becomes])].filter(Boolean).join(' → '), IMPORT_COMMAND);

const reportView = ({ rows }) => fullWidth({ key: 'report' }, FATES.map(([fate, title]) =>
  rows.some(row => row.fate === fate) && h('div.notice.report', { class: fate === 'lost' ? 'warn' : 'idle' },
    h('h3', title),
    h('dl.reasons', rows.filter(row => row.fate === fate).map(({ what, was, becomes }) =>
      h('div', h('dt', what), h('dd', changeView(was, becomes))))))));

function settingsPage(form) {
  const { state, checked } = form;
  // Without a report for the present input, the one for the files alone is the only one that is not misleading.
  const latest = checked.value ?? checked.failure?.result;
  form.report = latest?.rows ? latest : form.firstReport;
  const { report } = form;
  const hasProblems = checked.value?.problems.length > 0;
  const body = [hasProblems && problemsView(report), settingInputs(form)];
  const values = {
    ...Object.fromEntries(SETTINGS.map(name => [name, state[name]])),
    network: form.nics.map((_, n) => state[`network${n}`].replace(BRIDGE, () => BRIDGE + (state[`bridge${n}`] ?? ''))),
    nic_name: state.nic_name?.match(/[^\s,]+/g),
  };
  const lost = report.rows.filter(row => row.fate === 'lost').length;
  return {
    body,
    report: reportView(report),
    button: 'Import',
    back: () => { form.report = null; },
    steps: [{
      command: IMPORT_COMMAND,
      values,
      text: 'Keep this page open. Importing',
      progress: () => progressOf(task => task.vm === state.name && task.tenant === (state.tenant || 'default')),
      send: all => send(form, all),
    }],
    check: {
      command: IMPORT_COMMAND,
      values,
      send: all => send(form, { ...all, check: true })
        .catch(failure => failure.result?.problems?.length ? failure.result : Promise.reject(failure)),
    },
    isBlocked: !checked.value || checked.isPending || hasProblems,
    summary: hasProblems ? notPossibleYet({ ...report.problems[0], command: IMPORT_COMMAND })
      : checked.value && badge('good', 'check', `${size(report.upload_bytes)} will be uploaded, and the VM stays ` +
        `stopped.${lost ? ` The report lists ${lost} of its items as lost.` : ''}`),
    // Going to the VM closes the dialog, so that waits until the user has read the notes.
    done: vm => () => [
      h('p', badge('good', 'check', h('b', `${fullName(vm)}: imported`))),
      remarksView(vm),
      h('p', h('a', { href: vmLink(vm) }, 'Open the VM')),
    ],
  };
}
