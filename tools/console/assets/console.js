// Additions to all pages: the browser's time zone and periodic updates.
// Pages poll, because browsers allow only six open connections to a host.

const REFRESH_MS = 10_000;
const FOCUSABLE = 'a, button, input, textarea, summary, [tabindex]';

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
  main.replaceChildren(...fresh.childNodes);
  main.querySelectorAll('details').forEach((details, at) => { details.open = opened[at] ?? details.open; });
  main.querySelectorAll('.scroll').forEach((area, at) => { area.scrollLeft = scrolled[at] ?? 0; });
  if (wanted) (controls().find((control) => identity(control) === wanted) ?? main).focus({ preventScroll: true });
}

let updatedAt = new Date();
async function refresh() {
  let why = obstacle();
  try {
    const fresh = why ? null : byId('content', await load(location.href));
    why ||= obstacle();
    if (fresh && !why) {
      replaceContent(fresh);
      main.toggleAttribute('data-refresh', fresh.hasAttribute('data-refresh'));
      updatedAt = new Date();
    }
  } catch (error) {
    why = reason(error);
  }
  const since = updatedAt.toLocaleTimeString([], { timeZoneName: 'short' });
  const [stale, text] = [byId('stale'), why && `Not updated since ${since}: ${why}`];
  if (stale.textContent !== text) stale.textContent = text;
}

async function keepFresh() {
  const pause = byId('pause');
  let isPaused = false;
  pause.hidden = false;
  pause.addEventListener('click', () => {
    isPaused = !isPaused;
    pause.textContent = isPaused ? 'Resume updates' : 'Pause updates';
  });
  main.addEventListener('input', () => { isEdited = true; });
  while (main.hasAttribute('data-refresh')) {
    await new Promise((resolve) => setTimeout(resolve, REFRESH_MS));
    if (!isPaused && !document.hidden) await refresh();
  }
  pause.hidden = true;
}

rememberTimeZone();
if (main.hasAttribute('data-refresh')) keepFresh();
