// What takes a file of the user's machine, or gives one: files of guests, backups, images.
import { openForm } from '../components/form.js';
import { sayDone } from '../components/run.js';
import { fullName, reference } from '../data/cluster.js';
import { live } from '../data/connection.js';
import { operates } from '../data/permissions.js';
import { size } from '../lib/format.js';
import { go, vmLink } from '../lib/route.js';

const inTenantOf = ({ tenant }) => ({ targets: [tenant === 'default' ? {} : { tenant }], without: ['tenant'] });

export const copyIn = vm => openForm('vm copy (upload)', {
  ...inTenantOf(vm),
  title: `Copy a file into ${fullName(vm)}`,
  text: 'Give the whole path that it gets in the guest. A file that is there is replaced.',
  button: 'Copy the file',
  values: { to: `${vm.name}:/tmp/` },
  done: ({ file, bytes }, line) => sayDone(`${file}: ${size(bytes)} copied`, line),
});

export const copyOut = vm => openForm('vm copy (download)', {
  ...inTenantOf(vm),
  title: `Copy a file out of ${fullName(vm)}`,
  text: 'Give its whole path in the guest.',
  button: 'Download',
  values: { from: `${vm.name}:/` },
});

export const downloadBackup = vm => openForm('backup create (download)', {
  title: `Download a backup of ${fullName(vm)}`,
  text: 'It is one file with its disks and settings. A VM that runs goes on running.',
  button: 'Download',
  targets: [reference(vm, 'vm')],
  without: ['tenant'],
  done: (_, line) => sayDone(`${fullName(vm)}: the browser saves its backup`, line),
});

export function sayRestored(vm, line) {
  sayDone(`${fullName(vm)}: restored`, line);
  go(vmLink(vm));
}

const restore = () => openForm('backup restore (upload)', {
  title: 'Restore a backup',
  text: 'Choose a backup that was downloaded here. The VM gets its former name, unless you give another one.',
  button: 'Restore',
  first: ['file', 'vm', 'tenant', 'stopped'],
  without: ['as'],
  done: sayRestored,
});

/** An image without a tenant is everybody's, which takes an operator of all. */
const addImage = () => openForm('image add (upload)', {
  title: 'Upload an image',
  text: 'Choose a disk that VMs can begin as, in the format qcow2 or raw.',
  button: 'Upload',
  first: ['file', 'image', 'tenant'],
  values: operates('*') ? {} : { tenant: live.who.roles.find(({ tenant }) => operates(tenant))?.tenant },
  done: ({ name }, line) => sayDone(`Image ${name}: added`, line),
});

/** The items of a menu. */
export const UPLOADS = [
  { title: 'Restore a backup', note: 'backup restore', run: restore },
  { title: 'Upload an image', note: 'image add', run: addImage },
];
