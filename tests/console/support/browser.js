// Drives Chromium, and records what must never happen: foreign requests, script errors, dialogs, policy violations.
const assert = require('node:assert/strict');
const { execFileSync } = require('node:child_process');
const axe = require('axe-core');
const { chromium } = require('playwright-core');
const { PASSWORD } = require('./cluster');
const { WAIT_MAX_MS, eventually } = require('./wait');

class Browser {
  #browser;
  #faults = [];

  static async launch(args = []) {
    // Debian's build of Chromium without the browser's own windows, which opens tabs in half the time.
    const executablePath = String(execFileSync('sh', ['-c', 'command -v chromium-headless-shell'])).trim();
    const browser = new Browser();
    browser.#browser = await chromium.launch({ executablePath, args: ['--disable-gpu', '--disable-quic', ...args] });
    return browser;
  }

  // Opens a tab with its own cookies, in which paths are relative to `url`, and logs in as `user` if there is one.
  // `origins` lists further origins that the test visits. The other options are those of a Playwright context.
  async open(url, { user, origins = [], ...options } = {}) {
    const defaults = { baseURL: url, ignoreHTTPSErrors: true, viewport: { width: 1400, height: 900 } };
    const context = await this.#browser.newContext({ ...defaults, timezoneId: 'UTC', ...options });
    context.setDefaultTimeout(Number(process.env.WAIT_MS ?? WAIT_MAX_MS));
    this.#watch(context, [url, ...origins].map((allowed) => new URL(allowed).origin));
    const page = await context.newPage();
    if (user) await eventually(() => logIn(page, url, user));
    return page;
  }

  #watch(context, origins) {
    const report = (fault) => this.#faults.push(fault);
    context.on('request', (request) => {
      if (!origins.includes(new URL(request.url()).origin)) report(`foreign request: ${request.url()}`);
    });
    context.on('weberror', (error) => report(`script error: ${error.error().stack}`));
    context.on('dialog', (dialog) => report(`dialog: ${dialog.message()}`) && dialog.dismiss());
    context.on('console', (message) => {
      // Chromium also logs each response with an error status, which tests cause on purpose.
      if (message.type() === 'error' && !message.text().startsWith('Failed to load resource')) report(message.text());
    });
  }

  // Closes all tabs, and fails if a fault occurred in any of them.
  async closeTabs() {
    await Promise.all(this.#browser.contexts().map((context) => context.close()));
    assert.deepEqual(this.#faults.splice(0), []);
  }

  close() {
    return this.#browser.close();
  }
}

async function logIn(page, url, user) {
  await page.goto(url);
  await page.locator('input[autocomplete=username]').fill(user);
  const password = page.locator('input[autocomplete=current-password]');
  await password.fill(PASSWORD);
  await Promise.all([page.waitForEvent('load'), password.press('Enter')]);
  assert.equal(await password.count(), 0, `${user} cannot log in`);
}

// Loads `path` until its main part matches. On a busy machine, a page may leave out what a broker reports late.
function shows(page, path, pattern) {
  return eventually(async () => {
    await page.goto(path);
    const text = await page.locator('main').innerText();
    assert.match(text, pattern);
    return text;
  }, Number(process.env.WAIT_MS ?? WAIT_MAX_MS));
}

// Runs axe on the current page: dark on a phone and light on a wide screen. With SCREENSHOTS=DIR, it checks all four
// combinations and saves a picture of each as NAME-SCHEME-WIDTH.png.
async function assertAccessible(page, name) {
  const directory = process.env.SCREENSHOTS;
  const looks = [...(directory ? [['light', 320], ['dark', 1400]] : []), ['dark', 320], ['light', 1400]];
  // Chromium may not paint a tab in the background, and a screenshot would wait for ever.
  if (directory) await page.bringToFront();
  // Input stops the periodic updates, which would replace elements while axe checks them.
  await page.locator('main').dispatchEvent('input');
  await page.evaluate(axe.source);
  for (const [colorScheme, width] of looks) {
    const look = `${name}-${colorScheme}-${width}`;
    await page.emulateMedia({ colorScheme, reducedMotion: 'reduce' });
    await page.setViewportSize({ width, height: 900 });
    if (directory) await page.screenshot({ path: `${directory}/${look}.png`, fullPage: true, caret: 'initial' });
    const { violations } = await page.evaluate(() => window.axe.run({ preload: false, resultTypes: ['violations'] }));
    assert.deepEqual(violations.map(({ id, nodes }) => `${look}: ${id}: ${nodes[0].html}`), []);
    assert(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `${look} is too wide`);
  }
}

module.exports = { Browser, assertAccessible, shows };
