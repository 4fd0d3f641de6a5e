// One check of one page, opened from disk in Chromium without a network: browser.cjs CHECK FILE ...
const assert = require("node:assert/strict");
const { existsSync } = require("node:fs");
const { delimiter, join } = require("node:path");
const { pathToFileURL } = require("node:url");
const axe = require("axe-core");
const { chromium } = require("playwright-core");

const [check, file, ...rest] = process.argv.slice(2);
const complaints = [];
const shot = (name) => join(process.env.WORK, "screenshots", `${name}.png`);
const says = (page, where, hasText) => page.locator(where, { hasText }).first().waitFor();

async function open(browser, options = {}) {
  const page = await browser.newPage({ viewport: { width: 1240, height: 900 }, offline: true, reducedMotion: "reduce", ...options });
  page.setDefaultTimeout(60_000);
  page.on("pageerror", (error) => complaints.push(error.stack));
  page.on("request", (request) => { if (!request.isNavigationRequest()) complaints.push(`loads ${request.url()}`); });
  await page.goto(pathToFileURL(file).href);
  return page;
}

async function inBothThemes(page, act) {
  for (const colorScheme of ["light", "dark"]) {
    await page.emulateMedia({ colorScheme });
    await act(colorScheme);
  }
}

// All rules that axe applies by default, and WCAG 2.2's size of targets.
async function audit(page, part) {
  await page.evaluate(axe.source);
  await inBothThemes(page, async (theme) => {
    const options = { preload: false, resultTypes: ["violations"], rules: { "target-size": { enabled: true } } };
    const found = await page.evaluate(async ([part, options]) => (await axe.run(part ?? document, options)).violations, [part, options]);
    complaints.push(...found.map(({ id, nodes }) => `${theme}: ${id} (${nodes.length}): ${nodes[0].html} ${nodes[0].failureSummary}`));
  });
}

const checks = {
  async picture(browser, name) {
    const page = await open(browser);
    const clip = { x: 0, y: 0, width: 1240, height: 2400 };
    await inBothThemes(page, (theme) => page.screenshot({ path: shot(`${name}-${theme}`), fullPage: true, clip }));
    return page;
  },

  async accessible(browser, name) {
    const page = await checks.picture(browser, name);
    const plain = await open(browser, { javaScriptEnabled: false });
    const texts = (of) => of.evaluate(() => [...document.querySelectorAll("h1, h2, h3, main table, main li")]
      .filter((one) => one.checkVisibility()).map((one) => one.textContent));
    assert.deepEqual(await texts(plain), await texts(page), "the same text and tables without scripts");
    assert.equal(await plain.locator("button:visible, input:visible").count(), 0, "controls that need scripts");
    // axe passes over what is folded: the first two of each section stand for all.
    await page.evaluate(() => document.querySelectorAll("section").forEach((section) =>
      [...section.querySelectorAll("details")].slice(0, 2).forEach((one) => { one.open = true; })));
    await audit(page);
    await page.setViewportSize({ width: 375, height: 700 });
    if (await page.evaluate(() => document.documentElement.scrollWidth > innerWidth)) complaints.push("wider than a phone");
  },

  async filter(browser, words) {
    const page = await open(browser);
    await page.fill("#filter", words);
    await says(page, "#filtered", /^1 run$/);
    await says(page, "#runs tbody tr:not([hidden])", words);
  },

  async opens(browser, violations) {
    const page = await open(browser);
    const ms = await page.evaluate(() => new Promise((done) => requestAnimationFrame(() => setTimeout(() => done(performance.now())))));
    console.log(`loaded and painted after ${(ms / 1e3).toFixed(1)} s; ${violations} violations. ${await page.textContent("#held")}`);
    assert.equal(await page.locator(".card details tbody tr, .card .further li").count(), +violations);
    assert.match(await page.textContent("#held"), /^To limit its size.* and all .* that are part of violations/);
    assert(ms < 4000);
  },

  // The page must say of a send what the history says.
  async explore(browser, send, beside) {
    const op = JSON.parse(send);
    const message = `sent to ${op.key}: message ${op.value} at offset ${op.offset}`;
    const page = await open(browser);
    await page.click("#operations summary");
    const named = page.locator("#operations button").first();
    await named.click();
    await says(page, "#chosen h3", `Operation ${await named.textContent()}:`);
    if (beside) {
      await page.setInputFiles("#whole", file);
      await says(page, "#opened", "does not belong");
      await page.setInputFiles("#whole", beside);
      await says(page, "#opened", "are available");
    }

    await page.evaluate((time) => { location.hash = `t=${time - 0.00002}-${time}`; }, op.time / 1e9);
    await page.fill("#client", String(op.process));
    await page.locator("#c-operations").scrollIntoViewIfNeeded();
    await page.locator("#listed button", { hasText: new RegExp(`^${op.index}$`) }).waitFor({ state: "attached" });
    await says(page, "#in-view", /^\d operations? in view/);
    await page.click("#c-operations", { position: { x: 1000, y: 200 } });
    await says(page, "#chosen pre", message);
    await page.fill("#client", "");

    await page.fill("#find-key", op.key);
    for (const by of ["offset", "value"]) {
      await page.selectOption("#find-by", by);
      await page.fill("#find", String(op[by]));
      await page.press("#find", "Enter");
      await says(page, "#hits tr", message);
    }
    await page.locator("#hits tr", { hasText: message }).locator("button").first().click();
    for (let times = 0; times < 4; times += 1) await page.click('[data-move="-"]');
    await page.evaluate(() => document.getElementById("explorer").scrollIntoView());
    await page.screenshot({ path: shot(beside ? "operations-thinned" : "operations") });
    await audit(page, "#explorer");
  },
};

(async () => {
  const places = ["chromium", "google-chrome"].flatMap((name) => process.env.PATH.split(delimiter).map((dir) => join(dir, name)));
  const executablePath = process.env.CHROMIUM ?? places.find(existsSync);
  assert(executablePath, "no browser: install chromium, or name one in CHROMIUM");
  const browser = await chromium.launch({ executablePath, args: ["--disable-gpu", "--disable-quic"] });
  try {
    await checks[check](browser, ...rest);
  } finally {
    await browser.close();
    for (const complaint of complaints) console.error(complaint);
  }
  process.exitCode = complaints.length ? 1 : 0;
  console.log(`${check}: ${complaints.length ? "FAILED" : "ok"}: ${file}`);
})();
