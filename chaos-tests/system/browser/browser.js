// What all tests do with a tab.
'use strict';

const assert = require('node:assert/strict');
const axe = require('axe-core');
const { PATIENCE_MS, until } = require('./cluster');

const WIDE = { width: 1280, height: 800 };
const NARROW = { width: 320, height: 700 };

// Runs in each page. A page leaves a master that stalls for half a second, which would interrupt any test on a busy
// machine. So its probes of the other masters fail until `letLeave`.
function stayAtMaster() {
  const send = window.fetch.bind(window);
  window.fetch = (target, options) => {
    const { origin, pathname } = new URL(target, location.href);
    const isBlocked = pathname === '/health' && origin !== location.origin && !window.mayLeave;
    return isBlocked ? Promise.reject(new TypeError('the test keeps this page at its master')) : send(target, options);
  };
}

// Lets the present page of a tab go to another master.
const letLeave = (tab) => tab.evaluate(() => { window.mayLeave = true; });

// Runs a test in a tab of a new profile. An error of a script, a dialog or a violation of the pages' policy fails it.
async function inTab(browser, name, test, options) {
  const begun = Date.now();
  const context = await browser.newContext({ viewport: WIDE, ...options });
  const problems = [];
  context.setDefaultTimeout(PATIENCE_MS);
  context.on('weberror', (error) => problems.push(error.error().stack));
  context.on('dialog', (dialog) => { problems.push(`dialog: ${dialog.message()}`); dialog.dismiss(); });
  context.on('console', (message) => { if (/Content Security Policy/.test(message.text())) problems.push(message.text()); });
  await context.addInitScript(stayAtMaster);
  const tab = await context.newPage();
  try {
    await test(tab);
    assert.deepEqual(problems, []);
    console.log(`ok  ${name} (${((Date.now() - begun) / 1000).toFixed(1)} s)`);
  } catch (error) {
    console.log(`FAILED  ${name}`, problems, tab.url(), await tab.innerText('body', { timeout: 5000 }).catch(String));
    throw error;
  } finally {
    await context.close();
  }
}

// Goes to a page, again if the master has not applied its object yet.
const open = (tab, master, path) => until(`${path} is there`, async () => (await tab.goto(master.origin + path)).ok());
const shows = (tab, selector, hasText) => tab.locator(selector, { hasText }).filter({ visible: true }).first().waitFor();
const isLive = (tab) => shows(tab, '#age', /^live/);
const click = (tab, name, role = 'link') => tab.getByRole(role, { name, exact: true }).first().click();

// No violation of a rule of axe-core, light and dark, and no sideways scrolling in a narrow window.
async function audit(tab, name) {
  await tab.evaluate(axe.source);
  const variants = [['light', 'light', WIDE, {}], ['dark', 'dark', WIDE, { runOnly: ['color-contrast', 'link-in-text-block'] }], ['narrow', 'light', NARROW]];
  for (const [variant, colorScheme, size, rules] of variants) {
    await tab.emulateMedia({ colorScheme });
    await tab.setViewportSize(size);
    if (process.env.SCREENSHOTS) await tab.screenshot({ path: `${process.env.SCREENSHOTS}/${name}-${variant}.png`, fullPage: true, caret: 'initial' });
    assert(await tab.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `${name}, ${variant}: wider than the window`);
    if (!rules) continue;
    const violations = await tab.evaluate(async (options) => {
      const { violations } = await axe.run({ ...options, preload: false, resultTypes: ['violations'] });
      return violations.flatMap(({ id, nodes }) => nodes.map((node) => `${id}: ${node.html} ${node.failureSummary}`));
    }, rules);
    assert.deepEqual(violations, [], `${name}, ${variant}: ${violations.join('\n')}`);
  }
  await tab.setViewportSize(WIDE);
}

module.exports = { audit, click, inTab, isLive, letLeave, open, shows };
