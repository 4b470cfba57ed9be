// Opens the output of `run --perfetto` in Perfetto and queries it with SQL. Perfetto's own files are served from
// disk, and all other requests are blocked.
import assert from "node:assert/strict";
import fs from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { browser, scratch, wavetank } from "./harness.js";

async function open(file) {
  const page = await browser.newPage({ viewport: { width: 1440, height: 900 }, serviceWorkers: "block" });
  await page.context().route("**", (route) => {
    const url = new URL(route.request().url());
    const local = path.join(process.env.PERFETTO_UI, url.pathname);
    return url.host === "localhost" && fs.existsSync(local) ? route.fulfill({ path: local }) : route.abort();
  });
  await page.goto("http://localhost/index.html");
  await page.setInputFiles("input.trace_file", file);
  await page.waitForFunction(() => window.app?.trace, null, { timeout: 120_000 });
  return (sql) => page.evaluate(async (sql) => {
    const [result, rows] = [await window.app.trace.engine.query(sql), []];
    for (const row = result.iter({}); row.valid(); row.next()) rows.push(result.columns().map((name) => row.get(name)).join(" "));
    return rows;
  }, sql);
}

const ERRORS = "select name, value from stats where severity != 'info' and value > 0";

test("the trace processor finds hosts, threads and flows, and no error", async () => {
  const file = scratch("run.json");
  const run = JSON.parse(wavetank(1, "run swarm --seed 61 --plant vote_before_fsync --mute fsync_before_use --format json --perfetto", file));
  const [events, query] = [JSON.parse(fs.readFileSync(file, "utf8")), await open(file)];
  const count = (which) => [String(events.filter(which).length)];
  assert.deepEqual(await query(ERRORS), []);
  assert.deepEqual(await query("select name from process where name glob 'n*' order by 1"), ["n1", "n2", "n3", "n4", "n5"]);
  assert.deepEqual(await query("select count(*) from thread where name is not null and tid > 0"), count((e) => e.name === "thread_name"));
  assert.deepEqual(await query("select count(*) from slice where dur >= 0"), count((e) => "Xb".includes(e.ph)));
  const flows = await query(`
    select count(*) from flow join slice sent on sent.id = slice_out join slice came on came.id = slice_in
      join thread_track on thread_track.id = came.track_id join thread using (utid) join process using (upid)
    where process.name = extract_arg(sent.arg_set_id, 'args.to') and came.ts >= sent.ts
      and extract_arg(sent.arg_set_id, 'args.message') = extract_arg(came.arg_set_id, 'args.message')`);
  assert.deepEqual(flows, count((e) => e.flow_in));
  assert.ok(flows[0] > run.measures.frames / 2);
  const [{ check, at_ns }] = run.violations;
  assert.deepEqual(await query(`select name from slice where category = 'violation' and abs(ts - ${at_ns}) <= 1`), [check]);
  const peak = await query("select cast(max(value) as int) from counter join counter_track t on t.id = track_id where name glob 'disk used*'");
  assert.deepEqual(peak, [String(run.measures.disk_used_max)]);
});

test("work on many threads is read without an error", async () => {
  const file = scratch("grid.json");
  wavetank(0, "run sim/tests/scenarios/grid.toml --no-cure --perfetto", file);
  const query = await open(file);
  assert.deepEqual(await query(ERRORS), []);
  assert.ok((await query("select distinct track_id from slice where category = 'work' and dur > 0")).length > 5);
});
