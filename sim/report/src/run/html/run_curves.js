// Draws the series of the whole run, as `sheet.curves`: one plot for each chart, above the same time axis as the
// lanes have when they show everything. The fix's plots are beside them, on the same vertical scales.
const { make, run, lanes } = window.sheet;
const { charts, prominent, runs } = window.sheet.data("curves");

const [HEIGHT, HOLDER_ROW, TOP, AXIS] = [66, 9, 5, 16];
const LINE_COLOURS = 6;
/** A latency is drawn on a logarithmic scale if its peak is this many times its median. */
const LINEAR_RANGE_MAX = 10;

const scaled = (value, steps) => {
  const [size, unit] = steps.find(([size]) => value >= size) ?? steps.at(-1);
  return `${Number((value / size).toPrecision(3))}${unit}`;
};
const bytes = (value) => scaled(value, [[1e12, " TB"], [1e9, " GB"], [1e6, " MB"], [1e3, " KB"], [1, " B"]]);
const FORMATS = {
  ms: (value) => scaled(value, [[1e3, " s"], [1, " ms"], [1e-3, " µs"]]),
  bytes,
  "bytes/s": (value) => `${bytes(value)}/s`,
  "1/s": (value) => `${scaled(value, [[1e6, "M"], [1e3, "k"], [1, ""]])}/s`,
  count: (value) => run.grouped(Math.round(value)),
  ratio: (value) => `${Number((value * 100).toPrecision(2))}%`,
};

const colours = new Map();
const colour = (name) => colours.get(name) ?? colours.set(name, lanes.colourOf(name)).get(name);

/** Returns the labels of a chart's lines in all runs, and its vertical scale from 0 to 1. */
function describe(chart, index) {
  const lines = runs.flatMap((one) => one.lines[index]);
  const labels = [...new Set(lines.map((line) => line.label))];
  if (chart.holders) labels.sort((a, b) => a.localeCompare(b, "en", { numeric: true }));
  const top = chart.unit === "ratio" ? 1 : Math.max(...lines.map((line) => line.peak));
  const sorted = lines.flatMap((line) => line.values).filter((value) => value > 0).sort((a, b) => a - b);
  const isWide = chart.latency && top / sorted[sorted.length >> 1] > LINEAR_RANGE_MAX;
  const bottom = isWide ? 10 ** Math.floor(Math.log10(sorted[0])) : 0;
  const share = bottom ? (value) => Math.log(value / bottom) / Math.log(top / bottom) : (value) => value / top;
  const height = chart.holders ? TOP + Math.max(2, labels.length) * HOLDER_ROW : HEIGHT;
  // A host keeps its colour from one chart to the next.
  const position = (label) => (run.hosts.includes(label) ? run.hosts.indexOf(label) : label === "clients" ? run.nodes : labels.indexOf(label));
  const colourName = (label) => `line${position(label) % LINE_COLOURS}`;
  return { ...chart, index, labels, top, bottom, share, height, colourName, format: FORMATS[chart.unit] };
}

const described = charts.map(describe);
const plots = [];
let [shownCount, lastView] = [prominent, null];

/** Returns the time at the right edge of a run's plots. */
const lastNs = (one) => (one === runs[0] ? run.last : one.end * 1.02);
const xOf = ({ canvas, one }, ns) => lanes.LEFT + (ns / lastNs(one)) * (canvas.clientWidth - lanes.LEFT - lanes.RIGHT);
const nsAt = ({ canvas, one }, px) => ((px - lanes.LEFT) / (canvas.clientWidth - lanes.LEFT - lanes.RIGHT)) * lastNs(one);

function paint(pen, name, alpha = 1) {
  Object.assign(pen, { fillStyle: colour(name), strokeStyle: colour(name), globalAlpha: alpha });
}

function drawBackground(pen, plot, hasAxis) {
  const { one, chart } = plot;
  const step = lanes.tickStep(lastNs(one), plot.canvas.clientWidth);
  for (let ns = 0; ns <= lastNs(one); ns += step) {
    paint(pen, "line", 0.7);
    pen.fillRect(xOf(plot, ns), 0, 1, chart.height);
    paint(pen, "soft");
    const text = `${Number((ns / 1e9).toPrecision(6))} s`;
    const fits = xOf(plot, ns) + 3 + pen.measureText(text).width < plot.canvas.clientWidth;
    if (hasAxis && fits) pen.fillText(text, xOf(plot, ns) + 3, chart.height + AXIS / 2 + 1);
  }
  paint(pen, "line");
  pen.fillRect(lanes.LEFT, chart.height, xOf(plot, lastNs(one)) - lanes.LEFT, 1);
  paint(pen, "fault", one.faults.length > 20 ? 0.05 : 0.16);
  for (const [from, to] of one.faults) pen.fillRect(xOf(plot, from), 0, Math.max(1.5, xOf(plot, to) - xOf(plot, from)), chart.height);
  paint(pen, "warn", 0.8);
  for (const at of one.elections) {
    for (let y = 0; y < chart.height; y += 5) pen.fillRect(xOf(plot, at), y, 1, 3);
  }
}

/** Draws a row for each host, which is as tall as the share of time in which the host is the holder. */
function drawHolders(pen, plot) {
  const { one, chart } = plot;
  for (const { label, values } of one.lines[chart.index]) {
    const base = TOP + (chart.labels.indexOf(label) + 1) * HOLDER_ROW - 1;
    paint(pen, chart.colourName(label));
    pen.beginPath();
    values.forEach((share, n) => {
      const [left, right] = [n * one.bucket, Math.min(one.end, (n + 1) * one.bucket)].map((ns) => xOf(plot, ns));
      if (share > 0) pen.rect(left, base, right - left, -share * (HOLDER_ROW - 2));
    });
    pen.fill();
    pen.font = pen.font.replace(/^[\d.]+px/, "9px");
    pen.fillText(label, 10, base - 3);
  }
}

function drawLines(pen, plot) {
  const { one, chart } = plot;
  const y = (value) => chart.height - Math.max(0, chart.share(value)) * (chart.height - TOP);
  paint(pen, "soft");
  pen.font = pen.font.replace(/^[\d.]+px/, "9.5px");
  pen.fillText(chart.format(chart.top), 2, TOP + 1, lanes.LEFT - 3);
  pen.fillText(chart.bottom ? chart.format(chart.bottom) : "0", 2, chart.height - 4, lanes.LEFT - 3);
  // The first line matters most, so it is drawn last.
  for (const { label, values } of one.lines[chart.index].toReversed()) {
    paint(pen, chart.colourName(label), 0.9);
    pen.lineWidth = 1.4;
    pen.beginPath();
    values.forEach((value, n) => {
      if (value === null) return;
      const x = xOf(plot, Math.min(one.end, (n + 0.5) * one.bucket));
      // Latencies are points, because a line would suggest operations where none completed.
      if (chart.latency) pen.rect(x - 1, y(value) - 1, 2.4, 2.4);
      else pen.lineTo(x, y(value));
    });
    if (chart.latency) pen.fill();
    else pen.stroke();
  }
}

function drawPlot(plot, view) {
  const { canvas, one, chart } = plot;
  const hasAxis = chart.index === Math.min(shownCount, charts.length) - 1;
  const height = chart.height + (hasAxis ? AXIS : 1);
  canvas.style.height = `${height}px`;
  const pen = lanes.penOf(canvas);
  drawBackground(pen, plot, hasAxis);
  (chart.holders ? drawHolders : drawLines)(pen, plot);
  if (one !== runs[0]) return;
  paint(pen, "bad");
  for (const { at } of run.violations) pen.fillRect(xOf(plot, at), 0, 1.5, chart.height);
  if (view.to - view.from >= run.last) return;
  paint(pen, "accent", 0.2);
  pen.fillRect(xOf(plot, view.from), 0, Math.max(2, xOf(plot, view.to) - xOf(plot, view.from)), chart.height);
}

function draw(view = lastView) {
  lastView = view;
  for (const plot of plots) plot.figure.hidden = plot.chart.index >= shownCount;
  for (const plot of plots) if (!plot.figure.hidden) drawPlot(plot, view);
}

/** Returns what a plot shows at a horizontal position, one string per line. */
function facts(plot, px) {
  const { one, chart } = plot;
  const ns = nsAt(plot, px);
  if (ns < 0 || ns > one.end) return [];
  const n = Math.floor(ns / one.bucket);
  const [from, to] = [n * one.bucket, (n + 1) * one.bucket];
  const known = one.lines[chart.index].filter((line) => line.values[n] !== null && (!chart.holders || line.values[n] > 0));
  return [
    `${run.duration(one.bucket)} from ${run.instant(from)} s`,
    ...known.map((line) => `${line.label}: ${chart.format(line.values[n])}`),
    ...one.faults.filter(([at, until]) => at < to && until >= from).slice(0, 5).map(([, , kind]) => `fault: ${kind}`),
    ...(one.elections.some((at) => at >= from && at < to) ? ["an election begins"] : []),
  ];
}

function figureOf(one, chart, { listen, tell }) {
  const lines = one.lines[chart.index];
  const summary = (line) => (chart.holders ? line.label : `${line.label} ${chart.format(line.peak)}`);
  // The narrow panel of the fix repeats only the labels that the run does not have.
  const isKnown = (line) => one !== runs[0] && runs[0].lines[chart.index].some(({ label }) => label === line.label);
  const key = (line) => make("span", {}, make("i", { class: "thin", style: `color: var(--${chart.colourName(line.label)})` }),
    isKnown(line) ? chart.format(line.peak) : summary(line));
  const scale = chart.bottom ? " (log)" : "";
  const caption = make("figcaption", { class: "legend soft" }, make("b", {}, chart.title + scale), ...(chart.holders ? [] : ["peak", ...lines.map(key)]));
  const canvas = make("canvas", { role: "img", "aria-label": `${chart.title} over time; peaks: ${lines.map(summary).join(", ")}` });
  const plot = { one, chart, canvas, figure: make("figure", {}, caption, canvas) };
  canvas.addEventListener("pointermove", (event) => tell(event, facts(plot, event.offsetX)));
  canvas.addEventListener("pointerleave", (event) => tell(event, []));
  if (one === runs[0]) listen(canvas, one.bucket);
  plots.push(plot);
  return plot.figure;
}

/** Fills `#plots`. `listen` gets each canvas of the run itself; `tell` shows lines of text at the pointer. */
function build(actions) {
  if (!charts.length) return;
  const more = make("button", { id: "more-curves", hidden: charts.length <= prominent, click: toggle });
  const name = () => (more.textContent = shownCount > prominent ? "Fewer" : `All ${charts.length} curves`);
  function toggle() {
    shownCount = shownCount > prominent ? prominent : charts.length;
    name();
    draw();
  }
  name();
  const mark = (look, name, text) => make("span", {}, make("i", { class: look, style: `color: var(--${name})` }), text);
  const marks = (one) => make("span", { class: "legend soft" },
    ...(one.faults.length ? [mark("op", "fault", "fault")] : []), ...(one.elections.length ? [mark("tick", "warn", "election")] : []));
  const panel = (one, n) => make("div", { class: "panel" },
    make("div", { class: "bar" }, make("h2", {}, n ? `the fix: ${one.name}` : "this run"), ...(n ? [] : [marks(one), more])),
    ...described.map((chart) => figureOf(one, chart, actions)));
  const panels = runs.map(panel);
  // Without a fix, the space beside the curves says where the time went.
  const why = runs.length === 1 && document.querySelector(".why");
  if (why) {
    why.closest("section").hidden = true;
    // Each line is a block, so that a wrapped one is indented.
    const text = why.querySelector("pre");
    text.replaceChildren(...text.textContent.trimEnd().split("\n").map((line) => make("div", {}, `${line.slice(2)}\n`)));
    panels.push(make("div", { class: "panel beside" }, make("div", { class: "bar" }, make("h2", {}, "why")), why));
  }
  document.getElementById("plots").append(...panels);
}

window.sheet.curves = { build, draw, forgetColours: () => colours.clear() };
