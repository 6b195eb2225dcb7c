// Continues a search or a live tail by requesting one short step after another. The node keeps no state between the
// steps, so stopping or closing the tab ends all work. A click on a row opens its message inside the list.

const TAIL_INTERVAL_MS = 1000;
const TAIL_ROWS_MAX = 200;
const STEP_TIME_MAX_MS = 60_000;

/** @param {string} id */
const byId = (id, root = document) => /** @type {HTMLElement} */ (root.getElementById(id));
const [listing, rows, toggle, more, activity] = ['listing', 'rows', 'toggle', 'more', 'activity'].map((id) => byId(id));
// The states are those of `State` in progress.rs.
const state = () => byId('progress').dataset.state;
const nextUrl = () => new URL(byId('progress').dataset.next ?? '', location.href);
const isTail = state() === 'Tailing';
const continues = () => isTail || state() === 'Searching';
const reason = (/** @type {unknown} */ error) => (error instanceof Error ? error.message : String(error));
const user = document.getElementById('user')?.textContent ?? '';

/** @type {AbortController | null} */
let running = null;

/**
 * @param {URL | string} url
 * @param {RequestInit & { signal: AbortSignal }} options
 */
async function load(url, options) {
  const signal = AbortSignal.any([options.signal, AbortSignal.timeout(STEP_TIME_MAX_MS)]);
  const response = await fetch(url, { ...options, signal });
  if (response.status === 401) throw new Error('your session has ended');
  const result = new DOMParser().parseFromString(await response.text(), 'text/html');
  options.signal.throwIfAborted();
  if (!response.ok) throw new Error(result.querySelector('[role=alert]')?.textContent ?? response.statusText);
  return result;
}

/** @param {AbortSignal} signal */
async function step(signal) {
  const result = await load(nextUrl().pathname, { method: 'POST', body: nextUrl().searchParams, signal });
  // New rows of a live tail could push the open message out of the list.
  if (isTail) closeMessage();
  byId('progress').replaceWith(byId('progress', result));
  rows[isTail ? 'prepend' : 'append'](...byId('rows', result).children);
  while (isTail && rows.children.length > TAIL_ROWS_MAX) rows.lastElementChild?.remove();
  showMissing(result.querySelector('.missing'));
}

/**
 * A search keeps the notes of earlier steps, because its result still lacks what they name.
 * @param {Element | null} note
 */
function showMissing(note) {
  if (isTail) document.querySelector('.missing')?.remove();
  const list = document.querySelector('.missing ul');
  if (note && !list) listing.before(note);
  const isNew = (/** @type {Element} */ item) => ![...(list?.children ?? [])].some((old) => old.isEqualNode(item));
  list?.append(...[...(note?.querySelectorAll('li') ?? [])].filter(isNew));
}

async function run() {
  if (running) return;
  const { signal } = (running = new AbortController());
  showControls(isTail ? 'Live' : 'Reading');
  try {
    do {
      if (isTail) await new Promise((resolve) => setTimeout(resolve, TAIL_INTERVAL_MS));
      signal.throwIfAborted();
      if (!isTail || !document.hidden) await step(signal);
    } while (continues());
    stop('');
    // Screen readers announce the result, but not each step.
    const result = { className: 'visually-hidden', textContent: byId('progress').innerText };
    activity.append(Object.assign(document.createElement('span'), result));
  } catch (error) {
    if (!signal.aborted) stop(`Stopped: ${reason(error)}`);
  }
}

/** @param {string} message */
function stop(message) {
  running?.abort();
  running = null;
  showControls(message);
  remember();
}

// Browsers do not keep these pages for the Back button, so the entry in the history holds the results.
function remember() {
  for (const box of rows.querySelectorAll('input')) box.toggleAttribute('checked', box.checked);
  const parts = [document.querySelector('.missing'), byId('progress'), rows.closest('table')];
  const html = parts.map((part) => part?.outerHTML ?? '').join('');
  try {
    history.replaceState({ html, user, isRunning: running !== null, top: scrollY }, '');
  } catch {
    // The state exceeds a limit of the browser. Back then shows an earlier state or the first page.
  }
}

/** Returns whether the listing was running when the user left it. */
function restore() {
  const [navigation] = /** @type {PerformanceNavigationTiming[]} */ (performance.getEntriesByType('navigation'));
  const saved = history.state;
  if (navigation?.type !== 'back_forward' || saved?.user !== user) {
    history.replaceState(null, '');
    return true;
  }
  const page = new DOMParser().parseFromString(saved.html, 'text/html');
  byId('progress').replaceWith(byId('progress', page));
  rows.replaceChildren(...byId('rows', page).children);
  document.querySelector('.missing')?.remove();
  showMissing(page.querySelector('.missing'));
  scrollTo(0, saved.top);
  return saved.isRunning;
}

/** @param {string} message */
function showControls(message) {
  activity.textContent = message;
  activity.classList.toggle('running', running !== null);
  toggle.textContent = running ? 'Stop' : 'Continue';
  toggle.hidden = !running && (state() === 'Finished' || state() === 'PageFull');
  more.hidden = state() !== 'PageFull';
  more.setAttribute('href', nextUrl().href);
}

function enableSelection() {
  const all = document.getElementById('all');
  if (!(all instanceof HTMLInputElement)) return;
  const update = () => {
    const isEmpty = !rows.querySelector(':checked');
    byId('copy').toggleAttribute('disabled', isEmpty);
    // A live tail has no results other than its rows.
    byId('download').hidden = isTail && isEmpty;
  };
  all.hidden = false;
  listing.addEventListener('change', ({ target }) => {
    if (target === all) for (const box of rows.querySelectorAll('input')) box.checked = all.checked;
    // New messages would push the selected ones out of the table.
    if (isTail) stop('Stopped');
    update();
  });
  addEventListener('pageshow', update);
}

/** @type {AbortController | null} */
let opening = null;

/** @param {Element} row */
const linkOf = (row) => /** @type {HTMLAnchorElement} */ (row.querySelector('.time a'));

function closeMessage() {
  opening?.abort();
  rows.querySelector('.opened')?.remove();
  rows.querySelector('.time [aria-expanded]')?.removeAttribute('aria-expanded');
}

/**
 * Shows a message below its row, which keeps its place on the screen. Returns false if another click replaced it.
 * @param {Element} row
 */
async function openMessage(row, href = linkOf(row).href) {
  if (isTail) stop('Stopped');
  opening?.abort();
  const { signal } = (opening = new AbortController());
  const [url, opened] = [new URL(href), Object.assign(document.createElement('tr'), { className: 'opened' })];
  const cell = Object.assign(opened.insertCell(), { colSpan: listing.querySelectorAll('thead tr > *').length });
  url.searchParams.set('inline', 'on');
  try {
    cell.append(...(await load(url, { signal })).body.children);
    // The notes of the list have this class.
    cell.querySelector('.missing')?.classList.remove('missing');
  } catch (error) {
    if (signal.aborted) return false;
    const alert = { className: 'note bad', role: 'alert', textContent: `Cannot open the record: ${reason(error)}` };
    cell.append(Object.assign(document.createElement('p'), alert));
  }
  const { top } = row.getBoundingClientRect();
  closeMessage();
  row.after(opened);
  linkOf(row).ariaExpanded = 'true';
  scrollBy(0, row.getBoundingClientRect().top - top);
  cell.querySelector('[data-step=previous]')?.toggleAttribute('disabled', !row.previousElementSibling);
  cell.querySelector('[data-step=next]')?.toggleAttribute('disabled', !opened.nextElementSibling && more.hidden === true);
  return true;
}

/**
 * Opens the message above or below at the same place on the screen, so that the pointer stays on the button.
 * @param {Element} row
 * @param {string} direction
 */
async function openNeighbour(row, direction) {
  const below = () => row.nextElementSibling?.nextElementSibling;
  if (direction === 'next' && !below()) await run();
  const neighbour = direction === 'next' ? below() : row.previousElementSibling;
  const top = () => rows.querySelector('.opened')?.getBoundingClientRect().top ?? 0;
  const before = top();
  if (!neighbour || !(await openMessage(neighbour))) return;
  scrollBy(0, top() - before);
  const button = /** @type {HTMLElement | null} */ (rows.querySelector(`[data-step=${direction}]:enabled`));
  (button ?? linkOf(neighbour)).focus({ preventScroll: true });
}

/** @param {MouseEvent} event */
function clickInRows(event) {
  const { target } = event;
  if (!(target instanceof Element) || event.ctrlKey || event.metaKey || event.shiftKey) return;
  const [row, control] = [target.closest('tr'), target.closest('a, button')];
  const owner = row?.matches('.opened') ? row.previousElementSibling : null;
  if (owner && control instanceof HTMLElement && control.dataset.step) {
    openNeighbour(owner, control.dataset.step);
  } else if (owner && control instanceof HTMLAnchorElement && 'inline' in control.dataset) {
    event.preventDefault();
    openMessage(owner, control.href).then(() => linkOf(owner).focus({ preventScroll: true }));
  } else if (row && !owner && !target.closest('.select')) {
    if (control ? control !== linkOf(row) : !getSelection()?.isCollapsed) return;
    event.preventDefault();
    if (linkOf(row).ariaExpanded) closeMessage();
    else openMessage(row);
  }
}

toggle.addEventListener('click', () => (running ? stop('Stopped') : run()));
more.addEventListener('click', (event) => {
  event.preventDefault();
  run();
});
rows.addEventListener('click', clickInRows);
document.addEventListener('click', ({ target }) => {
  if (target instanceof Element && target.closest('a, button')) remember();
}, { capture: true });
const wasRunning = restore();
enableSelection();
if (wasRunning && continues()) run();
else showControls(continues() ? 'Stopped' : '');
