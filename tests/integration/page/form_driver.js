// Opens, fills and saves forms inside the page, for edit_forms_test.py. It uses only the page's buttons and inputs, but
// saves the many WebDriver requests that the mouse and keyboard would take.
const all = selector => [...document.querySelectorAll(selector)];
const nameOf = element => (element.getAttribute('aria-label') ?? element.innerText).split('\n')[0].trim();

async function until(what, read) {
  for (const deadline = Date.now() + 25000; Date.now() < deadline;) {
    await new Promise(resolve => setTimeout(resolve, 2));
    const value = read();
    if (value) return value;
  }
  throw new Error(`timed out waiting for ${what}; the page shows ${document.body.innerText}`);
}

const stateOf = input => ({
  value: input.type === 'checkbox' ? input.checked : input.value,
  meaning: input.placeholder ?? input.querySelector('[value=""]')?.text.slice(1, -1) ?? '',
  options: input.options && [...input.options].map(option => option.value),
});

window.formDriver = {
  /** Clicks the buttons that open a form, and returns its fields by name. */
  async open(buttons) {
    all('dialog .close, .toast .close').forEach(button => button.click());
    for (const name of buttons) {
      (await until(name, () => all('main :is(button, summary)')
        .find(one => nameOf(one) === name && one.checkVisibility() && !one.disabled))).click();
    }
    await until('the form', () => all('dialog[open] form').length);
    all('dialog .groups [aria-expanded=false]').forEach(button => button.click());
    await until('the groups', () => !all('dialog [aria-expanded=false]').length);
    return Object.fromEntries(all('dialog [id^=field-]:is(input, select, textarea)')
      .map(input => [input.id.slice('field-'.length), stateOf(input)]));
  },

  /** Returns the field that has an error, if any, and the error. Both are empty if the form was saved. */
  async save(values) {
    for (const [name, value] of Object.entries(values)) {
      const input = document.getElementById(`field-${name}`);
      if (input.options) await until(`the option ${value}`, () => stateOf(input).options.includes(value));
      if (input.type === 'checkbox') input.click();
      else Object.assign(input, { value }).dispatchEvent(new Event('input'));
    }
    const [button] = await until('Save', () => all('dialog .primary:enabled').length && all('dialog .primary'));
    button.click();
    await until('the answer', () => button.getAttribute('aria-busy') !== 'true' || !button.isConnected);
    const errors = all('dialog :is(small.error, [role=alert])').map(error => error.innerText).join('\n');
    return [all('dialog [aria-invalid]')[0]?.id.slice('field-'.length) ?? '', errors];
  },
};
