// Actions that upload or download a file: files in guests, backups and images.
import { action, taskAction } from '../components/buttons.js';
import { openForm } from '../components/form.js';
import { notifyDone, notifyImageAdded } from '../components/run.js';
import { fullName, tenantParam, vmParams } from '../data/cluster.js';
import { homeTenant } from '../data/permissions.js';
import { size } from '../lib/format.js';
import { navigate, vmLink } from '../lib/route.js';
import { openDistributions, openUpload } from '../tasks/index.js';

const inTenantOf = vm => ({ targets: [tenantParam(vm)], without: ['tenant'] });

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

function notifyRestored(vm, line) {
  notifyDone(`${fullName(vm)}: restored`, line);
  navigate(vmLink(vm));
}

export const uploadBackup = () => action('Restore from a file', 'backup restore (upload)', ['operator'], {
  text: 'Choose a backup that you downloaded from the web UI. The VM keeps its original name unless you enter another.',
  first: ['file', 'vm', 'tenant', 'stopped', 'others_are_off'],
  without: ['as'],
  values: homeTenant(),
  done: notifyRestored,
});

export const addImageActions = () => [
  taskAction('Linux distribution', 'image add', ['operator', '*'], openDistributions),
  taskAction('Upload an image', 'image add', ['operator'], openUpload),
  action('Download from a URL', 'image add', ['operator', '*'],
    { first: ['image', 'tenant', 'url'], done: notifyImageAdded }),
];
