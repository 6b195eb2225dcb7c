// Continues a search or a live tail by requesting one short step after another. The node keeps no state between the
// steps, so stopping or closing the tab ends all work.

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
const user = document.getElementById('user')?.textContent ?? '';

/** @type {AbortController | null} */
let running = null;

/** @param {AbortSignal} stop */
async function step(stop) {
  const signal = AbortSignal.any([stop, AbortSignal.timeout(STEP_TIME_MAX_MS)]);
  const response = await fetch(nextUrl().pathname, { method: 'POST', body: nextUrl().searchParams, signal });
  if (response.status === 401) throw new Error('your session has ended');
  const result = new DOMParser().parseFromString(await response.text(), 'text/html');
  stop.throwIfAborted();
  if (!response.ok) throw new Error(result.querySelector('[role=alert]')?.textContent ?? response.statusText);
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
    if (!signal.aborted) stop(`Stopped: ${error instanceof Error ? error.message : error}`);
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
  const update = () => byId('copy').toggleAttribute('disabled', !rows.querySelector(':checked'));
  all.hidden = false;
  listing.addEventListener('change', ({ target }) => {
    if (target === all) for (const box of rows.querySelectorAll('input')) box.checked = all.checked;
    // New messages would push the selected ones out of the table.
    if (isTail) stop('Stopped');
    update();
  });
  addEventListener('pageshow', update);
}

toggle.addEventListener('click', () => (running ? stop('Stopped') : run()));
more.addEventListener('click', (event) => {
  event.preventDefault();
  run();
});
rows.addEventListener('click', ({ target }) => {
  const isPlain = target instanceof Element && !target.closest('a, .select') && getSelection()?.isCollapsed;
  if (isPlain) target.closest('tr')?.querySelector('a')?.click();
});
document.addEventListener('click', ({ target }) => {
  if (target instanceof Element && target.closest('a, button')) remember();
}, { capture: true });
const wasRunning = restore();
enableSelection();
if (wasRunning && continues()) run();
else showControls(continues() ? 'Stopped' : '');
