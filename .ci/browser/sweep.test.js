// Tests the HTML report of a sweep through keyboard input.
import assert from "node:assert/strict";
import { MARKUP, looks, report, scratch, visit, wavetank } from "./harness.js";

const failing = report("sweep", 1, "sweep swarm --seeds 0..14 --plant ack_before_fsync", "--out", scratch("sweep"));

looks(failing);

visit("failures sort by number, and a copied command reproduces its failure", failing, async (page) => {
  const kind = page.locator("article").first();
  const seeds = async () => (await kind.locator("td:first-child").allTextContents()).map(Number);
  const before = await seeds();
  assert.ok(before.length > 2);
  for (const want of [before, before.toReversed()]) {
    await kind.getByRole("button", { name: /^seed/ }).press("Enter");
    assert.deepEqual(await seeds(), want);
  }
  await kind.locator("td button").first().press("Enter");
  await kind.getByText("Copied").waitFor();
  const copied = await page.evaluate(() => navigator.clipboard.readText());
  const run = JSON.parse(wavetank(1, copied.split("wavetank ")[1], "--format", "json"));
  assert.equal(run.seed, before.at(-1));
  assert.equal(run.violations[0].text, await kind.locator("td").nth(2).textContent());
});

const passing = report("metrics", 0, "sweep swarm --seeds 0..12", "--out", scratch("metrics"));

looks(passing);

visit("a metric has its distribution, and the command for its worst seed", passing, async (page) => {
  const row = page.locator(".metrics tr", { has: page.getByText("elections", { exact: true }) });
  const bars = await row.locator(".histogram i[title]").evaluateAll((bars) => bars.map((bar) => parseInt(bar.title)));
  assert.ok(bars.length > 2);
  assert.equal(bars.reduce((sum, seeds) => sum + seeds), 12);
  await row.locator("button").press("Enter");
  await row.getByText("Copied").waitFor();
  const [, command] = /wavetank (.+) --report/.exec(await page.evaluate(() => navigator.clipboard.readText()));
  const run = JSON.parse(wavetank(0, command, "--format", "json"));
  assert.equal(String(run.measures.elections), await row.locator("td").nth(5).textContent());
});

const titled = report("titled", 0, "sweep leader_crash --seeds 0..2", "--out", scratch("titled"), "--set", `title=${MARKUP}`);

visit("markup in a title is escaped", titled, async (page) => {
  assert.ok((await page.textContent("main")).includes(MARKUP));
});
