// Actions that upload or download a file: files in guests, backups and images.
import { openForm } from '../components/form.js';
import { notifyDone } from '../components/run.js';
import { fullName, vmParams } from '../data/cluster.js';
import { connection } from '../data/connection.js';
import { isOperator } from '../data/permissions.js';
import { size } from '../lib/format.js';
import { navigate, vmLink } from '../lib/route.js';

const inTenantOf = ({ tenant }) => ({ targets: [tenant === 'default' ? {} : { tenant }], without: ['tenant'] });

export const copyIn = vm => openForm('vm copy (upload)', {
  ...inTenantOf(vm),
  title: `Copy a file to ${fullName(vm)}`,
  text: 'Enter the full destination path in the guest. An existing file is overwritten.',
  button: 'Copy the file',
  values: { to: `${vm.name}:/tmp/` },
  done: ({ file, bytes }, line) => notifyDone(`${file}: ${size(bytes)} copied`, line),
});

export const copyOut = vm => openForm('vm copy (download)', {
  ...inTenantOf(vm),
  title: `Copy a file from ${fullName(vm)}`,
  text: 'Enter the full path of the file in the guest.',
  button: 'Download',
  values: { from: `${vm.name}:/` },
});

export const downloadBackup = vm => openForm('backup create (download)', {
  title: `Download a backup of ${fullName(vm)}`,
  text: "The backup is a single file with the VM's disks and settings. A running VM keeps running.",
  button: 'Download',
  targets: [vmParams(vm, 'vm')],
  without: ['tenant'],
  done: (_, line) => notifyDone(`${fullName(vm)}: backup download started`, line),
});

export function notifyRestored(vm, line) {
  notifyDone(`${fullName(vm)}: restored`, line);
  navigate(vmLink(vm));
}

const restore = () => openForm('backup restore (upload)', {
  title: 'Restore a backup',
  text: 'Choose a backup that you downloaded from the web UI. The VM keeps its original name unless you enter another.',
  button: 'Restore',
  first: ['file', 'vm', 'tenant', 'stopped'],
  without: ['as'],
  done: notifyRestored,
});

/** An image without a tenant is shared by all tenants, so adding one requires the operator role in all of them. */
const addImage = () => openForm('image add (upload)', {
  title: 'Upload an image',
  text: 'Choose a disk image in qcow2 or raw format. You can then create VMs from it.',
  button: 'Upload',
  first: ['file', 'image', 'tenant'],
  values: isOperator('*') ? {} : { tenant: connection.who.roles.find(({ tenant }) => isOperator(tenant))?.tenant },
  done: ({ name }, line) => notifyDone(`Image ${name}: added`, line),
});

/** The items of the "Upload" menu above the VM list. */
export const UPLOAD_ITEMS = [
  { title: 'Restore a backup', note: 'backup restore', run: restore },
  { title: 'Upload an image', note: 'image add', run: addImage },
];
