// Tests the HTML reports of `study`, `tune` and `compare` through keyboard input.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { MARKUP, looks, report, scratch, visit } from "./harness.js";

const line = "study election_timeout_price --seeds 0..4 --vary election_timeout=1s..2s,150ms..300ms,300ms..600ms";
const study = report("study", 0, line, "--out", scratch("study"));

looks(study);

visit("cells sort by duration, not alphabetically, and arrow keys move through the plot", study, async (page) => {
  await page.getByRole("button", { name: "election_timeout" }).press("Enter");
  const sorted = await page.locator(".table td:nth-child(2)").allTextContents();
  assert.deepEqual([...new Set(sorted)], ["150ms..300ms", "300ms..600ms", "1s..2s"]);
  assert.equal(await page.locator(".heat td b").count(), 6);
  for (const [key, end] of [["ArrowRight", /=1s\.\.2s/], ["ArrowLeft", /=150ms/]]) {
    for (let i = 0; i < 6; i++) await page.keyboard.press(key);
    assert.match(await page.textContent("figcaption"), end);
  }
});

const varied = ["--vary", "hosts=3", `title=">${MARKUP}`, "--out", scratch("varied")];

visit("markup in a value is escaped", report("varied", 0, "study leader_crash --seeds 0..1", ...varied), async (page) => {
  for (const place of ["figcaption", ".heat", ".table"]) assert.ok((await page.textContent(place)).includes(MARKUP));
});

looks(report("tune", 0, "tune --for tikv --rate 10/s --seeds 0..3", "--out", scratch("tune")), async (page) => {
  await page.getByRole("button", { name: "Copy" }).first().press("Enter");
  await page.getByText("Copied").waitFor();
  assert.match(await page.evaluate(() => navigator.clipboard.readText()), /^\[raftstore\]\nraft-base-tick-interval = /);
});

// Whether `compare` meets its targets depends on the host, so exit code 5 is accepted too.
const compared = scratch("compare.html");
const small = "compare --runs 2 --kills 2 --steady 2s --slower-syncs 0ms --slower-links 0ms --report".split(" ");
const done = spawnSync(process.env.WAVETANK, [...small, compared], { encoding: "utf8" });
assert.ok([0, 5].includes(done.status), done.stderr);

looks(compared, async (page) => assert.equal(await page.locator("main tbody tr").count(), 5));
