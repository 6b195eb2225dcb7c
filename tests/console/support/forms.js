// Follows links and fills in forms by their visible labels.

async function clickAndLoad(page, target) {
  await Promise.all([page.waitForEvent('load'), target.click()]);
  return page.locator('main').innerText();
}

// Follows the first link with this name, and returns the text of the next page.
function follow(page, name) {
  return clickAndLoad(page, page.locator('main').getByRole('link', { name, exact: true }).first());
}

// Follows a link in the menu beside the heading.
async function choose(page, name) {
  await page.locator('.menu summary').click();
  return clickAndLoad(page, page.locator('.menu').getByRole('link', { name, exact: true }));
}

// Fills in the form that has this button, submits it, and returns the text of the next page. A value is a text, `true`
// for a checkbox, or a list with the option to select.
async function submit(page, name, fields = {}) {
  const button = page.getByRole('button', { name, exact: true });
  for (const [label, value] of Object.entries(fields)) {
    const field = page.locator('form', { has: button }).getByLabel(label, { exact: true });
    if (Array.isArray(value)) await field.selectOption(value);
    else await (value === true ? field.check() : field.fill(value));
  }
  return clickAndLoad(page, button);
}

module.exports = { choose, follow, submit };
