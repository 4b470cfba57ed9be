// Takes the README's picture: the HTML report of the run that the README names.
// `sim/regenerate picture` runs this test with UPDATE=1, which replaces sim/docs/report.png.
import assert from "node:assert/strict";
import fs from "node:fs";
import { crc32 } from "node:zlib";
import { drawn, report, scratch, visit, wavetank } from "./harness.js";

const [, command] = /wavetank (.+) --report .+# the run in the picture/.exec(fs.readFileSync("README.md", "utf8"));

/** Returns `png` with a comment, in a tEXt chunk before the final IEND chunk of 12 bytes. */
function withComment(png, comment) {
  const chunk = Buffer.from(`....tEXtComment\0${comment}....`, "latin1");
  chunk.writeUInt32BE(chunk.length - 12);
  chunk.writeUInt32BE(crc32(chunk.subarray(4, -4)), chunk.length - 4);
  return Buffer.concat([png.subarray(0, -12), chunk, png.subarray(-12)]);
}

visit("the README's picture shows a lost lease beside its fix", report("readme", 0, command), async (page) => {
  await page.setViewportSize({ width: 1280, height: 880 });
  await page.emulateMedia({ colorScheme: "light" });
  await drawn(page);
  assert.match(await page.textContent("#plots"), /this run.*lease.*the fix: .*lease/);
  // `cargo test` compares this comment with the run of the README's command.
  const { shown } = JSON.parse(wavetank(0, command, "--format", "json"));
  const picture = withComment(await page.screenshot(), `${command}; ${shown[0].value}`);
  fs.writeFileSync(process.env.UPDATE ? "sim/docs/report.png" : scratch("readme.png"), picture);
});
