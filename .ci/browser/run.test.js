// Tests the HTML report of a run through keyboard and mouse input.
import assert from "node:assert/strict";
import fs from "node:fs";
import { MARKUP, drawn, looks, report, scratch, visit } from "./harness.js";

const failing = report("run", 1, "run swarm --seed 61 --plant vote_before_fsync --mute fsync_before_use");

const chosen = (page) => page.textContent("#details strong");
const pixels = (page) => drawn(page).then(() => page.$eval("#lanes", (canvas) => canvas.toDataURL()));

async function press(page, keys) {
  for (const key of keys.split(" ")) await page.keyboard.press(key);
  await drawn(page);
}

/** Returns the start and length of the visible range, in seconds. */
async function stretch(page) {
  const [, length, unit, from] = /(\S+) (\S+) from (.+) s/.exec(await page.textContent("#stretch"));
  return { from: Number(from.replace(" ", "")), length: length * { s: 1, ms: 1e-3, µs: 1e-6 }[unit] };
}

/** Returns the window coordinates at which the diagram shows the timeline event with this text. */
const spot = (page, text) => page.evaluate((text) => {
  const box = window.sheet.lanes.canvas.getBoundingClientRect();
  const has = (x, y) => [window.sheet.lanes.thingAt(x, y)].some((thing) => thing?.told && thing.text === text);
  for (let x = 0; x < box.width; x += 4) {
    for (let y = 0; y < box.height; y += 4) if (has(x, y) && has(x + 2, y + 2)) return [box.x + x + 1, box.y + y + 1];
  }
}, text);

looks(failing);

visit("keyboard shortcuts trace the violating votes to their causes", failing, async (page) => {
  // Which hosts take part depends on the seed.
  const violation = /(n\d) voted for (n\d) and, after its power loss, for (n\d) \(term (\d+)\)/;
  const [, voter, before, after, term] = violation.exec(await page.textContent("header"));
  const [first, second] = [before, after].map((candidate) => `${voter} votes for ${candidate}, term ${term}`);
  const answer = `${voter} vote to ${before}`;
  assert.equal(await chosen(page), second);
  assert.ok((await page.textContent("#details")).includes(after === voter ? `caused bya timer on ${voter}` : `${after} vote to ${voter}`));
  for (const [keys, want] of [["v", "one_vote_per_term violated"], ["k", second]]) {
    await press(page, keys);
    assert.equal(await chosen(page), want, keys);
  }
  await press(page, "Escape j");
  for (let line = 0; line < 20 && (await chosen(page)) !== first; line++) await press(page, "j");
  assert.equal(await chosen(page), first);
  await press(page, "c");
  assert.equal(await chosen(page), `${before} vote to ${voter}`);
  assert.match(await page.textContent("#details"), new RegExp(`led to.*votes for ${before}.*vote to ${before}.*fsync .*interrupted`));
  await press(page, "f");
  await page.screenshot({ path: scratch("run-cause.png") });
  await press(page, "e");
  assert.equal(await chosen(page), answer);
  await press(page, "h");
  assert.notEqual(await chosen(page), answer);
  await press(page, "l");
  assert.equal(await chosen(page), answer);
  await press(page, "K K K K K K J");
  assert.match(await chosen(page), /^n2 /);
  await press(page, "?");
  assert.match(await page.textContent("dialog[open]"), /the message that caused the selection/);
});

visit("keys, wheel and dragging move the view, and the URL restores it", failing, async (page) => {
  await press(page, "0");
  const [all, before] = [await stretch(page), await pixels(page)];
  await press(page, "+ + + -");
  const near = await stretch(page);
  assert.ok(Math.abs(all.length / near.length - 4) < 0.01);
  assert.notEqual(await pixels(page), before);
  await press(page, "ArrowLeft");
  const earlier = await stretch(page);
  assert.ok(earlier.from < near.from);
  const drag = (on) => page.dragAndDrop(on, on, { sourcePosition: { x: 300, y: 20 }, targetPosition: { x: 400, y: 20 } });
  await drag("#lanes");
  assert.ok((await stretch(page)).from < earlier.from);
  await page.mouse.wheel(0, -100);
  await drawn(page);
  assert.ok((await stretch(page)).length < near.length);
  await drag("#strip");
  const last = await stretch(page);
  assert.ok(Math.abs(last.length / all.length - 0.11) < 0.02);
  await page.waitForFunction((from) => Math.abs(parseInt(location.hash.slice(1)) / 1e9 - from) < 1e-5, last.from);
  await page.reload();
  assert.deepEqual(await stretch(page), last);
});

visit("the timeline and the diagram share their selection", failing, async (page) => {
  await press(page, "f");
  const [before, line] = [await stretch(page), page.locator("#list .row", { hasText: "candidate" }).first()];
  await line.click();
  assert.ok((await stretch(page)).from < before.from);
  await press(page, "Escape");
  assert.equal(await line.getAttribute("aria-current"), null);
  const point = await spot(page, await line.locator("span").last().textContent());
  await page.mouse.move(...point);
  assert.match(await page.textContent("#tip:visible"), /candidate, term.*thread/);
  await page.mouse.click(...point);
  assert.equal(await line.getAttribute("aria-current"), "true");
});

visit("search finds lost messages, and the filter and colour scheme change the diagram", failing, async (page) => {
  await page.keyboard.type("/message LOST\n");
  assert.match(await page.textContent("#listed"), /^[1-9][\d,]* found/);
  assert.match(await page.textContent("#details"), /lost: /);
  await press(page, "Escape 0");
  assert.equal(await page.textContent("#listed"), "timeline");
  for (const keys of ["m m", "d d"]) {
    const before = await pixels(page);
    await press(page, keys);
    assert.notEqual(await pixels(page), before, keys);
  }
  await page.keyboard.type("/no such thing\n");
  assert.equal(await page.textContent("#listed"), "0 found");
});

/** Returns the triangles that the next drawing of the lanes fills, each as its three corners. */
const triangles = (page) => page.evaluate(async () => {
  const [pen, found] = [window.sheet.lanes.canvas.getContext("2d"), []];
  let corners = [];
  const spy = (name, note) => {
    pen[name] = (...values) => {
      note(values);
      CanvasRenderingContext2D.prototype[name].apply(pen, values);
    };
  };
  spy("beginPath", () => (corners = []));
  for (const name of ["moveTo", "lineTo"]) spy(name, (point) => corners.push(point));
  spy("fill", () => corners.length === 3 && found.push(corners));
  dispatchEvent(new Event("scheme"));
  await new Promise(requestAnimationFrame);
  return found;
});

visit("arrowheads point at the receiver, however many messages are visible", failing, async (page) => {
  await press(page, "Escape 0");
  assert.ok(await page.evaluate(() => window.sheet.run.things.filter((t) => t.kind === "message").length > 150));
  assert.ok((await triangles(page)).length > 50);
  // Without other messages, the only arrowheads are those of the selection and its causes and effects.
  await page.selectOption("[aria-label='Message filter']", "No messages");
  for (const [query, isDown] of [["message to n5", true], ["message to n1", false]]) {
    await page.fill("[aria-label=Search]", query);
    await page.locator("#list .row", { hasText: new RegExp(`${query.slice(-5)}$`) }).first().click();
    await page.mouse.move(0, 0);
    await press(page, "f");
    const [[tip, left, right]] = await triangles(page);
    assert.equal(tip[1] > (left[1] + right[1]) / 2, isDown, query);
  }
  assert.equal(await page.locator("#logs").count(), 0);
});

looks(report("long", 0, "run leader_crash"), async (page) => {
  assert.match(await page.textContent("#left-out"), /Omitted.* of [\d,]+ messages/);
});
looks(report("broker", 0, "run broker_crash_keeps_acked --no-cure"));
looks(report("grid", 0, "run sim/tests/scenarios/grid.toml --no-cure"));

// A program that prints markup, in a scenario whose title contains markup.
const [program, scenario] = [scratch("prints.py"), scratch("prints.toml")];
const example = (name) => fs.readFileSync(`sim/examples/programs/${name}`, "utf8");
fs.writeFileSync(program, example("files_synced.py").replace("\n", `\nprint("${MARKUP}", flush=True)\n`), { mode: 0o755 });
fs.writeFileSync(scenario, example("files_synced_keep_writes.toml").replace("files_synced.py", "prints.py").replace("A service", MARKUP));

looks(report("program", 0, "run", scenario, "--set", "duration=2s", "min_acks=1"), async (page) => {
  await page.keyboard.type("/onerror\n");
  await drawn(page);
  for (const place of ["header", "#list", "#details", "#log-lines"]) assert.ok((await page.textContent(place)).includes(MARKUP), place);
});

const stale = scratch("stale.toml");
fs.writeFileSync(scratch("stale.sh"), [1, 2].map((n) => `echo '{"f": "write", "key": "k", "in": ${n}}'; sleep 0.1\n`).join("")
  + `echo '{"f": "read", "key": "k", "out": 1}'\n`);
fs.writeFileSync(stale, `title = "A stale read"\nprofile = "ssd_lan"\n[cluster]\nhosts = 1\nprogram = "sleep 1000"\n`
  + `[[workload]]\nkind = "program"\nrun = "sh {here}/stale.sh"\ncount = 1\n`);

visit("a program's report opens on the operations of its violation, without Raft's roles", report("stale", 1, "run", stale), async (page) => {
  assert.equal(await chosen(page), `c1 completes read "k" -> 1`);
  assert.deepEqual(await page.evaluate(() => window.sheet.run.suspects.map((op) => op.end)), ["involved", "involved", "impossible"]);
  assert.ok((await stretch(page)).length < 0.5);
  const legend = await page.textContent(".legend");
  assert.ok(legend.includes("involved in the violation") && !legend.includes("leader"), legend);
});

// Two servers that print 1,000 lines every 100 ms, as often as their argument says.
const chatty = scratch("chatty.toml");
fs.writeFileSync(scratch("chatty.py"), `import socket, sys, time
for batch in range(int(sys.argv[1])):
    lines = (f"INFO request {batch * 1000 + n} served by {socket.gethostname()} from the cache" for n in range(1000))
    print("\\n".join(lines), flush=True)
    time.sleep(0.1)
time.sleep(1000)
`);
fs.writeFileSync(chatty, `title = "Long logs"\nprofile = "ssd_lan"\n[cluster]\nhosts = 2\nprogram = "python3 {here}/chatty.py 50"\n`
  + `[[workload]]\nkind = "program"\nrun = "sleep 5"\ncount = 1\n[check]\nalways = ["command_succeeds"]\n`);
const longLogs = report("logs", 0, "run --final-fault none", chatty);

const logLines = (page) => page.locator("#log-lines .row span:last-child").allTextContents();
const logCount = async (page, id = "count") => parseInt((await page.textContent(`#log-${id}`)).replaceAll(",", ""));

visit("100,000 log lines are all there, scroll, and follow the visible range", longLogs, async (page) => {
  await press(page, "0");
  assert.equal(await page.textContent("#log-count"), "100,000 of 100,000 lines");
  // The curves are above both.
  await page.$eval("#picture", (picture) => picture.scrollIntoView());
  const [lanes, logs] = [await page.locator("#lanes").boundingBox(), await page.locator("#log-lines").boundingBox()];
  assert.ok(lanes.y >= 0 && lanes.height > 100 && logs.height > 150 && logs.y + logs.height <= 900, "the lanes and the logs fit one screen");
  assert.match((await logLines(page))[0], /^INFO request 0 served/);
  await page.$eval("#log-lines", (pane) => (pane.scrollTop = pane.scrollHeight));
  await drawn(page);
  const last = await logLines(page);
  assert.match(last.at(-1), /^INFO request 49999 served/);
  assert.ok(last.length < 50);

  await page.goto(`${page.url().split("#")[0]}#1000000000,5000000000,`);
  await press(page, "+ +");
  const [{ from, length }, shown] = [await stretch(page), await logCount(page)];
  assert.ok(Math.abs(shown - length * 20_000) <= 2_000, `${shown} lines in ${length} s`);
  assert.equal(shown + await logCount(page, "earlier") + await logCount(page, "later"), 100_000);
  const firstTime = Number((await page.textContent("#log-lines time")).replaceAll(" ", ""));
  assert.ok(firstTime >= from && firstTime < from + 0.11);
  await page.screenshot({ path: scratch("logs.png") });
  await page.click("#log-later");
  await drawn(page);
  assert.ok((await stretch(page)).from > from);
  assert.equal(await chosen(page), (await page.locator("#log-lines [aria-current=true] span").allTextContents()).join(" prints: "));
});

visit("logs are filtered by host and text, and share their selection with the diagram", longLogs, async (page) => {
  await press(page, "0 g");
  await page.keyboard.type("31415 REQUEST");
  assert.equal(await logCount(page), 2);
  await page.selectOption("[aria-label='Log host']", { label: "n2" });
  const line = "INFO request 31415 served by n2 from the cache";
  assert.deepEqual(await logLines(page), [line]);
  await page.click("#log-lines .row");
  assert.equal(await chosen(page), `n2 prints: ${line}`);
  // Clearing the filter shows the selected line in its context.
  await press(page, "g Escape");
  assert.equal(await logCount(page), 50_000);
  assert.ok((await logLines(page)).includes(line.replace("31415", "31414")));
  await press(page, "l");
  assert.match(await page.textContent("#log-lines [aria-current=true]"), /request 31416 /);
  await press(page, "g");
  await page.keyboard.type("request 27182\n");
  assert.match(await chosen(page), /^n2 prints: INFO request 27182 /);
  await page.keyboard.type(" no such text\n");
  assert.deepEqual(await logLines(page), []);
});

const tooChatty = scratch("too-chatty.toml");
fs.writeFileSync(tooChatty, fs.readFileSync(chatty, "utf8").replace("chatty.py 50", "chatty.py 85"));

visit("omitted log lines are counted, and their gap is marked", report("trimmed-logs", 0, "run --final-fault none", tooChatty), async (page) => {
  assert.match(await page.textContent("#left-out"), /Omitted.* of 170,000 log lines/);
  await press(page, "0");
  await page.evaluate(() => {
    const { logs, reels } = window.sheet.run;
    const [, to] = reels.logs.gaps.findLast(([from]) => from > 0);
    const pane = document.getElementById("log-lines");
    pane.scrollTop = (logs.findIndex((line) => line.at >= to) - 3) * (pane.scrollHeight / logs.length);
  });
  await drawn(page);
  assert.equal(await page.locator("#log-lines .after-gap").count(), 1);
});
