// Tests the curves of a run's report: on the tour's failures, on a broker, and on real redis and etcd.
import assert from "node:assert/strict";
import fs from "node:fs";
import { drawn, looks, report, scratch, visit } from "./harness.js";

const panel = (page, n) => page.locator("#plots .panel").nth(n);
const titles = (page, n = 0) => panel(page, n).locator("figure:visible b").allTextContents();
const plot = (page, n, title) => panel(page, n).locator("figure", { has: page.locator("b", { hasText: title }) }).first().locator("canvas");

/** Returns what the tooltip says at a share of a plot's width. */
async function tipAt(page, canvas, share) {
  const { width } = await canvas.boundingBox();
  await canvas.hover({ position: { x: width * share, y: 15 } });
  return page.textContent("#tip:visible");
}

/** Returns the share of a plot's columns in which a line of this colour is drawn. */
const covered = (canvas, colour) => canvas.evaluate((canvas, colour) => {
  const wanted = window.sheet.lanes.colourOf(colour).match(/\d+/g).map(Number);
  const { data, width } = canvas.getContext("2d").getImageData(0, 0, canvas.width, canvas.height);
  const columns = new Set();
  for (let at = 0; at < data.length; at += 4) {
    if (data[at + 3] > 100 && wanted.every((part, n) => Math.abs(data[at + n] - part) < 25)) columns.add((at / 4) % width);
  }
  return columns.size / width;
}, colour);

const megabytes = (text) => [/([\d.]+) ([MG])B/.exec(text)].map(([, size, unit]) => size * (unit === "G" ? 1e3 : 1))[0];

const bloat = report("bloat", 0, "run interval_bloats_wal");

looks(bloat, async (page) => {
  assert.deepEqual((await titles(page)).slice(0, 2), ["files", "write latency"]);
  assert.deepEqual(await titles(page, 1), await titles(page));
  const [wal, fixed] = [plot(page, 0, "files"), plot(page, 1, "files")];
  assert.ok((await covered(wal, "line0")) > 0.85, "the curve covers the whole run");
  const sizes = [];
  for (const share of [0.15, 0.5, 0.93]) sizes.push(megabytes(await tipAt(page, wal, share)));
  assert.ok(sizes[0] < sizes[1] && sizes[1] < sizes[2] && sizes[2] > 900, String(sizes));
  assert.ok(megabytes(await tipAt(page, fixed, 0.9)) < 200);
  assert.match(await page.textContent("#list"), /segments on disk: 12\d/);
});

visit("a click on a curve goes to that moment, and a button shows all curves", bloat, async (page) => {
  const [curve, lanes] = [await plot(page, 0, "files").boundingBox(), await page.locator("#lanes").boundingBox()];
  assert.deepEqual([curve.x, curve.width], [lanes.x, lanes.width], "both have the same time axis");
  const seconds = (text) => Number(/from ([\d. ]+) s/.exec(text)[1].replaceAll(" ", ""));
  const pointed = seconds(await tipAt(page, plot(page, 0, "files"), 0.6));
  await page.mouse.down();
  await page.mouse.up();
  await drawn(page);
  assert.ok(pointed > 50 && Math.abs(seconds(await page.textContent("#stretch")) - pointed) < 1);
  await page.click("#more-curves");
  for (const title of ["throughput", "disk busy", "disk queue", "connections"]) assert.ok((await titles(page)).includes(title), title);
});

looks(report("elections", 0, "run snapshot_starves_heartbeat"), async (page) => {
  assert.equal((await titles(page))[0], "leader");
  const [marked, fixed] = [await covered(plot(page, 0, "write latency"), "warn"), await covered(plot(page, 1, "write latency"), "warn")];
  assert.ok(marked > 0.01 && fixed < 0.005, `${marked} ${fixed}`);
  assert.match(await page.textContent(".why"), /no heartbeat.*\n.*behind computing on n\d \(`raft` in snapshot_serialize\)/);
});

looks(report("lease", 0, "run fsync_stall_loses_lease"), async (page) => {
  assert.equal((await titles(page))[0], "lease");
  const share = await page.evaluate(() => {
    const { run: { faults: [fault], last }, lanes: { LEFT, RIGHT, canvas: { clientWidth } } } = window.sheet;
    return (LEFT + ((fault.at + 1.5e8) / last) * (clientWidth - LEFT - RIGHT)) / clientWidth;
  });
  const tip = await tipAt(page, plot(page, 0, "lease"), share);
  assert.ok(tip.includes("fault: disk_stall") && !/n\d: /.test(tip), `no host has the lease: ${tip}`);
});

looks(report("acks-one", 0, "run spawned_watermark_acks_one --set wal_commit=notify disk_sync=8ms..9ms"), async (page) => {
  assert.equal((await titles(page))[0], "throughput");
  assert.match(await panel(page, 1).textContent(), /write p50.*\n +9\d% {2}fsync of log\/load/);
});

const redis = scratch("redis.toml");
fs.writeFileSync(redis, `title = "The append-only file grows until it is rewritten"\nprofile = "ssd_lan"\n[cluster]\nhosts = 1\n`
  + `program = "redis-server --protected-mode no --appendonly yes --appendfsync always --auto-aof-rewrite-min-size 10mb"\n`
  + `[[workload]]\nkind = "wire_put"\nclients = 1\nkeys = 2\ncount = 300\nvalue_size = "100KB"\n`);

looks(report("redis", 0, "run", redis), async (page) => {
  assert.ok((await titles(page)).includes("files"));
  assert.ok(megabytes(await plot(page, 0, "files").getAttribute("aria-label")) > 10);
  assert.match(await panel(page, 1).textContent(), /write p50.*\n.*fsync of data\/appendonlydir/);
  await page.click("#more-curves");
  assert.ok((await titles(page)).includes("memory (sampled)"));
});

const etcd = scratch("etcd.toml");
fs.writeFileSync(etcd, `title = "The leader is paused"\nlike = "etcd"\nwithout = ["fault"]\nduration = "5s"\n`
  + `[[fault]]\nkind = "pause"\non = "leader"\nwhen = "500ms"\nlasts = "3s"\n`);

looks(report("etcd", 0, "run", etcd, "--set", `path=${process.env.ETCD_DIRECTORY}`), async (page) => {
  assert.equal((await titles(page))[0], "leader");
  assert.match(await panel(page, 1).textContent(), /fsync of data\/n\*.etcd\/member\/wal[^]*no heartbeat.*\n.*a paused process/);
});
