// The files in a backup, one page of one directory at a time. A backup never changes, and reading it keeps a temporary
// VM alive, so a page is requested once and not polled.
import { commandBox } from '../components/command_box.js';
import { errorNotice } from '../components/error_notice.js';
import { objectHeading } from '../components/heading.js';
import { icon } from '../components/icons.js';
import { notifyFailed, notifyRemarks } from '../components/run.js';
import { tableView } from '../components/table.js';
import { progressOf } from '../components/tasks.js';
import { timeText, timeView } from '../components/time.js';
import { badge, emptyNote, withNote } from '../components/widgets.js';
import { change, download } from '../data/api.js';
import { backupsLink, backupsOf, choiceText, filesLink } from '../data/backups.js';
import { fullName, vmParams } from '../data/cluster.js';
import { commandLine } from '../data/commands.js';
import { clock, number, size } from '../lib/format.js';
import { currentRoute, navigate } from '../lib/route.js';
import { h, redraw } from '../lib/view.js';

const PAGE_SIZE = 200;
/** The browser needs a moment to begin its download. A check that came first would read everything a second time. */
const CHECK_DELAY_MS = 2000;

let shown = null;
/** The paths whose download has not reached the browser yet, or has not been checked. */
const downloading = new Set();

function listing(values) {
  const key = JSON.stringify(values);
  if (shown?.key !== key) {
    const entry = shown = { key, value: null, failure: null };
    change('backup files', { ...values, limit: PAGE_SIZE })
      .then(value => { entry.value = value; }, failure => { entry.failure = failure; }).then(redraw);
  }
  return shown;
}

export function backupFiles(tenant, name) {
  const vm = { tenant, name };
  const { path, after, taken: wanted } = currentRoute().query;
  const values = { ...vmParams(vm, 'vm'), path, taken: wanted, after };
  const { value, failure } = listing(values);
  const warnings = value?.remarks?.warnings ?? [];
  const taken = value?.taken ?? wanted;
  const linkTo = changes => filesLink(vm, { taken, path, ...changes });
  const forget = () => { shown = null; };
  return {
    title: `Files of ${fullName(vm)}`,
    content: [
      objectHeading({ title: `Backups of ${fullName(vm)}`, href: backupsLink(vm) }, 'Files', null,
        timeChoice(vm, taken, linkTo)),
      warnings.map(text => h('p.notice.warn', text)),
      h('section.card.files', { key: 'files', 'aria-label': 'Files', mount: () => forget },
        h('header', breadcrumbs(path, linkTo), failure && h('button.small', { onclick: forget }, 'Try again')),
        value ? [fileTable(vm, value, linkTo), pager(value, Number(after ?? 0), linkTo)]
          : failure ? errorNotice(failure) : waiting(vm, path)),
      commandBox(commandLine('backup files', { ...values, taken })),
    ],
  };
}

const waiting = ({ tenant, name }, path) => h('div.empty', { role: 'status' },
  badge('busy', 'spinner', path ? 'Reading…' : 'Opening the backup in a temporary VM, which can take a minute…'),
  progressOf(task => task.kind === 'browse' && task.vm === name && task.tenant === tenant));

function timeChoice(vm, taken, linkTo) {
  const backups = backupsOf(vm).value?.backups.toReversed();
  const onchange = ({ target }) => navigate(linkTo({ taken: target.value }));
  return backups && taken && h('div.buttons', h('select', { 'aria-label': 'Backup', value: taken, onchange },
    backups.map(one => h('option', { value: clock(one.taken_ms) }, choiceText(one, timeText(one.taken_ms))))));
}

function breadcrumbs(path, linkTo) {
  const names = path ? path.split('/') : [];
  return h('h2', ['Volumes', ...names].map((text, i) => i === names.length ? h('bdi', text)
    : [h('a', { href: linkTo({ path: names.slice(0, i).join('/') }) }, h('bdi', text)), h('span.muted', ' / ')]));
}

/** A browser discards a download that fails, and cannot learn why. So it gets the rest, and a check names the gaps. */
async function downloadDirectory(name, values) {
  await download('backup get', { ...values, ignore_unreadable: true }, `${name}.tar`);
  await new Promise(resolve => setTimeout(resolve, CHECK_DELAY_MS));
  notifyRemarks(await change('backup files', { ...values, check: true }));
}

function downloadButton(file, values) {
  const isBusy = downloading.has(values.path);
  const onclick = () => {
    downloading.add(values.path);
    (file.type === 'file' ? download('backup get', values, file.name) : downloadDirectory(file.name, values))
      .catch(failure => notifyFailed(failure, commandLine('backup get (download)', values)))
      .then(() => downloading.delete(values.path)).then(redraw);
  };
  const text = file.type === 'file' ? 'Download' : 'Download as tar';
  return h('button.small', { 'aria-label': `${text} ${file.name}`, disabled: isBusy, onclick },
    icon(isBusy ? 'spinner' : 'download'), h('span', text));
}

function fileTable(vm, { files, path, taken }, linkTo) {
  const pathOf = file => path ? `${path}/${file.name}` : file.name;
  const opens = file => ['volume', 'directory'].includes(file.type) && !file.problem;
  const iconOf = ({ type }) => ({ volume: 'storage', directory: 'folder' })[type] ?? 'file';
  return !files.length ? emptyNote('This directory is empty.') : tableView({
    columns: {
      Name: file => withNote(badge('idle', iconOf(file),
        opens(file) ? h('a', { href: linkTo({ path: pathOf(file) }) }, h('bdi', file.name)) : h('bdi', file.name)),
      [file.file_system, file.label, file.problem].filter(Boolean).join(', ')),
      Size: ({ type, bytes }) => ({ directory: '', link: 'link', other: 'special' })[type] ?? size(bytes),
      Modified: file => file.modified_ms > 0 && timeView(file.modified_ms),
      Download: file => ['file', 'directory'].includes(file.type) &&
        downloadButton(file, { ...vmParams(vm, 'vm'), path: pathOf(file), taken }),
    },
    nameOf: file => file.name,
  }, files);
}

/** The cursor is the number of names to skip. */
function pager({ files, next }, skipped, linkTo) {
  const button = (title, after, isPossible) =>
    h('button.plain.small', { disabled: !isPossible, onclick: () => navigate(linkTo({ after })) }, title);
  return (next || skipped > 0) && h('footer.pager',
    h('small', `${number(skipped + 1)} to ${number(skipped + files.length)}`),
    button('Previous', Math.max(0, skipped - PAGE_SIZE), skipped > 0), button('Next', next, next));
}
