// What the tests of messages share.
const fs = require('node:fs');
const { assert, eventually } = require('./support');
const { produce } = require('./support/producer');

const range = (length) => Array.from({ length }, (_, index) => index);
const column = (page, name) => page.locator(`#rows > tr > .${name}`).allInnerTexts();
const reaches = (page, state) => page.locator(`#progress[data-state=${state}]`).innerText();
const press = (page, name) => page.getByRole('button', { name, exact: true }).click();

// Opens a listing and waits for its last step.
function list(page, path, state = 'Finished') {
  return eventually(async () => {
    await page.goto(path);
    assert.deepEqual(await page.locator('.missing, [role=alert]').allInnerTexts(), []);
    return reaches(page, state);
  });
}

// Opens a message inside the list, and returns its text.
async function openRow(page, index) {
  const row = page.locator('#rows > tr:not(.opened)').nth(index);
  await row.locator('.time a').click();
  await row.locator('.time [aria-expanded=true]').waitFor();
  return page.locator('.opened').innerText();
}

// Clicks, and returns the name and the text of the file.
async function download(page, control) {
  const [file] = await Promise.all([page.waitForEvent('download'), control.click()]);
  return [file.suggestedFilename(), fs.readFileSync(await file.path(), 'utf8')];
}

const topics = (suite) => ({
  async createTopic(name, batches = [], partitions = 1) {
    const settings = ['retention.ms=-1', 'max.message.bytes=20000000'].flatMap((setting) => ['--config', setting]);
    const size = ['--partitions', String(partitions), '--replication-factor', '1'];
    await suite.cluster.weir(['topic', 'create', name, ...size, ...settings]);
    for (const records of batches) await produce(suite.cluster, name, records);
  },

  async consume(topic, ...options) {
    const everything = ['--from=earliest', '--exit-at-end', '--output=json'];
    const lines = await suite.cluster.weir(['consume', topic, ...everything, ...options]);
    return lines.trim().split('\n').map(JSON.parse).map(({ key, value, headers }) => ({ key, value, headers }));
  },
});

module.exports = { column, download, list, openRow, press, range, reaches, topics };
