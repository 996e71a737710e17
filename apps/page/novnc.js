// What the page takes from noVNC. The build makes /novnc.js of this file.
import Cursor from 'core/util/cursor.js';

// The guest draws its own pointer. noVNC would hide the browser's, also over a guest that has none, and on touch
// screens put an element into the document's body, which belongs to lib/view.js.
for (const method of ['attach', 'detach', 'change', 'clear', 'move']) Cursor.prototype[method] = () => {};

export { default as RFB } from 'core/rfb.js';
