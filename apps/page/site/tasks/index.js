// Opens the forms in this directory. Most are loaded when they are first used, so that no screen waits for them.
import { toast } from '../components/toasts.js';

// The shortcut for a new VM must open its form at once, or the first letters of the name would be lost.
export { openCreate } from './create_vm.js';
export { openDistributions, openUpload } from './images.js';

const notLoaded = () => toast(() => 'The form could not be loaded. Reload the page.');
const opener = (load, name) => (...values) => void load().then(module => module[name](...values), notLoaded);

export const openAddHost = opener(() => import('./add_host.js'), 'openAddHost');
export const openAddPerson = opener(() => import('./people.js'), 'openAddPerson');
export const openBackupSetup = opener(() => import('./set_up_backups.js'), 'openBackupSetup');
export const openImport = opener(() => import('./import.js'), 'openImport');
export const openMigrate = opener(() => import('./migrate.js'), 'openMigrate');
export const openRemovePerson = opener(() => import('./people.js'), 'openRemovePerson');
export const openRestore = opener(() => import('./restore.js'), 'openRestore');
export const openRevocationForm = opener(() => import('./people.js'), 'openRevocationForm');
export const openRevokeToken = opener(() => import('./people.js'), 'openRevokeToken');
export const openRollback = opener(() => import('./snapshots.js'), 'openRollback');
export const openSnapshot = opener(() => import('./snapshots.js'), 'openSnapshot');
export const openTargetSecrets = opener(() => import('./backup_target.js'), 'openTargetSecrets');
