// Draws a run on two canvases, as `sheet.lanes`: an overview strip of the whole run, and one lane per host
// for the visible range. It also does hit testing. Input is handled in run.js.
const { make, run } = window.sheet;
const { hosts, nodes, things } = run;

// Layout sizes, in pixels.
const LEFT = Math.min(180, Math.max(44, ...run.labels.slice(0, nodes).map((label) => 20 + 7 * label.length)));
const [RIGHT, AXIS, FAULT_ROW, STRIP, BAND] = [12, 40, 19, 34, 18];
/** The height of the band that marks where messages are omitted. */
const OMITTED = 5;
const FAULT_ROWS_MAX = 6;
/** The length of an arrowhead, and the least distance between two that point at one lane from the same side. */
const HEAD = 8;
const COLOURS = "raised sunk ink soft line accent good warn bad leader candidate follower down fault".split(" ");

const canvas = make("canvas", { id: "lanes", tabindex: 0, role: "application", "aria-label": "One lane per host; press ? for keyboard shortcuts" });
const strip = make("canvas", { id: "strip", role: "img", "aria-label": "Overview of the whole run" });
const byKind = Object.groupBy(things, (thing) => thing.kind);
const colours = {};

// The state of the current or most recent drawing.
let pen, width, height, view, lanes, shapes;

// Overlapping faults go in separate rows.
const faultRows = [];
for (const fault of run.faults) {
  const free = faultRows.findIndex((until) => until < fault.at);
  fault.row = free >= 0 ? free : Math.min(faultRows.length, FAULT_ROWS_MAX - 1);
  faultRows[fault.row] = Math.max(fault.until, fault.at + run.end / 12);
}
const lanesTop = AXIS + faultRows.length * FAULT_ROW + 4;
const clientHeight = Math.min(20, 130 / Math.max(1, hosts.length - nodes));
const operationHeight = Math.max(1, Math.min(10, clientHeight - 3));
const clientsHeight = clientHeight * (hosts.length - nodes) + 6;
const heightMin = lanesTop + nodes * 36 + clientsHeight;

const x = (ns) => LEFT + ((ns - view.from) / (view.to - view.from)) * (width - LEFT - RIGHT);
const within = (px) => Math.max(LEFT, Math.min(width, px));
const inView = (thing) => thing.until >= view.from && thing.at <= view.to;
const visible = (kind) => (byKind[kind] ?? []).filter(inView);

/** Returns the colour that a CSS variable has in the current scheme. */
function colourOf(name) {
  const sample = document.body.appendChild(make("span", { style: `color: var(--${name})` }));
  const { color } = getComputedStyle(sample);
  sample.remove();
  return color;
}

function readColours() {
  for (const name of COLOURS) colours[name] = colourOf(name);
}

/** Clears a canvas, and returns its context in CSS pixels. */
function penOf(on) {
  [on.width, on.height] = [on.clientWidth * devicePixelRatio, on.clientHeight * devicePixelRatio];
  const context = on.getContext("2d");
  context.scale(devicePixelRatio, devicePixelRatio);
  return Object.assign(context, { font: `11.5px ${getComputedStyle(on).fontFamily}`, textBaseline: "middle" });
}

function begin(on, shown) {
  [view, width, height, pen] = [shown, on.clientWidth, on.clientHeight, penOf(on)];
}

/** Returns a round distance between the ticks of an axis that shows `ns` in `pixels`. */
function tickStep(ns, pixels) {
  const least = (ns / pixels) * 100;
  return [1, 2, 5, 10].map((n) => n * 10 ** Math.floor(Math.log10(least))).find((n) => n >= least);
}

function ink(colour, alpha = 1, thickness = 1) {
  Object.assign(pen, { fillStyle: colours[colour], strokeStyle: colours[colour], globalAlpha: alpha, lineWidth: thickness });
}

function line(x1, y1, x2, y2) {
  pen.beginPath();
  pen.moveTo(x1, y1);
  pen.lineTo(x2, y2);
  pen.stroke();
}

/** Draws the first of `texts` that fits in `room` pixels. */
function label(texts, left, y, room, colour = "ink") {
  const text = room > 6 && texts.find((text) => pen.measureText(text).width <= room);
  if (!text) return;
  ink(colour);
  pen.fillText(text, left, y);
}

/** Draws text on a filled background, shifted if necessary to stay inside the canvas. */
function tag(text, wanted, y, ground, colour) {
  const wide = pen.measureText(text).width + 10;
  const left = Math.max(LEFT, Math.min(wanted, width - wide));
  ink(ground);
  pen.fillRect(left, y - 8, wide, 16);
  label([text], left + 5, y, wide, colour);
  return { x1: left, x2: left + wide, y1: y - 8, y2: y + 8 };
}

/** Draws an item that has a duration as a bar. Returns the bar's left edge and width. */
function bar(thing, top, tall, colour, alpha) {
  const left = within(x(thing.at));
  const wide = Math.max(1.5, within(x(thing.until)) - left - 1);
  ink(colour, alpha);
  pen.fillRect(left, top, wide, tall);
  shapes.push({ thing, x1: left, x2: left + wide, y1: top, y2: top + tall, behind: tall > 8 ? 5 : 1 });
  return [left, wide];
}

function hatch(gaps, top, tall) {
  for (const [from, to] of gaps) {
    const [left, right] = [within(x(from)), within(x(to))];
    pen.save();
    pen.beginPath();
    pen.rect(left, top, right - left, tall);
    pen.clip();
    ink("soft", 0.25);
    for (let at = left - tall; left < right && at < right; at += 10) line(at, top + tall, at + tall, top);
    pen.restore();
  }
}

function drawGround() {
  const tall = (height - lanesTop - clientsHeight) / nodes;
  lanes = hosts.map((name, host) => {
    const isNode = host < nodes;
    const y = lanesTop + (isNode ? host * tall + Math.min(tall / 2, 40) : nodes * tall + (host - nodes + 0.5) * clientHeight);
    const named = isNode || (host - nodes) % Math.ceil(12 / clientHeight) === 0;
    if (named) label([run.labels[host], name], 10, y, LEFT, isNode ? "ink" : "soft");
    ink("line", 0.7);
    if (named) line(LEFT, y, width, y);
    return y;
  });
  if (run.faults.length) label(["faults"], 5, AXIS + FAULT_ROW / 2, LEFT, "soft");
  pen.beginPath();
  pen.rect(LEFT, 0, width, height);
  pen.clip();
  const step = tickStep(view.to - view.from, width);
  const digits = Math.max(0, 9 - Math.floor(Math.log10(step)));
  for (let ns = Math.ceil(view.from / step) * step; ns <= view.to; ns += step) {
    ink("line", 0.7);
    line(x(ns), 4, x(ns), height);
    label([`${(ns / 1e9).toFixed(digits)} s`], x(ns) + 4, 11, width - x(ns) - 4, "soft");
  }
  hatch(run.reels.detail.gaps, lanesTop + nodes * tall - OMITTED, OMITTED);
  hatch(run.reels.logs.gaps, height - 4, 4);
  hatch(run.reels.operations.gaps, height - clientsHeight, clientsHeight);
}

function drawPlan() {
  visible("phase").forEach((thing, n, all) => {
    const at = x(thing.at);
    ink("soft", 0.6);
    line(at, 22, at, height);
    label([thing.text], at + 4, 29, (all[n + 1] ? x(all[n + 1].at) : width) - at - 6, "soft");
    shapes.push({ thing, x1: at, x2: at + 1, y1: 22, y2: 36, behind: 1 });
  });
  visible("fault").forEach((fault, n, all) => {
    const top = AXIS + fault.row * FAULT_ROW;
    const [left] = bar(fault, top, FAULT_ROW - 3, "fault", 0.25);
    const next = all.slice(n + 1).find((other) => other.row === fault.row);
    ink("fault");
    pen.fillRect(x(fault.at), top, 2, FAULT_ROW - 3);
    label([fault.text, fault.word], left + 5, top + 8, (next ? x(next.at) : width) - left - 7);
  });
}

const roleColour = (role) => /^(leader|candidate|down)/.exec(role.text)?.[0] ?? "follower";

function drawHosts() {
  for (const role of visible("role")) {
    const [left, wide] = bar(role, lanes[role.host] - BAND / 2, BAND, roleColour(role));
    const short = role.text.replace(/^(.).*, term /, (_, first) => first.toUpperCase()).split(",")[0];
    label([role.text, short], left + 4, lanes[role.host], wide - 6);
  }
  for (const still of [...visible("stall"), ...visible("pause")]) {
    const [left, wide] = bar(still, lanes[still.host] - BAND / 2 - 5, 4, "warn");
    label([still.text], left, lanes[still.host] - BAND / 2 - 12, wide, "warn");
  }
  const named = [];
  for (const busy of [...visible("sync"), ...visible("work")].sort((a, b) => a.at - b.at)) {
    const [below, colour] = busy.kind === "sync" ? [2, "soft"] : [6, "ink"];
    const cut = busy.end === "interrupted";
    if (busy.host >= nodes) continue;
    const [left, wide] = bar(busy, lanes[busy.host] + BAND / 2 + below, 3, cut ? "bad" : colour, cut ? 1 : 0.6);
    // Skip labels that would overlap the previous one. Blocked spans are labelled by the work that blocks them.
    if (wide < (cut ? 10 : 50) || busy.text.startsWith("blocked") || left < named[busy.host]) continue;
    label([busy.text], left, lanes[busy.host] + BAND / 2 + 16, cut ? width : wide, cut ? "bad" : "soft");
    named[busy.host] = left + pen.measureText(busy.text).width;
  }
  for (const op of visible("operation")) {
    const colour = { ok: "good", failed: "bad", unknown: "warn", involved: "accent", impossible: "accent" }[op.end] ?? "soft";
    bar(op, lanes[op.host] - operationHeight / 2, operationHeight, colour, { good: 0.45, soft: 0.25 }[colour] ?? 0.6);
  }
}

/** Returns a message's line from the sender's lane to the receiver's, or a short stub if it never arrived. */
function way(thing) {
  const down = thing.to > thing.host ? 1 : -1;
  const edge = (host) => (host < nodes ? BAND / 2 : operationHeight / 2) * down;
  const short = thing.lost ? 6 * down : 0;
  const [x1, y1] = [x(thing.at), lanes[thing.host] + edge(thing.host)];
  const [x2, y2] = thing.arrived === null ? [x1 + 4, y1 + down * 16] : [x(thing.arrived), lanes[thing.to] - edge(thing.to) - short];
  return { thing, x1, y1, x2, y2, behind: 2 };
}

function stroke({ thing, x1, y1, x2, y2 }) {
  line(x1, y1, x2, y2);
  if (thing.lost) for (const side of [-3, 3]) line(x2 - 3, y2 - side, x2 + 3, y2 + side);
}

/** Draws an arrowhead at the receiver's end of a message. A lost message ends in a cross instead. */
function arrowhead({ thing, x1, y1, x2, y2 }) {
  if (thing.lost) return;
  const angle = Math.atan2(y2 - y1, x2 - x1);
  pen.beginPath();
  pen.moveTo(x2, y2);
  for (const side of [-0.4, 0.4]) pen.lineTo(x2 - HEAD * Math.cos(angle + side), y2 - HEAD * Math.sin(angle + side));
  pen.fill();
}

function drawMessages() {
  const shown = visible("message").filter(view.shows);
  // From afar, the few stretches whose messages are kept would look like bursts of traffic.
  const omitted = run.reels.detail.gaps.reduce((sum, [from, to]) => sum + Math.max(0, Math.min(to, view.to) - Math.max(from, view.from)), 0);
  if (omitted > (view.to - view.from) / 2 && shown.length > width) return;
  // Messages get fainter as their number grows. Only one is drawn per pixel.
  const faint = Math.max(0.07, Math.min(0.6, 5 / Math.sqrt(shown.length)));
  const drawn = new Set();
  // The position of the latest arrowhead on each side of each lane.
  const heads = new Map();
  for (const thing of shown) {
    const shape = way(thing);
    const colour = thing.lost ? "bad" : thing.trouble ? "warn" : "soft";
    const key = `${shape.x1 | 0} ${shape.y1 | 0} ${shape.y2 | 0} ${colour}`;
    if (drawn.has(key)) continue;
    drawn.add(key);
    shapes.push(shape);
    ink(colour, { bad: 0.85, warn: faint * 1.5, soft: faint }[colour]);
    stroke(shape);
    const side = `${thing.to} ${thing.to > thing.host}`;
    if (thing.lost || Math.abs(shape.x2 - heads.get(side)) < HEAD) continue;
    heads.set(side, shape.x2);
    ink(colour, Math.max(0.55, faint * 1.5));
    arrowhead(shape);
  }
}

function dot(at, y, radius) {
  pen.beginPath();
  pen.arc(at, y, radius, 0, 2 * Math.PI);
}

const eventY = (thing) => lanes[thing.host] - (thing.host < nodes ? BAND / 2 : 0);

function drawEvents() {
  const all = visible("event");
  // Minor events appear only when there is room for them.
  const least = [0, 1].find((weight) => all.filter((e) => e.weight >= weight).length < width / 2) ?? run.STORY;
  const shown = all.filter((e) => e.weight >= least && !e.told).concat(all.filter((e) => e.told));
  for (const thing of shown) {
    const [at, y, notable] = [x(thing.at), eventY(thing), thing.weight === run.STORY];
    ink(thing.source === "fault" ? "fault" : thing.told ? "ink" : "soft");
    dot(at, y, thing.told ? 3.5 : notable ? 2.5 : 1.5);
    pen.fill();
    shapes.push({ thing, x1: at, x2: at, y1: y, y2: y, behind: thing.told ? -3 : notable ? -1 : 0 });
  }
}

function drawViolations() {
  for (const thing of visible("violation")) {
    const at = x(thing.at);
    ink("bad", 1, 1.5);
    line(at, 22, at, height);
    for (const name of thing.hosts) {
      dot(at, lanes[hosts.indexOf(name)], 14);
      pen.stroke();
    }
    const left = at - pen.measureText(thing.text).width - 9;
    shapes.push({ thing, ...tag(thing.text, left, 29, "bad", "raised"), behind: 0 });
  }
}

/** Highlights the selection, its causes and effects, and the hovered item. */
function drawChoice() {
  const tags = [];
  for (const thing of [view.chosen, view.pointed, ...view.related].filter((t) => t && inView(t))) {
    const main = thing === view.chosen || thing === view.pointed;
    ink("accent", 1, main ? 2.5 : 1.5);
    if (thing.kind === "message") {
      const shape = { ...way(thing), behind: -1 };
      stroke(shape);
      arrowhead(shape);
      shapes.push(shape);
      // Put the label just before the arrowhead, where it covers no lane.
      const back = Math.min(0.5, 20 / Math.abs(shape.y2 - shape.y1));
      const [at, y] = [shape.x2 + back * (shape.x1 - shape.x2), shape.y2 + back * (shape.y1 - shape.y2)];
      tags.push([thing.word, at - pen.measureText(thing.word).width - 18, y]);
    } else if (thing.kind === "event") {
      dot(x(thing.at), eventY(thing), main ? 7 : 4);
      pen.stroke();
      if (main) tags.push([thing.text.slice(0, 60), x(thing.at) + 8, eventY(thing) - 16]);
    } else if (main) {
      const box = shapes.find((shape) => shape.thing === thing);
      if (box) pen.strokeRect(box.x1 - 1, box.y1 - 1, box.x2 - box.x1 + 2, box.y2 - box.y1 + 2);
    }
  }
  const taken = [];
  for (const [text, at, y] of tags) {
    const covers = (box) => y > box.y1 - 8 && y < box.y2 + 8 && at < box.x2 + 80 && at > box.x1 - 80;
    if (!taken.some(covers)) taken.push(tag(text, at, y, "accent", "raised"));
  }
}

function drawFound(found, y, tall) {
  ink("accent");
  for (const at of new Set(found.filter(inView).map((thing) => x(thing.at) | 0))) pen.fillRect(at, y, 1.5, tall);
}

function drawStrip(shown) {
  begin(strip, { from: 0, to: run.last });
  shapes = [];
  label(["all"], 10, STRIP / 2, LEFT, "soft");
  const tall = (STRIP - 10) / nodes;
  for (const role of visible("role")) bar(role, 7 + role.host * tall, tall * 0.85, roleColour(role));
  for (const fault of run.faults) bar(fault, 2, 3, "fault", 0.7);
  hatch(run.reels.detail.gaps, STRIP - OMITTED, OMITTED);
  for (const violation of run.violations) bar(violation, 0, STRIP, "bad");
  drawFound(shown.found, STRIP - 5, 5);
  const frame = [x(shown.from), 1, Math.max(2, within(x(shown.to)) - x(shown.from) - 1), STRIP - 2];
  ink("accent", 0.1);
  pen.fillRect(...frame);
  ink("accent", 1, 1.5);
  pen.strokeRect(...frame);
}

/** Draws the view `{from, to, chosen, pointed, related, found, shows}`. `shows` is the message filter. */
function draw(shown) {
  drawStrip(shown);
  begin(canvas, shown);
  shapes = [];
  for (const layer of [drawGround, drawPlan, drawMessages, drawHosts, drawEvents, drawViolations, drawChoice]) layer();
  drawFound(shown.found, 0, 5);
}

function distance({ thing, x1, y1, x2, y2 }, px, py) {
  if (thing.kind !== "message") return Math.hypot(Math.max(x1 - px, 0, px - x2), Math.max(y1 - py, 0, py - y2));
  const [dx, dy] = [x2 - x1, y2 - y1];
  const along = Math.max(0, Math.min(1, ((px - x1) * dx + (py - y1) * dy) / (dx * dx + dy * dy || 1)));
  // Messages pass behind the lanes, so they cannot be hit there.
  const hidden = lanes.some((y, host) => host < nodes && Math.abs(y - py) < BAND / 2);
  return hidden ? Infinity : Math.hypot(x1 + along * dx - px, y1 + along * dy - py);
}

/** Returns the item at or near a point of the lanes. Small items take precedence over large ones. */
function thingAt(px, py) {
  let [best, least] = [null, 7];
  for (const shape of shapes ?? []) {
    const far = distance(shape, px, py) + shape.behind;
    if (far <= least) [best, least] = [shape.thing, far];
  }
  return best;
}

window.sheet.lanes = {
  LEFT, RIGHT, canvas, strip, heightMin, draw, readColours, colourOf, penOf, tickStep, thingAt,
  /** Converts a pixel offset to a position on the time axis, from 0 to 1. */
  share: (px) => (px - LEFT) / (canvas.clientWidth - LEFT - RIGHT),
};
