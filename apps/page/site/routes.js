// All screens except the overview and the VM list. They are loaded later, so that those two do not wait for them.
import { accessScreen } from './screens/access.js';
import { activity } from './screens/activity.js';
import { backupFiles } from './screens/backup_files.js';
import { backupHistory } from './screens/backup_history.js';
import { backupsScreen } from './screens/backups.js';
import { networksScreen } from './screens/networks.js';
import { nodeScreen } from './screens/node.js';
import { nodesScreen } from './screens/nodes.js';
import { notificationsScreen } from './screens/notifications.js';
import { storageScreen } from './screens/storage.js';
import { vmScreen } from './screens/vm.js';

/** The screens by path. Each * is an argument. */
export const ROUTES = new Map(Object.entries({
  'vm/*/*': vmScreen,
  nodes: nodesScreen,
  'node/*': nodeScreen,
  activity,
  storage: storageScreen,
  backups: backupsScreen,
  'backups/*/*': backupHistory,
  'backups/*/*/*': backupFiles,
  networks: networksScreen,
  access: accessScreen,
  notifications: notificationsScreen,
}));
