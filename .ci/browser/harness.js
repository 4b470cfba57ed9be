// Helpers for testing HTML reports. `report` writes a report. `visit` defines a test of it, which also fails on
// any network request, console message or script error. `looks` runs the common checks and saves screenshots.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { after, test } from "node:test";
import { pathToFileURL } from "node:url";
import { chromium } from "playwright-core";

/** Text that logs a console error if a page interprets it as markup. */
export const MARKUP = "</script><img src=x onerror=console.error(1)>";

export const browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args: ["--disable-gpu"] });
after(() => browser.close());

/** Returns a path under target/pages, after removing anything that is there. */
export function scratch(name) {
  const place = path.resolve("target/pages", name);
  fs.rmSync(place, { recursive: true, force: true });
  fs.mkdirSync(path.dirname(place), { recursive: true });
  return place;
}

/** Runs wavetank with the words of `line` followed by `more`, asserts that it exits with `code`, and returns stdout. */
export function wavetank(code, line, ...more) {
  const done = spawnSync(process.env.WAVETANK, [...line.split(" "), ...more], { encoding: "utf8" });
  assert.equal(done.status, code, `${line}\n${done.error ?? done.stdout + done.stderr}`);
  return done.stdout;
}

/** Runs wavetank with `--report`, and returns the path of the report. */
export function report(name, code, line, ...more) {
  const file = scratch(`${name}.html`);
  wavetank(code, line, ...more, "--report", file);
  return file;
}

export const drawn = (page) => page.evaluate(() => new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done))));

export function visit(name, file, body) {
  test(name, async (t) => {
    const permissions = ["clipboard-read", "clipboard-write"];
    const page = await browser.newPage({ viewport: { width: 1440, height: 900 }, permissions, offline: true });
    t.after(() => page.close());
    const [address, complaints] = [pathToFileURL(file).href, []];
    page.on("request", (request) => request.url().startsWith(address) || complaints.push(request.url()));
    page.on("console", (message) => complaints.push(message.text()));
    page.on("pageerror", (error) => complaints.push(error.stack));
    await page.goto(address);
    await drawn(page);
    assert.deepEqual(complaints, []);
    await body(page);
    await drawn(page);
    assert.deepEqual(complaints, []);
    assert.equal(await page.locator("img").count(), 0);
  });
}

export function looks(file, more = () => {}) {
  visit(`${path.basename(file)} is small, has two colour schemes and fits a narrow window`, file, async (page) => {
    assert.ok(fs.statSync(file).size < 2e6);
    const grounds = new Set();
    for (const colorScheme of ["dark", "light"]) {
      await page.emulateMedia({ colorScheme });
      await drawn(page);
      await page.screenshot({ path: file.replace(/\.html$/, `-${colorScheme}.png`) });
      grounds.add(await page.evaluate(() => getComputedStyle(document.body).backgroundColor));
    }
    assert.equal(grounds.size, 2);
    await more(page);
    await page.setViewportSize({ width: 600, height: 800 });
    assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth));
  });
}
