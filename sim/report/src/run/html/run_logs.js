// The pane with the programs' logs, as `sheet.logs`. It lists the lines of the visible range that pass its
// filters. Only the lines that are scrolled into view have elements, so the length of a log does not matter.
const { make, run, lanes } = window.sheet;

/** The height of a line, in pixels. */
const LINE = 18;

const printingHosts = [...new Set(run.logs.map((thing) => thing.host))].sort((a, b) => a - b);
const hostFilter = make("select", { "aria-label": "Log host", change: applyFilters },
  make("option", { value: "" }, "All hosts"), ...printingHosts.map((host) => make("option", { value: host }, run.labels[host])));
const textFilter = make("input", { type: "search", placeholder: "Filter the logs …", "aria-label": "Log filter", input: applyFilters, keydown: filterKey });
const count = make("span", { id: "log-count", class: "soft" });
const earlier = make("button", { id: "log-earlier", title: "Select the last line before this range", click: () => actions.choose(matching[first - 1]) });
const later = make("button", { id: "log-later", title: "Select the first line after this range", click: () => actions.choose(matching[end]) });
const content = make("div");
const scroller = make("div", { id: "log-lines", tabindex: 0, role: "region", "aria-label": "Log lines", scroll: fill }, content);

/** The lines that pass the filters. Those from index `first` up to `end` are in the visible range. */
let [matching, first, end] = [run.logs, 0, 0];
/** The lines that have elements. */
let rendered = [];
/** The view that the pane shows, and the callbacks that select and highlight a line. */
let view, actions;

/** Returns the index of the first matching line for which `holds` is true. It must be true for all later ones. */
function firstWhere(holds) {
  let [low, high] = [0, matching.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (holds(matching[middle])) high = middle;
    else low = middle + 1;
  }
  return low;
}

/** Creates the element of `thing`, which follows `previous` in the list. */
function row(thing, previous) {
  const since = previous?.at ?? -Infinity;
  const followsGap = since < thing.at && run.reels.logs.gaps.some(([from, to]) => since <= from && to <= thing.at);
  const attributes = {
    class: followsGap ? "row after-gap" : "row", title: followsGap && "Lines before this one are omitted", style: `height: ${LINE}px`,
    click: () => actions.choose(thing), pointerenter: () => actions.point(thing), pointerleave: () => actions.point(null),
  };
  const time = run.instant(thing.at).padStart(run.instant(run.end).length);
  return make("div", attributes, make("time", {}, time), make("span", {}, run.labels[thing.host]), make("span", {}, thing.line));
}

/** Returns the index of the selected line, or else of the last line before the selection. */
const currentIndex = () => (view.chosen ? firstWhere((thing) => thing.place > view.chosen.place) - 1 : -1);

/** Creates the elements of the lines that are scrolled into view, and marks the selection. */
function fill() {
  const top = first + Math.floor(scroller.scrollTop / LINE);
  const wanted = matching.slice(top, Math.min(end, top + Math.ceil(scroller.clientHeight / LINE) + 1));
  // Replacing unchanged elements would lose the user's text selection.
  if (wanted.length !== rendered.length || wanted.some((thing, n) => thing !== rendered[n])) {
    rendered = wanted;
    content.replaceChildren(...wanted.map((thing, n) => row(thing, matching[top + n - 1])));
  }
  content.style.paddingTop = `${(top - first) * LINE}px`;
  const current = matching[currentIndex()];
  rendered.forEach((thing, n) => {
    const element = content.children[n];
    element.classList.toggle("pointed", thing === view.pointed);
    element.ariaCurrent = thing !== current ? null : thing === view.chosen ? "true" : "time";
  });
}

/** Lists the lines of the visible range, and scrolls to the selection or else to the first line. */
function list() {
  [first, end] = [firstWhere((thing) => thing.at >= view.from), firstWhere((thing) => thing.at > view.to)];
  count.textContent = `${run.grouped(end - first)} of ${run.grouped(run.logs.length)} lines`;
  Object.assign(earlier, { textContent: `${run.grouped(first)} earlier`, disabled: first === 0 });
  Object.assign(later, { textContent: `${run.grouped(matching.length - end)} later`, disabled: end === matching.length });
  // The padding of the previous list must not keep the pane scrollable.
  Object.assign(content.style, { height: `${(end - first) * LINE}px`, paddingTop: 0 });
  const offset = (Math.min(currentIndex(), end - 1) - first) * LINE;
  const isInSight = offset >= scroller.scrollTop && offset + LINE <= scroller.scrollTop + scroller.clientHeight;
  if (!isInSight) scroller.scrollTop = offset - scroller.clientHeight / 2;
  fill();
}

/** Shows the view `{from, to, chosen, pointed}`. The scroll position stays unless the range or selection changed. */
function follow({ from, to, chosen, pointed }) {
  if (!actions) return;
  const hasMoved = from !== view?.from || to !== view.to || chosen !== view.chosen;
  view = { from, to, chosen, pointed };
  if (hasMoved) list();
  else fill();
}

function applyFilters() {
  const wanted = textFilter.value.toLowerCase().split(/\s+/).filter(Boolean);
  const isOnHost = (thing) => hostFilter.value === "" || thing.host === Number(hostFilter.value);
  const hasWords = (thing) => wanted.every((word) => (thing.lowerCase ??= thing.line.toLowerCase()).includes(word));
  matching = run.logs.filter((thing) => isOnHost(thing) && hasWords(thing));
  list();
}

function filterKey(event) {
  if (event.key === "Enter") actions.choose(matching[currentIndex() + 1] ?? matching[0]);
  if (event.key !== "Escape") return;
  textFilter.value = "";
  applyFilters();
  lanes.canvas.focus({ preventScroll: true });
}

/** Returns the pane. `choose` and `point` receive the line that the user selects or hovers over. */
function build({ choose, point }) {
  actions = { choose, point };
  const bar = make("div", { class: "bar" }, make("h2", {}, "logs"), hostFilter, textFilter, count, earlier, later);
  return make("div", { id: "logs" }, bar, scroller);
}

window.sheet.logs = { build, follow, focusFilter: () => textFilter.focus() };
