// The screens that the navigation offers. The keys 1 to 9 select them in this order.
import { hasRole } from './data/permissions.js';

const SCREENS = [
  { title: 'Overview', path: '' },
  { title: 'VMs', path: 'vms', child: 'vm' },
  { title: 'Nodes', path: 'nodes', child: 'node' },
  { title: 'Activity', path: 'activity' },
  { title: 'Storage', path: 'storage' },
  { title: 'Backups', path: 'backups' },
  { title: 'Networks', path: 'networks' },
  { title: 'Access', path: 'access' },
  { title: 'Notifications', path: 'notifications', isForAdmins: true },
];

/** A phone's navigation bar has room for this many screens. */
export const PRIMARY_SCREENS = 4;

export const offeredScreens = () => SCREENS.filter(screen => !screen.isForAdmins || hasRole('admin', '*'));
