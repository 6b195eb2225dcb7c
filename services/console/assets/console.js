// Additions to all pages: the browser's time zone, periodic updates, filters, menus and the values of charts.
// Pages poll, because browsers allow only six open connections to a host.

const REFRESH_MS = 10_000;
const FILTER_DELAY_MS = 200;
const FOCUSABLE = 'a, button, input, textarea, summary, [tabindex]';
const FILTER = '.table > form input[type=search]';

/** @param {string} id */
const byId = (id, root = document) => /** @type {HTMLElement} */ (root.getElementById(id));
/** @param {unknown} error */
const reason = (error) => (error instanceof Error ? error.message : String(error));
const main = byId('content');

function rememberTimeZone() {
  if (document.cookie.split('; ').some((cookie) => cookie.startsWith('weir-zone='))) return;
  const zone = encodeURIComponent(Intl.DateTimeFormat().resolvedOptions().timeZone);
  document.cookie = `weir-zone=${zone}; Path=${document.documentElement.dataset.root}; SameSite=Lax`;
}

/** @param {string} url */
async function load(url) {
  const response = await fetch(url, { signal: AbortSignal.timeout(3 * REFRESH_MS) });
  if (response.status === 401) throw new Error('your session has ended');
  const page = new DOMParser().parseFromString(await response.text(), 'text/html');
  if (!response.ok) throw new Error(page.querySelector('[role=alert]')?.textContent ?? response.statusText);
  return page;
}

// An update must not discard the user's input or selection. It restores the focus and the scroll positions.
let isEdited = false;
function obstacle() {
  if (isEdited) return 'a form has your input; reload the page to continue';
  if (main.querySelector('select:focus')) return 'a list has the focus';
  const selection = getSelection();
  return selection && !selection.isCollapsed && main.contains(selection.anchorNode) ? 'text is selected' : '';
}

/**
 * Identifies a control across updates. Its position could belong to another row afterwards.
 * @param {Element} element
 */
function identity(element) {
  const attributes = ['href', 'name', 'aria-label'].map((name) => element.getAttribute(name));
  const label = element.matches('button') ? element.textContent : '';
  return JSON.stringify([element.tagName, ...attributes, element.closest('form')?.getAttribute('action'), label]);
}

/** @param {Element} fresh */
function replaceContent(fresh) {
  const controls = () => /** @type {HTMLElement[]} */ ([...main.querySelectorAll(FOCUSABLE)]);
  const focused = controls().find((control) => control === document.activeElement);
  const wanted = focused && identity(focused);
  const scrolled = [...main.querySelectorAll('.scroll')].map((area) => area.scrollLeft);
  const opened = [...main.querySelectorAll('details')].map((details) => details.open);
  const caret = focused instanceof HTMLInputElement ? focused.selectionStart : null;
  for (const kept of main.querySelectorAll('[data-keep]')) fresh.querySelector(`#${kept.id}`)?.replaceWith(kept);
  main.replaceChildren(...fresh.childNodes);
  main.querySelectorAll('details').forEach((details, at) => { details.open = opened[at] ?? details.open; });
  main.querySelectorAll('.scroll').forEach((area, at) => { area.scrollLeft = scrolled[at] ?? 0; });
  if (wanted) (controls().find((control) => identity(control) === wanted) ?? main).focus({ preventScroll: true });
  const active = document.activeElement;
  if (caret !== null && active instanceof HTMLInputElement) active.setSelectionRange(caret, caret);
}

async function loadSummary() {
  const summary = byId('summary');
  if (!summary?.dataset.source) return;
  const page = await load(summary.dataset.source).catch(() => null);
  if (summary.textContent !== page?.body.textContent) summary.replaceChildren(...(page?.body.childNodes ?? []));
}

// Counts the key presses in filters, so that a late response does not replace a newer one.
let [filtersTyped, filtersApplied] = [0, 0];

/**
 * Replaces the rows of a table. The field stays, so that a phone keeps its keyboard open.
 * @param {HTMLInputElement} field
 */
async function filter(field) {
  const [turn, form] = [++filtersTyped, /** @type {HTMLFormElement} */ (field.form)];
  await new Promise((resolve) => setTimeout(resolve, FILTER_DELAY_MS));
  if (turn !== filtersTyped) return;
  const url = `${form.action}?${new URLSearchParams(/** @type {any} */ (new FormData(form)))}`;
  const page = await load(url).catch(reason);
  if (turn !== filtersTyped) return;
  filtersApplied = turn;
  byId('stale').textContent = typeof page === 'string' ? `The filter was not applied: ${page}` : '';
  if (typeof page === 'string') return;
  const fresh = page.querySelector(`${FILTER}[name="${field.name}"]`)?.closest('form');
  if (!fresh?.parentElement) return;
  form.querySelector('.total')?.replaceChildren(fresh.querySelector('.total')?.textContent ?? '');
  while (form.nextSibling) form.nextSibling.remove();
  form.after(...[...fresh.parentElement.children].slice(1));
  history.replaceState(null, '', url);
}

/** @param {Event} event */
function onInput({ target }) {
  if (target instanceof HTMLInputElement && target.matches(FILTER)) filter(target);
  else if (target instanceof HTMLSelectElement && target.matches('.table > form select')) target.form?.requestSubmit();
  else isEdited = true;
  // A choice such as "no limit" has no amount.
  if (target instanceof HTMLSelectElement && target.value.startsWith('=')) {
    const amount = target.closest('.amount')?.querySelector('input');
    if (amount) amount.value = '';
  }
}

/** @param {Event} event */
function closeMenus(event) {
  const isEscape = event instanceof KeyboardEvent && event.key === 'Escape';
  for (const menu of document.querySelectorAll('details:is(.menu, .group)[open]')) {
    if (isEscape) menu.querySelector('summary')?.focus();
    if (isEscape || !event.composedPath().includes(menu)) menu.removeAttribute('open');
  }
}

/**
 * Shows the values of a chart at the pointer. A point has its position from 0 to 1, its time, and a value of each line.
 * @param {PointerEvent} event
 */
function showValues(event) {
  const svg = event.target instanceof Element ? event.target.closest('.plot svg') : null;
  main.querySelector('.tip')?.remove();
  main.querySelector('.cursor[d]')?.removeAttribute('d');
  const plot = svg?.parentElement;
  if (!svg || !plot?.dataset.points) return;
  const [box, outer] = [svg.getBoundingClientRect(), plot.getBoundingClientRect()];
  const share = (event.clientX - box.left) / box.width;
  /** @type {[number, string, ...string[]][]} */
  const points = JSON.parse(plot.dataset.points);
  const [at, time, ...values] = points.reduce((a, b) => (Math.abs(a[0] - share) <= Math.abs(b[0] - share) ? a : b));
  const labels = [...(plot.parentElement?.querySelectorAll('.legend span') ?? [])].map((label) => label.textContent);
  const tip = Object.assign(document.createElement('div'), { className: 'tip' });
  tip.textContent = [time, ...values.map((value, line) => `${labels[line]}: ${value}`)].join('\n');
  plot.append(tip);
  const x = box.left - outer.left + at * box.width;
  const left = at < 0.5 ? Math.min(x + 8, outer.width - tip.offsetWidth) : x - 8 - tip.offsetWidth;
  tip.style.left = `${Math.max(left, 0)}px`;
  const { width, height } = /** @type {SVGSVGElement} */ (svg).viewBox.baseVal;
  svg.querySelector('.cursor')?.setAttribute('d', `M${at * width},0V${height}`);
}

let updatedAt = new Date();
async function refresh() {
  const turn = filtersTyped;
  if (turn !== filtersApplied) return;
  let why = obstacle();
  try {
    const fresh = why ? null : byId('content', await load(location.href));
    if (turn !== filtersTyped) return;
    why ||= obstacle();
    if (fresh && !why) {
      replaceContent(fresh);
      main.toggleAttribute('data-refresh', fresh.hasAttribute('data-refresh'));
      updatedAt = new Date();
      loadSummary();
    }
  } catch (error) {
    why = reason(error);
  }
  const since = updatedAt.toLocaleTimeString([], { timeZoneName: 'short' });
  const [stale, text] = [byId('stale'), why && `Not updated since ${since}: ${why}`];
  if (stale.textContent !== text) stale.textContent = text;
}

async function keepFresh() {
  const button = byId('updated');
  let isPaused = false;
  const showAge = () => {
    const seconds = Math.max(Math.round((Date.now() - updatedAt.getTime()) / 1000), 0);
    const age = seconds < 120 ? `${seconds} s` : `${Math.floor(seconds / 60)} min`;
    button.textContent = `${isPaused ? 'paused, ' : ''}updated ${age} ago`;
  };
  const timer = setInterval(showAge, 1000);
  showAge();
  button.hidden = false;
  button.addEventListener('click', () => {
    isPaused = !isPaused;
    showAge();
  });
  while (main.hasAttribute('data-refresh')) {
    await new Promise((resolve) => setTimeout(resolve, REFRESH_MS));
    if (!isPaused && !document.hidden) await refresh();
    showAge();
  }
  clearInterval(timer);
}

rememberTimeZone();
loadSummary();
main.addEventListener('input', onInput);
for (const type of ['click', 'keyup']) document.addEventListener(type, closeMenus);
main.addEventListener('pointermove', showValues);
main.addEventListener('pointerdown', showValues);
if (main.hasAttribute('data-refresh')) keepFresh();
