// The form of a delivery. Its preview and its errors appear in place, because a new page would lack the typed secrets.

const form = /** @type {HTMLFormElement} */ (document.querySelector('.editor'));
const result = /** @type {HTMLElement} */ (document.getElementById('preview'));

/** @param {string} className @param {string} textContent */
const paragraph = (className, textContent) => Object.assign(document.createElement('p'), { className, textContent });

/**
 * Shows the result of a step that changes nothing, and returns whether it has succeeded.
 * @param {string} step
 */
async function test(step) {
  const body = new URLSearchParams(/** @type {any} */ (new FormData(form)));
  body.set('step', step);
  result.replaceChildren(paragraph('muted', 'Testing the destination…'));
  try {
    const response = await fetch(form.action, { method: 'POST', body });
    if (response.status === 401) throw new Error('your session has ended; log in again in another tab');
    const page = new DOMParser().parseFromString(await response.text(), 'text/html');
    const found = page.querySelector(response.ok ? '#preview' : '[role=alert]');
    if (!found) throw new Error(`status ${response.status}`);
    result.replaceChildren(...(response.ok ? found.childNodes : [found]));
    return response.ok;
  } catch (error) {
    result.replaceChildren(paragraph('note bad', `The test failed: ${error instanceof Error ? error.message : error}`));
    return false;
  }
}

form.addEventListener('submit', async (event) => {
  const isPreview = event.submitter?.getAttribute('value') === 'preview';
  const hasSecret = [...form.querySelectorAll('input')].some((input) => input.type === 'password' && input.value);
  if (!isPreview && !hasSecret) return;
  event.preventDefault();
  if (result.ariaBusy) return;
  result.ariaBusy = 'true';
  document.querySelector('main > [role=alert]')?.remove();
  const hasPassed = await test(isPreview ? 'preview' : 'check');
  result.ariaBusy = null;
  if (hasPassed && !isPreview) form.submit();
  else result.firstElementChild?.scrollIntoView({ block: 'nearest' });
});

form.addEventListener('input', () => {
  if (result.querySelector('.note') && !result.querySelector('.outdated')) {
    result.prepend(paragraph('muted outdated', 'The form has changed since this result.'));
  }
});
