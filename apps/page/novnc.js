// The entry point from which the build bundles /novnc.js. It exports what the web UI uses from noVNC.
import Cursor from 'core/util/cursor.js';

// Disable noVNC's cursor handling, because the guest draws its own pointer. noVNC would hide the browser's pointer even
// if the guest has none. On touch screens it would also add an element to the document body, which lib/view.js owns.
for (const method of ['attach', 'detach', 'change', 'clear', 'move']) Cursor.prototype[method] = () => {};

export { default as RFB } from 'core/rfb.js';
