// Helpers that all reports share, as `window.sheet`: embedded data, element creation, keyboard shortcuts and
// their help, table sorting, copy buttons and the colour scheme. Text is never inserted as markup.

/** Creates an element. Function-valued attributes become event listeners; children are elements or text. */
function make(tag, attributes = {}, ...children) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === "function") element.addEventListener(name, value);
    else if (value !== false && value != null) element.setAttribute(name, value === true ? "" : value);
  }
  element.append(...children);
  return element;
}

const keys = [];

/** Registers keyboard shortcuts, each as `[label in the help, description, KeyboardEvent keys, handler]`. */
function addKeys(more) {
  keys.push(...more);
}

const help = make("dialog", { "aria-label": "Keyboard shortcuts" });
document.body.append(help);

function showHelp() {
  const rows = keys.map(([name, what]) => {
    const caps = name.split(" ").flatMap((key) => [make("kbd", {}, key), " "]);
    return make("tr", {}, make("td", {}, ...caps), make("td", {}, what));
  });
  const close = make("button", { click: () => help.close() }, "Close");
  help.replaceChildren(make("h2", {}, "Keyboard shortcuts"), make("table", {}, ...rows), make("p", {}, close));
  help.showModal();
}

addEventListener("keydown", (event) => {
  const typing = event.target.closest?.("input, select, textarea");
  if (event.ctrlKey || event.metaKey || event.altKey || help.open || typing) return;
  const found = keys.find(([, , names]) => names.includes(event.key));
  if (!found) return;
  event.preventDefault();
  found[3](event);
});

const schemes = ["auto", "light", "dark"];
const root = document.documentElement;
const remembered = () => {
  try {
    return localStorage.getItem("wavetank scheme");
  } catch {
    return null; // Some browsers have no local storage for file: URLs.
  }
};

function setScheme(name) {
  root.dataset.scheme = name;
  schemeButton.textContent = { auto: "Colours: auto", light: "Colours: light", dark: "Colours: dark" }[name];
  try {
    localStorage.setItem("wavetank scheme", name);
  } catch {
    // Without local storage, the setting lasts until the page is closed.
  }
  dispatchEvent(new Event("scheme"));
}

const nextScheme = () => setScheme(schemes[(schemes.indexOf(root.dataset.scheme) + 1) % schemes.length]);
const schemeButton = make("button", { click: nextScheme });
const helpButton = make("button", { click: showHelp, "aria-label": "Show keyboard shortcuts" }, "?");
document.querySelector(".top").append(make("div", { class: "tools" }, schemeButton, helpButton));
setScheme(schemes.includes(remembered()) ? remembered() : "auto");
matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => dispatchEvent(new Event("scheme")));

async function copy(text, button) {
  try {
    await navigator.clipboard.writeText(text);
  } catch {
    const area = make("textarea", {}, text);
    document.body.append(area);
    area.select();
    document.execCommand("copy");
    area.remove();
  }
  button.textContent = "Copied";
  setTimeout(() => (button.textContent = "Copy"), 1200);
}

for (const code of document.querySelectorAll("code.command")) {
  const text = code.textContent;
  const button = make("button", { title: text, click: () => copy(text, button) }, "Copy");
  code.replaceChildren(make("span", {}, text), button);
}

const valueOf = (cell) => cell.querySelector("data")?.value ?? cell.textContent.trim();

function compare(a, b) {
  const [x, y] = [Number(a), Number(b)];
  if (a !== "" && b !== "" && !Number.isNaN(x) && !Number.isNaN(y)) return x - y;
  return a.localeCompare(b, "en", { numeric: true });
}

function sort(table, column, head) {
  const rising = head.getAttribute("aria-sort") !== "ascending";
  for (const other of table.tHead.rows[0].cells) other.removeAttribute("aria-sort");
  head.setAttribute("aria-sort", rising ? "ascending" : "descending");
  const rows = [...table.tBodies[0].rows];
  rows.sort((a, b) => (rising ? 1 : -1) * compare(valueOf(a.cells[column]), valueOf(b.cells[column])));
  table.tBodies[0].append(...rows);
}

for (const table of document.querySelectorAll("main .table table")) {
  [...table.tHead.rows[0].cells].forEach((head, column) => {
    if (table.tBodies[0].rows[0]?.cells[column]?.querySelector("data")) head.classList.add("figure");
    head.replaceChildren(make("button", { click: () => sort(table, column, head) }, head.textContent));
  });
}

addKeys([
  ["?", "show this help", ["?"], showHelp],
  ["d", "switch the colour scheme: auto, light, dark", ["d"], nextScheme],
]);

window.sheet = {
  make,
  addKeys,
  /** Returns the JSON data that is embedded in the page under this name. */
  data: (name) => JSON.parse(document.getElementById(name).textContent),
};
