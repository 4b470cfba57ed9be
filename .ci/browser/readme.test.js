// Takes the README's picture: the HTML report of the failing seed that the README names.
// `sim/regenerate picture` runs this test with UPDATE=1, which replaces sim/docs/report.png.
import assert from "node:assert/strict";
import fs from "node:fs";
import { drawn, report, scratch, visit } from "./harness.js";

const [command] = /run swarm --seed \d+ --plant \w+/.exec(fs.readFileSync("README.md", "utf8"));

visit("the README's picture shows both votes and the violation", report("readme", 1, command), async (page) => {
  await page.setViewportSize({ width: 1280, height: 740 });
  await page.emulateMedia({ colorScheme: "light" });
  await drawn(page);
  assert.match(await page.textContent("header"), /voted for .* after its power loss/);
  await page.screenshot({ path: process.env.UPDATE ? "sim/docs/report.png" : scratch("readme.png") });
});
