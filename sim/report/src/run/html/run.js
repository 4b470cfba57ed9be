// The view state of a run's report (visible range and selection) and its controls: pointer, keyboard, search,
// and the lists beside the diagram. The URL fragment stores the range and selection, so links restore them.
const { make, addKeys, run, lanes, curves, logs } = window.sheet;
const { hosts, things } = run;

const SPAN_MIN_NS = 2e3;
const LISTED_MAX = 100;
const LAST_NS = run.last;
/** A click on a curve shows this many of its buckets in the lanes. */
const CLICKED_BUCKETS = 4;

const view = { from: 0, to: LAST_NS, chosen: null, pointed: null, related: [], found: [], shows: () => true };

const FILTERS = new Map([
  ["All messages", () => true],
  ["Between nodes", (m) => m.host < run.nodes && m.to < run.nodes],
  ["Lost, delayed or corrupted", (m) => m.lost || m.trouble],
  ["No messages", () => false],
  ...[...new Set(things.filter((t) => t.kind === "message").map((m) => m.word))].sort()
    .map((word) => [`Only ${word}`, (m) => m.word === word]),
]);

const filter = make("select", { "aria-label": "Message filter", change: applyFilter }, ...[...FILTERS.keys()].map((name) => make("option", {}, name)));
const search = make("input", { type: "search", placeholder: "Search: n2 vote, lost, a key …", "aria-label": "Search", input: find, keydown: searchKey });
const stretch = make("span", { id: "stretch", class: "soft" });
const heading = make("h2", { id: "listed", "aria-live": "polite" });
const list = make("div", { id: "list" });
const details = make("div", { id: "details", "aria-live": "polite" });
const tip = make("div", { id: "tip", hidden: true });

const clock = (ns) => run.instant(ns).padStart(run.instant(run.end).length);
const searching = () => search.value.trim() !== "";
const listed = () => (searching() ? view.found : run.story);
/** A fault's text already names its hosts. */
const hostOf = (thing) => (thing.word === "fault" ? "" : (run.labels[thing.host] ?? ""));
const title = (thing) => `${hostOf(thing)} ${thing.text}`.trim();

let frame, remembering;

function redraw() {
  cancelAnimationFrame(frame);
  frame = requestAnimationFrame(() => {
    lanes.draw(view);
    curves.draw(view);
    logs.follow(view);
  });
  stretch.textContent = `${run.duration(view.to - view.from)} from ${run.instant(view.from)} s`;
  for (const row of list.querySelectorAll("button")) {
    const thing = things[row.dataset.place];
    row.classList.toggle("away", thing.until < view.from || thing.at > view.to);
    row.classList.toggle("pointed", thing === view.pointed);
  }
}

function show(from, span) {
  const length = Math.max(SPAN_MIN_NS, Math.min(span, LAST_NS));
  view.from = Math.max(0, Math.min(from, LAST_NS - length));
  view.to = view.from + length;
  redraw();
  // Debounce: browsers limit how often the URL may change.
  clearTimeout(remembering);
  const address = () => `#${[Math.round(view.from), Math.round(view.to), view.chosen?.place ?? ""]}`;
  remembering = setTimeout(() => history.replaceState(null, "", address()), 200);
}

const span = () => view.to - view.from;
const pan = (share) => show(view.from + share * span(), span());
const showAll = () => show(0, LAST_NS);

/** Zooms around `point` (0 to 1 along the axis), or else the selection if it is visible, or else the centre. */
function zoom(factor, point) {
  const chosen = (view.chosen?.at - view.from) / span();
  const share = point ?? (chosen >= 0 && chosen <= 1 ? chosen : 0.5);
  const length = Math.max(SPAN_MIN_NS, span() * factor);
  show(view.from + share * (span() - length), length);
}

/** Shows the part of the whole run that the pointer has been dragged across. */
const showDragged = (began, is) => show(Math.min(began, is) * LAST_NS, Math.abs(is - began) * LAST_NS);

function goTo(ns, length) {
  show(ns - length / 2, length);
  lanes.canvas.scrollIntoView({ block: "nearest" });
}

function fit(some) {
  if (!some.length) return showAll();
  const [from, to] = [Math.min(...some.map((t) => t.at)), Math.max(...some.map((t) => t.until))];
  const margin = (to - from) * 0.08 || 2e6;
  show(from - margin, to - from + 2 * margin);
}

const fitChoice = () => fit(view.chosen ? [view.chosen, ...view.related] : run.story);

function point(thing) {
  if (thing === view.pointed) return;
  view.pointed = thing;
  redraw();
}

function row(thing) {
  const tone = thing.kind === "violation" || thing.lost ? "bad" : thing.source === "fault" ? "fault" : "";
  const attributes = {
    class: `row ${tone} ${thing.loud ? "loud" : ""}`, "data-place": thing.place,
    click: () => choose(thing), dblclick: fitChoice, pointerenter: () => point(thing), pointerleave: () => point(null),
  };
  return make("button", attributes, make("time", {}, clock(thing.at)), make("span", {}, hostOf(thing)), make("span", {}, thing.text));
}

const note = (text) => make("p", { class: "soft" }, text);

/** Lists the timeline, or the page of search results that contains the selection. */
function fillList() {
  const all = listed();
  const first = Math.floor(Math.max(0, all.indexOf(view.chosen)) / LISTED_MAX) * LISTED_MAX;
  const next = all[first + LISTED_MAX];
  heading.textContent = searching() ? `${run.grouped(all.length)} found` : "timeline";
  list.replaceChildren(...all.slice(first, first + LISTED_MAX).map(row));
  if (next) list.append(make("button", { "data-place": next.place, click: () => choose(next) }, "More"));
}

/** Highlights the selected row. If the selection is not listed, marks its position in time between two rows. */
function markList() {
  const rowOf = (thing) => list.querySelector(`.row[data-place="${thing?.place}"]`);
  if (!rowOf(view.chosen) && listed().includes(view.chosen)) fillList();
  list.querySelector("[aria-current]")?.removeAttribute("aria-current");
  const nearest = listed().findLast((thing) => thing.place <= view.chosen?.place);
  const marked = rowOf(view.chosen) ?? rowOf(nearest);
  if (!marked) return;
  marked.setAttribute("aria-current", marked === rowOf(view.chosen) ? "true" : "time");
  const lowest = marked.offsetTop + 2 * marked.offsetHeight - list.clientHeight;
  list.scrollTop = Math.min(marked.offsetTop, Math.max(list.scrollTop, lowest));
}

const described = (thing) => [make("strong", {}, title(thing)), ...run.facts(thing).map(note)];

function fillDetails(thing) {
  if (details.contains(document.activeElement)) lanes.canvas.focus({ preventScroll: true });
  view.related = [];
  if (!thing) return details.replaceChildren(note("Select an event above, or anything in the diagram, to see what caused it."));
  const [{ chain, origin }, all] = [run.causes(thing), run.effects(thing)];
  const effects = all.slice(0, LISTED_MAX);
  view.related = [...chain, ...effects];
  details.replaceChildren(...described(thing));
  if (chain.length || origin) details.append(make("h3", {}, "caused by"), ...chain.map(row), note(origin));
  if (effects.length) details.append(make("h3", {}, thing.kind === "message" ? "led to" : "sent during this operation"), ...effects.map(row));
  if (all.length > effects.length) details.append(note(`and ${all.length - effects.length} more`));
}

/** Selects an item. `null` clears the selection; `undefined` keeps it. */
function choose(thing = view.chosen) {
  [view.chosen, view.pointed] = [thing, null];
  fillDetails(thing);
  markList();
  const away = thing && (thing.until < view.from || thing.at > view.to);
  show(away ? thing.at - span() / 2 : view.from, span());
}

/** Selects the next (`by` = 1) or previous (`by` = -1) item in `among`, relative to the selection. */
function step(among, by) {
  const [at, place] = [among.indexOf(view.chosen), view.chosen?.place];
  if (at >= 0) return choose(among[at + by]);
  choose((by > 0 ? among.find((t) => t.place > place) : among.findLast((t) => t.place < place)) ?? among.at(by > 0 ? 0 : -1));
}

const onLane = (host) => things.filter((t) => t.host === host && (t.kind !== "message" || view.shows(t)));

function changeLane(by) {
  const at = view.chosen?.at ?? view.from + span() / 2;
  const nearer = (a, b) => (Math.abs(b.at - at) < Math.abs(a.at - at) ? b : a);
  for (let host = view.chosen?.host + by || 0; host >= 0 && host < hosts.length; host += by) {
    if (onLane(host).length) return choose(onLane(host).reduce(nearer));
  }
}

function followEffect() {
  const effects = view.chosen ? run.effects(view.chosen) : [];
  choose(effects.find((thing) => thing.kind === "message") ?? effects[0]);
}

function find() {
  view.found = searching() ? run.search(search.value) : [];
  fillList();
  markList();
  redraw();
}

function searchKey(event) {
  if (event.key === "Enter") choose(view.found[0]);
  else if (event.key === "Escape") clear();
  else return;
  lanes.canvas.focus({ preventScroll: true });
}

function clear() {
  if (!searching()) return choose(null);
  search.value = "";
  find();
}

function applyFilter() {
  view.shows = FILTERS.get(filter.value);
  redraw();
}

function nextFilter() {
  filter.selectedIndex = (filter.selectedIndex + 1) % filter.length;
  applyFilter();
}

function hover(event) {
  const thing = event && lanes.thingAt(event.offsetX, event.offsetY);
  point(thing);
  lanes.canvas.style.cursor = thing ? "pointer" : "";
  showTip(event, thing ? described(thing) : []);
}

function showTip(event, content) {
  tip.hidden = !content.length;
  if (tip.hidden) return;
  tip.replaceChildren(...content);
  tip.style.left = `${Math.min(event.clientX + 14, innerWidth - tip.offsetWidth - 20)}px`;
  tip.style.top = `${Math.min(event.clientY + 18, innerHeight - tip.offsetHeight - 8)}px`;
}

/** Distinguishes clicks from drags. `drag` receives the start and current axis positions, and the initial `view.from`. */
function listen(canvas, click, drag) {
  let held = null;
  canvas.addEventListener("pointerdown", (event) => {
    if (event.button !== 0) return;
    held = { x: event.offsetX, from: view.from, moved: false };
    canvas.setPointerCapture(event.pointerId);
  });
  canvas.addEventListener("pointermove", (event) => {
    if (held) held.moved ||= Math.abs(event.offsetX - held.x) > 3;
    if (held?.moved) drag(lanes.share(held.x), lanes.share(event.offsetX), held.from);
  });
  canvas.addEventListener("pointerup", (event) => held && !held.moved && click(event));
  canvas.addEventListener("lostpointercapture", () => (held = null));
}

function wheel(event) {
  event.preventDefault();
  hover(null);
  const [dx, dy] = [event.deltaX, event.deltaY].map((delta) => delta * (event.deltaMode ? 30 : 1));
  if (event.shiftKey || Math.abs(dx) > Math.abs(dy)) pan((dx || dy) / lanes.canvas.clientWidth);
  else zoom(Math.exp(dy / 300), lanes.share(event.offsetX));
}

function legend() {
  const entry = ([look, colour, text]) => make("span", {}, make("i", { class: look, style: `color: var(--${colour})` }), text);
  return make("div", { class: "legend soft" }, ...[
    ...(run.hasRoles ? [["band", "leader", "leader"], ["band", "candidate", "candidate"]] : []), ["band", "down", "down"],
    ["thin", "warn", "paused, stalled, delayed"], ["thin", "soft", "fsync"], ["thin", "ink", "CPU work"],
    ["dot", "ink", "event"], ["cross", "bad", "lost message"],
    ["op", "good", "operation ok"], ["op", "bad", "failed"], ["op", "warn", "unknown"], ["op", "soft", "pending"],
    ...(run.suspects.length ? [["op", "accent", "involved in the violation"]] : []),
  ].map(entry));
}

function build() {
  const button = (text, name, click) => make("button", { title: name, "aria-label": name, click }, text);
  const bar = make("div", { class: "bar" },
    button("+", "Zoom in", () => zoom(0.5)), button("−", "Zoom out", () => zoom(2)),
    button("Fit", "Zoom to the selection and its causes", fitChoice), button("All", "Show the whole run", showAll), filter, stretch);
  const stage = make("div", { class: "stage", style: `min-height: ${lanes.heightMin}px` }, lanes.canvas);
  const leftOut = make("p", { id: "left-out", class: "warn" }, run.leftOut());
  document.getElementById("picture").append(
    make("div", { class: "left" }, bar, lanes.strip, stage, legend(), leftOut, ...(run.logs.length ? [logs.build({ choose, point })] : [])),
    make("aside", {}, make("div", { class: "bar" }, heading, search), list, details), tip);
}

/** Restores the view from the URL fragment. Without one, goes to the violating event, or else shows the whole run. */
function open() {
  const [, from, to, place] = /^#(\d+),(\d+),(\d*)$/.exec(location.hash) ?? [];
  const broke = run.violations[0];
  const culprit = run.story.findLast((thing) => thing.loud && thing.at === broke?.at);
  choose((from ? things[place] : (culprit ?? broke)) ?? null);
  if (from) show(Number(from), to - from);
  else if (broke) fit(run.suspects.length ? run.suspects : run.story);
  else showAll();
}

function recolour() {
  lanes.readColours();
  curves.forgetColours();
  redraw();
}

build();
listen(lanes.canvas, (e) => choose(lanes.thingAt(e.offsetX, e.offsetY)), (began, is, from) => show(from + (began - is) * span(), span()));
listen(lanes.strip, (e) => show(lanes.share(e.offsetX) * LAST_NS - span() / 2, span()), showDragged);
curves.build({
  listen: (canvas, bucketNs) => listen(canvas, (e) => goTo(lanes.share(e.offsetX) * LAST_NS, CLICKED_BUCKETS * bucketNs), showDragged),
  tell: (event, lines) => showTip(event, lines.map(note)),
});
lanes.canvas.addEventListener("pointermove", (event) => hover(event.buttons ? null : event));
lanes.canvas.addEventListener("pointerleave", () => hover(null));
lanes.canvas.addEventListener("dblclick", fitChoice);
lanes.canvas.addEventListener("wheel", wheel, { passive: false });
new ResizeObserver(redraw).observe(lanes.canvas);
addEventListener("scheme", recolour);
addEventListener("hashchange", open);
addKeys([
  ["+ -", "zoom in, out (or scroll, or drag across the overview strip)", ["+", "=", "-"], (e) => zoom(e.key === "-" ? 2 : 0.5)],
  ["← →", "pan earlier, later (or drag)", ["ArrowLeft", "ArrowRight"], (e) => pan(e.key === "ArrowLeft" ? -0.2 : 0.2)],
  ["0", "show the whole run", ["0"], showAll],
  ["f", "zoom to the selection and its causes (or double-click)", ["f"], fitChoice],
  ["j k", "select the next, previous timeline event or search result", ["j", "k"], (e) => step(listed(), e.key === "j" ? 1 : -1)],
  ["h l", "select the previous, next item on this host", ["h", "l"], (e) => step(onLane(view.chosen?.host ?? 0), e.key === "l" ? 1 : -1)],
  ["J K", "move to the host below, above", ["J", "K"], (e) => changeLane(e.key === "J" ? 1 : -1)],
  ["c", "go to the message that caused the selection", ["c"], () => view.chosen && choose(run.causes(view.chosen).chain[0])],
  ["e", "go to the selection's effect", ["e"], followEffect],
  ["v", "go to the violation", ["v"], () => choose(run.violations[0])],
  ["m", "switch the message filter", ["m"], nextFilter],
  ["/", "search (Enter selects the first result)", ["/"], () => search.focus()],
  ...(run.logs.length ? [["g", "filter the logs (Enter selects the next line that matches)", ["g"], logs.focusFilter]] : []),
  ["Esc", "clear the search or the selection", ["Escape"], clear],
]);
fillList();
recolour();
open();
