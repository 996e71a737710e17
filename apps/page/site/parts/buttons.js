// Controls that change something. They work only while the page is up to date.
import { trouble } from '../data/live.js';
import { h } from '../lib/view.js';
import { menu } from './menu.js';

export const changeButton = (title, onclick, classes = '', applies = true) =>
  h('button', { key: title, class: classes, disabled: !applies || Boolean(trouble()), onclick }, title);

export const changeMenu = (title, items) =>
  menu(title, items.map(item => ({ ...item, disabled: Boolean(trouble()) })));
