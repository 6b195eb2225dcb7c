// Additions to all pages: the browser's time zone and periodic updates.
// Pages poll, because browsers allow only six open connections to a host.

const REFRESH_MS = 10_000;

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

// An update must not discard the user's input, focus, selection or scroll position.
let isEdited = false;
function isInUse() {
  const hasFocus = main !== document.activeElement && main.contains(document.activeElement);
  const isScrolled = [...main.querySelectorAll('.scroll')].some((area) => area.scrollLeft > 0);
  return isEdited || hasFocus || isScrolled || !getSelection()?.isCollapsed || main.querySelector('details[open]');
}

let updatedAt = new Date();
async function refresh() {
  const stale = byId('stale');
  try {
    const fresh = byId('content', await load(location.href));
    if (isInUse()) return;
    main.replaceChildren(...fresh.childNodes);
    main.toggleAttribute('data-refresh', fresh.hasAttribute('data-refresh'));
    updatedAt = new Date();
    stale.textContent = '';
  } catch (error) {
    const since = updatedAt.toLocaleTimeString([], { timeZoneName: 'short' });
    const text = `Not updated since ${since}: ${reason(error)}`;
    if (stale.textContent !== text) stale.textContent = text;
  }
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
    if (!isPaused && !document.hidden && !isInUse()) await refresh();
  }
  pause.hidden = true;
}

rememberTimeZone();
if (main.hasAttribute('data-refresh')) keepFresh();
