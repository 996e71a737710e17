// Light or dark: as the system has it, unless the user has chosen the other one.

const system = () => matchMedia('(prefers-color-scheme: dark)').matches ? 'dark' : 'light';
const root = document.documentElement;

/** A browser may forbid all storage. The choice then lasts as long as the page. */
function stored(use) {
  try {
    return use(localStorage);
  } catch {
    return null;
  }
}

export function switchTheme() {
  const next = (root.dataset.theme || system()) === 'dark' ? 'light' : 'dark';
  root.dataset.theme = next === system() ? '' : next;
  stored(storage => storage.setItem('theme', root.dataset.theme));
}

root.dataset.theme = stored(storage => storage.getItem('theme')) ?? '';
