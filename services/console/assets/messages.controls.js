// The controls of a message, the search form and the offset reset: folding, copying, presets and the date picker.

const FEEDBACK_MS = 2000;

/** @param {string} url */
async function load(url) {
  const response = await fetch(url);
  if (!response.ok) throw new Error(response.statusText);
  return response.text();
}

/**
 * The page may show only a part of a value, so the text comes from the node.
 * @param {string} url
 */
async function copy(url) {
  if (isSecureContext) {
    // Safari allows writing only during the click, but accepts a promise.
    const blob = load(url).then((text) => new Blob([text], { type: 'text/plain' }));
    return navigator.clipboard.write([new ClipboardItem({ 'text/plain': blob })]);
  }
  const text = await load(url);
  const fill = (/** @type {ClipboardEvent} */ event) => {
    event.clipboardData?.setData('text/plain', text);
    event.preventDefault();
  };
  document.addEventListener('copy', fill);
  const isCopied = document.execCommand('copy');
  document.removeEventListener('copy', fill);
  if (!isCopied) throw new Error('the browser refused');
}

/** @param {HTMLElement} button */
async function copyWithFeedback(button) {
  const label = (button.dataset.label ??= button.textContent ?? '');
  button.ariaLive = 'polite';
  button.textContent = await copy(button.dataset.copy ?? '').then(() => 'Copied', () => 'Not copied');
  setTimeout(() => { button.textContent = label; }, FEEDBACK_MS);
}

/** @param {Element} control */
const fieldOf = (control) => /** @type {HTMLInputElement} */ (control.closest('.combination')?.firstElementChild);

/** @param {Node | null} except */
function closePickers(except) {
  for (const picker of document.querySelectorAll('.picker[open]')) {
    if (!picker.contains(except)) picker.removeAttribute('open');
  }
}

document.addEventListener('click', ({ target }) => {
  if (!(target instanceof Element)) return;
  const button = target.closest('button');
  closePickers(button ? null : target);
  if (button?.matches('.fold')) button.ariaExpanded = String(button.ariaExpanded === 'false');
  if (button?.dataset.copy) copyWithFeedback(button);
  if (button?.closest('.combination')) {
    fieldOf(button).value = button.value;
    button.form?.requestSubmit();
  }
});
document.addEventListener('input', ({ target }) => {
  if (target instanceof HTMLInputElement && target.type === 'datetime-local') {
    fieldOf(target).value = target.value.replace('T', ' ');
    const option = target.dataset.selects && target.form?.querySelector(`option[value="${target.dataset.selects}"]`);
    if (option instanceof HTMLOptionElement) option.selected = true;
  }
});
document.addEventListener('keydown', ({ key }) => {
  if (key !== 'Escape') return;
  /** @type {HTMLElement | null} */ (document.querySelector('.picker[open] > summary'))?.focus();
  closePickers(null);
});
