// A tab of Chromium that notes every error, and the checks that hold for every view.
const assert = require("node:assert/strict");

const axe = require("axe-core");
const { chromium } = require("playwright-core");

const { PATIENCE_MS, until } = require("./cluster.cjs");

const WIDE = { width: 1360, height: 900 };
const PHONE = { width: 390, height: 844 };

function launch(executablePath, args = []) {
  return chromium.launch({ executablePath, args });
}

class Tab {
  /** With cookies of its own. */
  static async open(browser, node, options = {}) {
    const context = await browser.newContext({ viewport: WIDE, baseURL: `${node.url}/console/`, ...options });
    context.setDefaultTimeout(PATIENCE_MS);
    return new Tab(await context.newPage(), new URL(node.url).hostname);
  }

  /** A request to any host but `ownHost` is an error. */
  constructor(page, ownHost) {
    this.page = page;
    this.errors = [];
    /** Text of browser errors that a step brings about. */
    this.expected = null;
    const isFault = (line) => line.type() === "error" && !(this.expected && line.text().includes(this.expected));
    const origin = (url) => new URL(url).hostname;
    page.on("console", (line) => isFault(line) && this.errors.push(`${line.text()} (${page.url()})`));
    page.on("pageerror", (error) => this.errors.push(String(error)));
    page.on("dialog", (dialog) => this.errors.push(`a script opened a dialog: ${dialog.message()}`));
    page.on("request", (request) => origin(request.url()) === ownHost || this.errors.push(request.url()));
  }

  go(view, query = {}) {
    return this.page.goto(`./${view}?${new URLSearchParams(query)}`);
  }

  /** Waits until an element holds this text. */
  sees(text, selector = "main") {
    assert.ok(text, "without a text any element would do");
    return this.page.locator(selector).filter({ hasText: text }).first().waitFor();
  }

  /** The dialog's field with this name, whatever is said below it. */
  field(name) {
    return this.page.locator(`dialog label:has(> span:text-is("${name}")) input`);
  }

  /** Presses Tab until the element has the focus. */
  async tabTo(locator) {
    const stops = await this.page.locator("a, button, input, select, [tabindex]").count();
    for (let stop = 0; stop <= stops; stop++) {
      if (await locator.evaluate((element) => element === document.activeElement)) return;
      await this.page.keyboard.press("Tab");
    }
    assert.fail(`Tab does not lead to ${locator}`);
  }

  /** Whether all of the element is on the screen, and nothing clips or covers its ends. */
  isInSight(locator) {
    return locator.evaluate((element) => {
      const corners = ({ left, right, top, bottom }) => [[left + 3, top + 3], [right - 3, bottom - 3]];
      const points = Array.from(element.getClientRects()).flatMap(corners);
      const isWhole = points.length > 0 && element.scrollWidth <= element.clientWidth;
      return isWhole && points.every((point) => element.contains(document.elementFromPoint(...point)));
    });
  }

  /** Presses Enter on an element, as a user without a mouse does. */
  async press(locator) {
    await locator.focus();
    assert.ok(await locator.evaluate((element) => element === document.activeElement), `no focus on ${locator}`);
    await this.page.keyboard.press("Enter");
  }

  /** Presses Enter on an element that loads another page. */
  async follow(locator) {
    await Promise.all([this.page.waitForEvent("load"), this.press(locator)]);
  }

  /** Holds back requests to these URLs. `next` gives the route of the oldest, and `release` lets all others pass. */
  async hold(pattern) {
    let held = [];
    await this.page.route(pattern, (route) => (held ? held.push(route) : route.continue()));
    const release = () => {
      const passing = held.map((route) => route.continue());
      held = null;
      return Promise.all(passing);
    };
    return { next: () => until(`the page requests ${pattern}`, () => held.shift()), release };
  }

  async signIn(token) {
    await this.go("sign-in");
    await this.page.getByLabel("Token").fill(token);
    await this.follow(this.page.getByRole("button", { name: "Sign in" }));
  }

  async axeFindings(options) {
    if (await this.page.evaluate(() => !window.axe)) await this.page.evaluate(axe.source);
    const run = async (options) => {
      const { violations } = await window.axe.run({ resultTypes: ["violations"], preload: false, ...options });
      return violations.flatMap(({ id, nodes }) => nodes.map((node) => `${id}: ${node.html} ${node.failureSummary}`));
    };
    return this.page.evaluate(run, options);
  }

  /** No text has become markup or acts on its neighbours, and the browser has logged no error. */
  async checkText() {
    const where = this.page.url();
    assert.equal(await this.page.locator("main img, dialog img, body script, [onerror]").count(), 0, where);
    const text = await this.page.locator("html").textContent();
    assert.ok(!text.includes("\u001b") && !text.includes("\u202e"), `hidden characters in ${where}`);
    assert.deepEqual(this.errors, []);
  }

  /** Also: axe finds nothing in either theme, and nothing sticks out on a phone. */
  async checkAll() {
    const { page } = this;
    assert.deepEqual(await this.axeFindings({}), [], `${page.url()}, light`);
    await page.emulateMedia({ colorScheme: "dark" });
    await page.setViewportSize(PHONE);
    const overflow = await page.evaluate(() => {
      // A card clips what does not fit.
      const boxes = [document.documentElement, ...document.querySelectorAll(".card, dialog[open]")];
      return boxes.filter((box) => box.scrollWidth > box.clientWidth).map((box) => box.outerHTML.slice(0, 200));
    });
    assert.deepEqual(overflow, [], `${page.url()} at ${PHONE.width} px`);
    await page.setViewportSize(WIDE);
    assert.deepEqual(await this.axeFindings({ runOnly: ["color-contrast"] }), [], `${page.url()}, dark`);
    await page.emulateMedia({ colorScheme: "light" });
    await this.checkText();
  }
}

module.exports = { PHONE, Tab, WIDE, launch };
