// The data model of a run, as `sheet.run`: its items (`things`) in time order, and their causes and effects.
// Each item has a `kind`, a `text`, and `at` and `until` in nanoseconds; most have a `host`.
const outline = window.sheet.data("run");
const { hosts, nodes, words, reels } = window.sheet.data("film");
/** The hosts as they are shown: with their groups. */
const labels = hosts.map((host) => (outline.groups[host] ? `${host}/${outline.groups[host]}` : host));

const TIMER = -1;
/** The weight of events that are notable enough for the timeline. */
const STORY = 2;
/** The weight of events that are drawn only if there is room for them. */
const DETAIL = 1;
const CAUSES_MAX = 8;

function message(thing, [frame, to, word, bytes, arrived, read, lost, trouble]) {
  const later = (ns) => (ns < 0 ? null : thing.at + ns);
  const fate = [words[trouble], lost ? "lost" : arrived < 0 && "never arrived"].filter(Boolean);
  return {
    frame, to, bytes, word: words[word], lost: words[lost], trouble: words[trouble],
    arrived: later(arrived), read: later(read), until: later(arrived) ?? thing.at,
    text: [`${words[word]} to ${labels[to]}`, ...fate].join(", "),
  };
}

function event(_, [source, word, text, weight]) {
  const phase = words[source] === "phase" ? { kind: "phase", host: undefined } : {};
  return { source: words[source], word: words[word], text, weight, ...phase };
}

/** A line that a program printed. It is a minor event, with the same text as in the timeline. */
function log(_, [line]) {
  return { kind: "event", source: "program", word: "printed", text: `prints: ${line}`, weight: DETAIL, line };
}

function span(thing, [ns, name, end]) {
  return { until: thing.at + ns, end: words[end], text: end ? `${name}: ${words[end]}` : name };
}

function read([kind, at, host, thread, cause, ...rest]) {
  const thing = { kind: words[kind], at, until: at, host, thread: words[thread], cause };
  return Object.assign(thing, ({ message, event, log }[thing.kind] ?? span)(thing, rest));
}

const things = Object.values(reels).flatMap((reel) => reel.rows.map(read));

/** External programs report no roles: their hosts are only up or down. */
const hasRoles = things.some((thing) => thing.kind === "role" && !/^(up$|down)/.test(thing.text));

/** The timeline. Each entry is a recorded event, or is added as a new item if that event was trimmed. */
const story = outline.story.map((line) => {
  const host = line.source === "phase" ? undefined : hosts.indexOf(line.host);
  const same = (t) => t.at === line.at && t.host === host && t.source && t.text === line.text && !t.told;
  let thing = things.find(same);
  if (!thing) things.push((thing = { ...line, kind: host === undefined ? "phase" : "event", host, until: line.at }));
  return Object.assign(thing, { told: true, loud: line.loud, weight: STORY });
});

const faults = outline.faults.map((f) => ({ ...f, kind: "fault", text: `${f.word} ${f.hosts.join(",")}` }));
const violations = outline.violations.map((v) => ({ ...v, kind: "violation", until: v.at, text: `${v.word} violated` }));
/** The client operations involved in the violation. Their bars are always drawn. */
const suspects = outline.operations.map((op) => ({
  kind: "operation", host: hosts.indexOf(op.host), at: op.invoked_ns, until: op.completed_ns ?? outline.end,
  text: op.text, end: op.blamed ? "impossible" : "involved", about: op.blamed ? "No valid order of the operations gives this result." : "",
}));
const byTime = (a, b) => a.at - b.at;
things.push(...faults, ...violations, ...suspects);
things.sort(byTime);
story.push(...violations);
story.sort(byTime);

/** The lines that programs printed, in time order. */
const logs = things.filter((thing) => thing.line !== undefined);

const frames = new Map();
things.forEach((thing, place) => {
  thing.place = place;
  if (thing.kind === "message") frames.set(thing.frame, thing);
});

/** Returns the chain of messages that led to an item, latest first, and a description of its origin. */
function causes(thing) {
  const chain = [];
  let last = thing;
  // Stop at a client: each request follows the previous response, so the chain would cover its whole history.
  const asks = () => chain.length > 0 && last.host >= nodes;
  while (frames.has(last.cause) && chain.length < CAUSES_MAX && !asks()) chain.push((last = frames.get(last.cause)));
  if (last.cause === TIMER) return { chain, origin: `a timer on ${labels[last.host]}` };
  return { chain, origin: last.cause > 0 && !frames.has(last.cause) ? "a message that is omitted from this report" : "" };
}

/** Returns the items that a message caused, or the messages that a client sent during an operation. */
function effects(thing) {
  if (thing.kind === "message") return things.filter((t) => t.cause === thing.frame && t.kind !== "role");
  if (thing.kind !== "operation") return [];
  return things.filter((t) => t.kind === "message" && t.host === thing.host && t.at >= thing.at && t.at < thing.until);
}

/** Returns the items that contain every word of the query. */
function search(typed) {
  const wanted = typed.toLowerCase().split(/\s+/);
  return things.filter((t) => {
    t.words ??= [labels[t.host], t.kind, t.source, t.word, t.text, t.about].join(" ").toLowerCase();
    return wanted.every((word) => t.words.includes(word));
  });
}

const grouped = (n) => String(n).replace(/\B(?=(\d{3})+$)/g, ",");
const instant = (ns) => (Math.floor(ns / 1e3) / 1e6).toFixed(6).replace(/\d{3}$/, " $&");

function duration(ns) {
  const [size, unit] = [[1e9, "s"], [1e6, "ms"], [1e3, "µs"]].find(([size]) => ns >= size) ?? [1, "ns"];
  return `${Number((ns / size).toPrecision(4))} ${unit}`;
}

/** Returns an item's details, one string per line. */
function facts(t) {
  const lasts = t.kind !== "message" && t.until > t.at ? ` for ${duration(t.until - t.at)}` : "";
  const lines = [`${t.source ?? t.kind} at ${instant(t.at)} s${lasts}${t.thread ? `, thread ${t.thread}` : ""}`];
  if (t.kind === "message") {
    const way = t.arrived === null ? "" : `, ${duration(t.arrived - t.at)} in flight`;
    const read = t.read === null ? "" : `, read ${duration(t.read - t.arrived)} later`;
    lines.push(`${grouped(t.bytes)} bytes${way}${read}`);
    if (t.read === null) lines.push(t.lost ? `lost: ${t.lost}` : "not read before the run ended");
  }
  return [...lines, t.about, t.claim && `Property: ${t.claim}`].filter(Boolean);
}

const NOUNS = { detail: "messages and minor events", operations: "operations", story: "notable events", roles: "role changes", logs: "log lines" };

/** Describes the data that was omitted from the report. Empty if the report is complete. */
function leftOut() {
  const of = (missing, kept, noun) => (missing ? [`${grouped(missing)} of ${grouped(missing + kept)} ${noun}`] : []);
  const missing = (reel) => reel.gaps.reduce((sum, gap) => sum + gap[2], 0);
  const parts = Object.entries(NOUNS).flatMap(([name, noun]) => of(missing(reels[name]), reels[name].rows.length, noun));
  parts.push(...of(outline.faults_left_out, faults.length, "faults"));
  if (!parts.length) return "";
  return `Omitted to limit the size of this file (hatched): ${parts.join(", ")}. Data near violations, faults `
    + "and elections is kept. Use --perfetto for a complete trace.";
}

window.sheet.run = {
  STORY, hosts, labels, nodes, things, story, logs, faults, violations, suspects, hasRoles, reels, end: Math.max(outline.end, 1e3),
  /** The end of the time axis. It includes a margin, so that the last event is not on the edge. */
  last: Math.max(outline.end, 1e3) * 1.02,
  causes, effects, search, facts, leftOut, grouped, instant, duration,
};
