// Shows what a list of backups says about itself: which targets did not answer, and other notes of the node.
import { h } from '../lib/view.js';
import { sentenceView } from './message.js';

/** The node repeats the errors of `unread_targets` among its notes. */
export const otherNotes = ({ notes, unread_targets: unread }) =>
  notes.filter(note => !unread.some(({ message }) => message === note));

/** `list` is null while it is loading. */
export const targetNotes = list => list?.notes.length > 0 && h('div.notice.warn',
  list.unread_targets.map(({ target, message }) => [
    h('p', h('b', `${target} cannot be read, and may have newer backups`)),
    h('p', sentenceView(message)),
  ]),
  otherNotes(list).map(note => h('p', sentenceView(note))));
