// Takes the README's picture: the HTML report of the failing seed that the README names.
// `sim/regenerate picture` runs this test with UPDATE=1, which replaces sim/docs/report.png.
import assert from "node:assert/strict";
import fs from "node:fs";
import { crc32 } from "node:zlib";
import { drawn, report, scratch, visit, wavetank } from "./harness.js";

const [command] = /run swarm --seed \d+ --plant \w+ --mute \w+/.exec(fs.readFileSync("README.md", "utf8"));

/** Returns `png` with a comment, in a tEXt chunk before the final IEND chunk of 12 bytes. */
function withComment(png, comment) {
  const chunk = Buffer.from(`....tEXtComment\0${comment}....`, "latin1");
  chunk.writeUInt32BE(chunk.length - 12);
  chunk.writeUInt32BE(crc32(chunk.subarray(4, -4)), chunk.length - 4);
  return Buffer.concat([png.subarray(0, -12), chunk, png.subarray(-12)]);
}

visit("the README's picture shows both votes and the violation", report("readme", 1, command), async (page) => {
  await page.setViewportSize({ width: 1280, height: 740 });
  await page.emulateMedia({ colorScheme: "light" });
  await drawn(page);
  assert.match(await page.textContent("header"), /voted for .* after its power loss/);
  // `cargo test` compares this comment with the run of the README's command.
  const { violations } = JSON.parse(wavetank(1, command, "--format", "json"));
  const picture = withComment(await page.screenshot(), `${command}; ${violations[0].text}`);
  fs.writeFileSync(process.env.UPDATE ? "sim/docs/report.png" : scratch("readme.png"), picture);
});
